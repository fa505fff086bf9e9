//! Chooses the services that become nodes: all nodes of a cell share one image.

use super::product::{Product, repository};
use super::yaml::Node;
use super::{ComposeError, FLATTEN, Project};

/// Words in the names of services that have the servers' image but another job.
const HELPER_WORDS: &[&str] = &[
    "init", "setup", "creator", "cli", "client", "backup", "sentinel",
];
const HELPER_PROGRAMS: &[&str] = &[
    "etcdctl",
    "redis-cli",
    "zkCli.sh",
    "redis-sentinel",
    "--sentinel",
];

type Entry = (String, Node);

impl Project<'_> {
    /// At least one service, in the order of the nodes.
    pub(super) fn select<'a>(
        &mut self,
        root: &'a Node,
        wanted: &[String],
    ) -> Result<Vec<&'a Entry>, ComposeError> {
        let all = root.get("services").map_or(&[][..], Node::entries);
        let extends = all.iter().find_map(|(_, service)| service.get("extends"));
        if let Some(node) = root.get("include").or(extends) {
            return Err(node.error(format!(
                "`include` and `extends` are not supported: {FLATTEN}"
            )));
        }
        if all.is_empty() {
            return Err(root.error("expected a Compose file with a mapping `services`"));
        }
        if let Some((name, node)) = all.iter().find(|(_, node)| origin(node).is_none()) {
            return Err(node.error(format!("service `{name}` needs `image` or `build`")));
        }
        let chosen = if wanted.is_empty() {
            detect(all)?
        } else {
            named(all, wanted)?
        };
        for (name, node) in all
            .iter()
            .filter(|(name, _)| chosen.iter().all(|(other, _)| other != name))
        {
            self.omissions.add(
                name,
                match origin(node) == origin(&chosen[0].1) {
                    true => "the whole service: it was not selected as a server (see --service)",
                    false => "the whole service: all nodes use one image (see --service)",
                },
            );
        }
        Ok(chosen)
    }
}

/// The image's repository, or the build context.
fn origin(service: &Node) -> Option<&str> {
    let context = || {
        service.get("build").map(|build| {
            build
                .text()
                .ok()
                .or(build.text_of("context"))
                .unwrap_or(".")
        })
    };
    service
        .text_of("image")
        .filter(|image| !image.is_empty())
        .map(repository)
        .or_else(context)
}

fn named<'a>(all: &'a [Entry], wanted: &[String]) -> Result<Vec<&'a Entry>, ComposeError> {
    let mut chosen: Vec<&Entry> = Vec::new();
    let error = |why: String| ComposeError::new(0, format!("--service: {why}"));
    for name in wanted {
        let entry = all.iter().find(|(other, _)| other == name).ok_or_else(|| {
            error(
                params::Error::unknown("service", name, all.iter().map(|(name, _)| name.as_str()))
                    .to_string(),
            )
        })?;
        if chosen.iter().any(|(other, _)| other == name) {
            return Err(error(format!("`{name}` is given twice")));
        }
        if let Some((first, _)) = chosen
            .first()
            .filter(|(_, node)| origin(node) != origin(&entry.1))
        {
            return Err(error(format!(
                "`{first}` and `{name}` have different images, but all nodes use one"
            )));
        }
        chosen.push(entry);
    }
    Ok(chosen)
}

/// The largest group with one image; among equals, a known product, and then the first.
fn detect(all: &[Entry]) -> Result<Vec<&Entry>, ComposeError> {
    let servers = || all.iter().filter(|entry| !is_helper(entry));
    let groups = servers().rev().map(|(_, node)| {
        servers()
            .filter(|(_, other)| origin(other) == origin(node))
            .collect::<Vec<_>>()
    });
    let best = groups.max_by_key(|group| {
        (
            group.len(),
            origin(&group[0].1).and_then(Product::of_image).is_some(),
        )
    });
    best.ok_or_else(|| {
        ComposeError::new(
            0,
            "no service looks like a server: name them with --service",
        )
    })
}

fn is_helper((name, service): &Entry) -> bool {
    let command = ["entrypoint", "command"]
        .into_iter()
        .flat_map(|key| service.items_of(key));
    let mut words = command.flat_map(|item| {
        item.text()
            .unwrap_or_default()
            .split([' ', '\n', '/', '"', '\''])
    });
    !service.items_of("profiles").is_empty()
        || name
            .split(|c: char| !c.is_alphabetic())
            .any(|word| HELPER_WORDS.contains(&word))
        || words.any(|word| HELPER_PROGRAMS.contains(&word))
}
