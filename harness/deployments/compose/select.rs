//! Groups the services by what they run, and chooses the group that becomes the servers.

use std::collections::BTreeSet;

use super::error::{ComposeError, FLATTEN};
use super::group::ServiceGroup;
use super::model::{self, Item};
use super::product::KnownProduct;
use super::project::Project;
use super::sentinels::is_sentinel;
use super::service::{Service, repository_or_build_context};
use super::sidecars::is_sidecar;
use super::text::WORD;
use super::yaml::Node;

/// Words in the names of services that are not servers: one-off jobs and tools.
const HELPER_WORDS: &[&str] = &[
    "init", "setup", "creator", "cli", "client", "backup", "migrate",
];
const HELPER_PROGRAMS: &[&str] = &["etcdctl", "redis-cli", "zkCli.sh", "mongosh"];
const SCRIPT_ENDINGS: &[&str] = &[".py", ".js", ".rb", ".sh", ".jar"];

type NamedService = (String, Node);

impl Project<'_> {
    /// Groups the services: the servers first, then the roles. `wanted` has the names from
    /// `--service`.
    pub(super) fn select_groups(
        &mut self,
        root: &Node,
        wanted: &[String],
    ) -> Result<Vec<ServiceGroup>, ComposeError> {
        let all = validated_services(root)?;
        let mut groups = Vec::new();
        let profiles = self.variables.profiles();
        let is_enabled = |node| model::is_enabled(&[Item { file: 0, node }], &profiles);
        // If none starts without a profile, the user must mean those that have one.
        let has_enabled = all.iter().any(|(_, service)| is_enabled(service));
        let mut others: Vec<&NamedService> = all
            .iter()
            .filter(|(_, service)| is_enabled(service) || !has_enabled)
            .filter(|(name, service)| !is_helper_service(name, service, all))
            .collect();
        if wanted.is_empty() {
            for (name, node) in others {
                add_to_groups(&mut groups, self.read_service(name, node)?);
            }
            let servers = guess_server_group(&groups).ok_or_else(|| {
                ComposeError::new(
                    0,
                    "no service looks like a server: name them with --service, or enable their profile in COMPOSE_PROFILES",
                )
            })?;
            groups[..=servers].rotate_right(1);
        } else {
            let mut servers = Vec::new();
            for (name, node) in find_named_services(all, wanted)? {
                servers.extend(self.read_service(name, node)?);
            }
            others.retain(|(name, _)| !wanted.contains(name));
            let is_used = |groups: &[ServiceGroup], name: &str| {
                let mut all = servers
                    .iter()
                    .chain(groups.iter().flat_map(|group| &group.services));
                all.any(|service| service.refers_to_host(name))
            };
            while let Some(at) = others.iter().position(|(name, _)| is_used(&groups, name)) {
                let (name, node) = others.remove(at);
                add_to_groups(&mut groups, self.read_service(name, node)?);
            }
            groups.insert(0, ServiceGroup::new(servers));
        }
        let chosen: BTreeSet<&String> = groups
            .iter()
            .flat_map(|group| &group.services)
            .map(|service| &service.name)
            .collect();
        for entry in all.iter().filter(|(name, _)| !chosen.contains(name)) {
            self.omissions.add(
                &entry.0,
                if has_enabled && !is_enabled(&entry.1) {
                    "the whole service: COMPOSE_PROFILES does not enable its profile"
                } else if is_helper_service(&entry.0, &entry.1, all) {
                    "the whole service: it looks like a job or a tool; a job belongs in `setup`"
                } else {
                    "the whole service: the servers of --service do not use it"
                },
            );
        }
        Ok(groups)
    }
}

fn validated_services(root: &Node) -> Result<&[NamedService], ComposeError> {
    let all = root.entries_of("services");
    let extends = all.iter().find_map(|(_, service)| service.get("extends"));
    if let Some(node) = root.get("include").or(extends) {
        return Err(node.error(format!(
            "`include` and `extends` are not supported: {FLATTEN}"
        )));
    }
    if all.is_empty() {
        return Err(root.error("expected a Compose file with a mapping `services`"));
    }
    match all
        .iter()
        .find(|(_, node)| repository_or_build_context(node).is_none())
    {
        Some((name, node)) => Err(node.error(format!("service `{name}` needs `image` or `build`"))),
        None => Ok(all),
    }
}

fn find_named_services<'a>(
    all: &'a [NamedService],
    wanted: &[String],
) -> Result<Vec<&'a NamedService>, ComposeError> {
    let mut chosen: Vec<&NamedService> = Vec::new();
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
        if let Some((first, _)) = chosen.first().filter(|(_, node)| {
            repository_or_build_context(node) != repository_or_build_context(&entry.1)
        }) {
            return Err(error(format!(
                "`{first}` and `{name}` have different images, but all servers use one"
            )));
        }
        chosen.push(entry);
    }
    Ok(chosen)
}

/// Adds the replicas of a service to the group with the same image and job, or to a new one.
fn add_to_groups(groups: &mut Vec<ServiceGroup>, replicas: Vec<Service>) {
    let service = &replicas[0];
    let is_alike = |group: &&mut ServiceGroup| {
        let other = &group.services[0];
        let has_one_primary = group.product.is_some_and(KnownProduct::has_one_primary);
        other.origin == service.origin
            && is_sidecar(other) == is_sidecar(service)
            && is_sentinel(other) == is_sentinel(service)
            && cluster_name(other) == cluster_name(service)
            && (has_one_primary
                || is_sentinel(service)
                || identifying_command_words(other) == identifying_command_words(service))
    };
    match groups.iter_mut().find(is_alike) {
        Some(group) => group.services.extend(replicas),
        None => groups.push(ServiceGroup::new(replicas)),
    }
}

/// The name that a server's flags give its cluster, by which servers with the same command differ.
fn cluster_name(service: &Service) -> Option<&str> {
    const FLAGS: [&str; 3] = ["--replSet", "--cluster_name", "--initial-cluster-token"];
    let words = service.plain_argv.iter();
    let mut words = words.flat_map(|word| word.split(|c: char| c == '=' || c.is_whitespace()));
    words.find(|word| FLAGS.contains(word))?;
    words.next()
}

/// The words that identify what a command runs: programs, scripts, modules and subcommands, but not
/// options, their values, addresses, files or the image's main program.
fn identifying_command_words(service: &Service) -> Vec<&str> {
    let words: Vec<&str> = service
        .plain_argv
        .iter()
        .flat_map(|word| word.split_whitespace())
        .collect();
    let image = service.origin.rsplit('/').next().unwrap_or_default();
    let mut job = Vec::new();
    for (at, &word) in words.iter().enumerate() {
        let previous = at.checked_sub(1).map_or("", |at| words[at]);
        let is_value = previous.starts_with('-')
            && !previous.contains('=')
            && !["-m", "-c", "-jar"].contains(&previous);
        let is_script = SCRIPT_ENDINGS.iter().any(|ending| word.ends_with(ending));
        let is_program = ["", "entrypoint", "exec"].contains(&previous);
        let name = if is_script || is_program {
            word.rsplit('/').next().unwrap_or(word)
        } else {
            word
        };
        let is_name = name.starts_with(char::is_alphabetic)
            && name.chars().all(|c| {
                c.is_alphabetic() || "-_.".contains(c) || is_program && c.is_ascii_digit()
            });
        let is_main = is_program && (name.contains(image) || image.contains(name));
        if is_name && !(is_value || is_main || ["entrypoint", "exec"].contains(&name)) {
            job.push(name);
        }
    }
    job
}

/// The index of the largest group, with sidecars as the last resort. Ties go to a group that no
/// other uses, unless that is a single service and another is a known product.
fn guess_server_group(groups: &[ServiceGroup]) -> Option<usize> {
    let serves = |group: &ServiceGroup| !is_sidecar(&group.services[0]);
    let rank = |&(_, group): &(usize, &ServiceGroup)| {
        let is_unused = !groups
            .iter()
            .any(|other| serves(other) && other.refers_to_group(group));
        let size = group.services.len();
        (
            serves(group),
            !is_sentinel(&group.services[0]),
            size,
            is_unused && size > 1,
            group.product.is_some(),
            is_unused,
        )
    };
    Some(groups.iter().enumerate().rev().max_by_key(rank)?.0)
}

fn is_helper_service(name: &str, service: &Node, all: &[NamedService]) -> bool {
    let command = ["entrypoint", "command"]
        .into_iter()
        .flat_map(|key| service.items_of(key));
    let mut words = command.flat_map(|item| WORD.find_iter(item.text().unwrap_or_default()));
    let conditions = all
        .iter()
        .filter_map(|(_, other)| other.get("depends_on")?.get(name));
    conditions
        .filter_map(|on| on.text_of("condition"))
        .any(|on| on == "service_completed_successfully")
        || name
            .split(|c: char| !c.is_alphabetic())
            .any(|word| HELPER_WORDS.contains(&word))
        || words.any(|word| HELPER_PROGRAMS.contains(&word.as_str()))
}
