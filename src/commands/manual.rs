//! The offline documentation. Reference pages are generated from the registries, and
//! `schism docs --write` stores them in `docs/`.

use std::collections::BTreeMap;

use crate::definitions::suite;

/// The group of the generated pages.
const REFERENCE: &str = "reference";

/// A page of the documentation.
pub struct Page {
    /// The page's directory in `docs/`.
    pub group: &'static str,
    /// The page's name, and the stem of its file.
    pub topic: &'static str,
    pub about: &'static str,
    text: Text,
}

enum Text {
    /// Generated from a registry.
    Generated(fn() -> String),
    /// Included from `docs/`.
    Written(&'static str),
}

/// A page that is included from its file in `docs/`.
macro_rules! written {
    ($group:literal, $topic:literal, $about:literal) => {
        Page {
            group: $group,
            topic: $topic,
            about: $about,
            text: Text::Written(include_str!(concat!(
                "../../docs/",
                $group,
                "/",
                $topic,
                ".md"
            ))),
        }
    };
}

const fn generated_page(topic: &'static str, about: &'static str, render: fn() -> String) -> Page {
    let text = Text::Generated(render);
    Page {
        group: REFERENCE,
        topic,
        about,
        text,
    }
}

pub static PAGES: &[Page] = &[
    written!(
        "start",
        "tutorial",
        "test a Raft service from nothing, in ten chapters"
    ),
    written!(
        "start",
        "concepts",
        "the parts of a test, and how they fit together"
    ),
    written!("start", "time", "which timeout or bound to change"),
    written!(
        "start",
        "commands",
        "run without a suite, keep a cluster up, copy a system"
    ),
    written!("start", "jepsen", "a comparison with Jepsen"),
    written!("start", "glossary", "the terms that schism uses"),
    written!("start", "limits", "limits and platform requirements"),
    written!(
        "start",
        "troubleshooting",
        "common errors and their remedies"
    ),
    written!(
        "start",
        "stability",
        "what an upgrade keeps, and what it may change"
    ),
    written!("tutorial", "define", "1. define a system"),
    written!("tutorial", "client", "2. write a client"),
    written!("tutorial", "pass", "3. a test that passes"),
    written!("tutorial", "fail", "4. a test that fails"),
    written!("tutorial", "report", "5. read the report"),
    written!("tutorial", "diagnose", "6. from a failed run to its cause"),
    written!("tutorial", "fix", "7. fix the bug"),
    written!("tutorial", "search", "8. search for more bugs"),
    written!("tutorial", "nightly", "9. run every night"),
    written!("tutorial", "publish", "10. publish the results"),
    written!(
        "guides",
        "fencing",
        "find and prevent a stale write with etcd"
    ),
    written!("guides", "lock-library", "test a lock library"),
    written!(
        "guides",
        "sweep",
        "try a fault at every request and reply of a lock client"
    ),
    written!(
        "guides",
        "code-points",
        "delay or kill a Go program at a function"
    ),
    written!(
        "guides",
        "names",
        "fail lookups, move addresses and limit connections"
    ),
    written!(
        "guides",
        "assertions",
        "check assertions inside your program"
    ),
    written!("guides", "porting", "port a Jepsen test"),
    written!(
        "guides",
        "inconclusive",
        "read and repair an inconclusive run"
    ),
    written!(
        "guides",
        "exact",
        "replay a failure exactly, and look inside it"
    ),
    written!(
        "guides",
        "explore",
        "search a system for bugs, without a suite"
    ),
    written!(
        "guides",
        "applications",
        "test an unmodified application that elects a leader"
    ),
    written!(
        "guides",
        "own-workloads",
        "define operations, generators and models"
    ),
    written!(
        "guides",
        "own-tests",
        "run your tests under faults, inject faults from them, or script a cell"
    ),
    written!("guides", "custom-checkers", "check a property of your own"),
    written!("guides", "transactions", "test isolation levels"),
    written!(
        "guides",
        "messaging",
        "test queues and logs for lost and duplicated messages"
    ),
    written!(
        "guides",
        "kafka",
        "test Kafka, its consumer groups and its transactions"
    ),
    written!(
        "guides",
        "zones",
        "groups of nodes, and the latency between them"
    ),
    written!(
        "guides",
        "impact",
        "how long writes stopped, and how many were lost"
    ),
    written!(
        "guides",
        "hangs",
        "find where a server or client is blocked"
    ),
    written!(
        "guides",
        "long-runs",
        "budgets, compression and checking during a run"
    ),
    written!(
        "guides",
        "nights",
        "nightly runs, shards, shrinking, known violations and trends"
    ),
    written!(
        "guides",
        "sharing",
        "what bundles, images and published searches contain"
    ),
    written!("guides", "publishing", "reports that others can verify"),
    written!(
        "deploy",
        "install",
        "install a system or a client's libraries by version"
    ),
    written!(
        "deploy",
        "backends",
        "namespaces, containers, VMs and SSH hosts"
    ),
    written!("deploy", "containers", "test the image that you deploy"),
    written!("deploy", "ssh", "run on existing hosts"),
    written!("deploy", "attach", "test a cluster that is already running"),
    written!(
        "deploy",
        "kubernetes",
        "test the pods of a Kubernetes workload"
    ),
    written!(
        "reference",
        "verdicts",
        "what a verdict means, and what to do"
    ),
    generated_page("suites", "the keys of a suite file", suite::docs::markdown),
    generated_page(
        "workloads",
        "client workloads and their parameters",
        workloads::docs::markdown,
    ),
    generated_page(
        "faults",
        "faults and how each is verified",
        nemeses::markdown,
    ),
    generated_page(
        "scenarios",
        "situations in which coordination systems are known to fail",
        suite::scenarios::markdown,
    ),
    generated_page(
        "checkers",
        "properties and how each is checked",
        checkers::docs::overview,
    ),
    generated_page(
        "systems",
        "built-in systems, and how to define your own",
        systems::docs::markdown,
    ),
    written!(
        "reference",
        "client-protocol",
        "how to write a client in any language"
    ),
    generated_page(
        "histories",
        "which files `schism check` reads",
        history::docs::markdown,
    ),
    written!("reference", "formats", "file formats and their versions"),
    written!(
        "evidence",
        "track-record",
        "public bugs that schism reproduces"
    ),
    written!(
        "evidence",
        "performance",
        "throughput, checker speed and build time"
    ),
    written!(
        "internals",
        "add-a-checker",
        "how to add a checker to schism"
    ),
    written!("internals", "add-a-fault", "how to add a fault to schism"),
    written!(
        "internals",
        "add-a-workload",
        "how to add a workload to schism"
    ),
    written!(
        "internals",
        "add-a-backend",
        "how to add a backend to schism"
    ),
    written!(
        "internals",
        "scheduler",
        "how a search shares its time among cells"
    ),
];

/// The page that a topic names. A topic of an earlier release names the page that replaced it.
pub fn current_topic(topic: &str) -> &str {
    match topic {
        "raft-service" => "tutorial",
        other => other,
    }
}

/// The topic and text of every generated page.
fn generated_pages() -> impl Iterator<Item = (String, String)> {
    let pages = PAGES.iter().filter_map(|page| match page.text {
        Text::Generated(generate) => Some((page.topic.to_owned(), generate())),
        Text::Written(_) => None,
    });
    let checkers = checkers::docs::reference();
    pages.chain(checkers.map(|(name, text)| (format!("checkers/{name}"), text)))
}

/// The path below `docs/` and the text of every generated file.
pub fn generated_files() -> impl Iterator<Item = (String, String)> {
    generated_pages()
        .map(|(topic, mut text)| {
            // The registries link to a topic without knowing its group.
            for page in PAGES.iter().filter(|page| page.group != REFERENCE) {
                let group = page.group;
                let name = page.topic;
                for up in ["", "../"] {
                    text = text.replace(
                        &format!("]({up}{name}.md"),
                        &format!("]({up}../{group}/{name}.md"),
                    );
                }
            }
            (format!("{REFERENCE}/{topic}.md"), text)
        })
        .chain([("README.md".to_owned(), index())])
}

/// The list of all pages, by group.
fn index() -> String {
    let mut text = "# The schism manual\n\n`schism docs TOPIC` prints a page offline. This index is generated.\n".to_owned();
    for group in PAGES.chunk_by(|a, b| a.group == b.group) {
        let (initial, rest) = group[0].group.split_at(1);
        text += &format!(
            "\n## {}{rest}\n\n| topic | content |\n|---|---|\n",
            initial.to_uppercase()
        );
        for Page {
            group,
            topic,
            about,
            ..
        } in group
        {
            text += &format!("| [{topic}]({group}/{topic}.md) | {about} |\n");
        }
    }
    text
}

/// The text of every page, by topic.
pub fn all_pages() -> BTreeMap<String, String> {
    let written = PAGES.iter().filter_map(|page| match page.text {
        Text::Written(text) => Some((page.topic.to_owned(), text.to_owned())),
        Text::Generated(_) => None,
    });
    written.chain(generated_pages()).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    #[test]
    fn every_page_in_the_docs_directory_is_available_by_name() {
        let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
        let pages = super::all_pages();
        let mut pending = vec![docs.clone()];
        while let Some(path) = pending.pop() {
            if let Ok(entries) = path.read_dir() {
                pending.extend(entries.map(|entry| entry.unwrap().path()));
            }
            let name = path.strip_prefix(&docs).unwrap().to_str().unwrap();
            if let Some((_, topic)) = name.strip_suffix(".md").and_then(|it| it.split_once('/')) {
                assert!(pages.contains_key(topic), "add `{topic}` to PAGES");
            }
        }
    }
}
