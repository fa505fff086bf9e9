//! The offline documentation. Reference pages are generated from the registries, and
//! `schism docs --write` stores them in `docs/`.

use std::collections::BTreeMap;

use crate::definitions::suite;

/// Each kind of user, with a first command and the topic to read.
pub const WAYS_IN: [[&str; 3]; 4] = [
    ["I run a cluster", "schism assess CONFIGURATION", "assess"],
    [
        "I run a service on one",
        "schism assess STORES --app",
        "applications",
    ],
    ["I build one", "schism init DIRECTORY", "tutorial"],
    [
        "I use a lock library",
        "schism sweep LIBRARY",
        "lock-library",
    ],
];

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

/// Lists pages by group. A page is included from `docs/`, unless `=>` names its generator.
macro_rules! pages {
    ($($group:literal { $($topic:literal: $about:literal $(=> $generate:path)?,)* })*) => {
        &[$($(Page {
            group: $group,
            topic: $topic,
            about: $about,
            text: pages!(@text $group, $topic $(, $generate)?),
        },)*)*]
    };
    (@text $group:literal, $topic:literal) => {
        Text::Written(include_str!(concat!("../../docs/", $group, "/", $topic, ".md")))
    };
    (@text $group:literal, $topic:literal, $generate:path) => {
        Text::Generated($generate)
    };
}

pub static PAGES: &[Page] = pages! {
    "start" {
        "tutorial": "test a Raft service from nothing, in ten chapters",
        "concepts": "the parts of a test, and how they fit together",
        "time": "which timeout or bound to change",
        "commands": "run without a suite, keep a cluster up, copy a system",
        "jepsen": "a comparison with Jepsen",
        "glossary": "the terms that schism uses",
        "limits": "limits and platform requirements",
        "troubleshooting": "common errors and their remedies",
        "stability": "what an upgrade keeps, and what it may change",
    }
    "tutorial" {
        "define": "1. define a system",
        "client": "2. write a client",
        "pass": "3. a test that passes",
        "fail": "4. a test that fails",
        "report": "5. read the report",
        "diagnose": "6. from a failed run to its cause",
        "fix": "7. fix the bug",
        "search": "8. search for more bugs",
        "nightly": "9. run every night",
        "publish": "10. publish the results",
    }
    "guides" {
        "assess": "learn what failures cost your configuration, and what to change",
        "fencing": "find and prevent a stale write with etcd",
        "lock-library": "test a lock library",
        "sweep": "try a fault at every request and reply of a lock client",
        "sweep-servers": "crash a server at every file call, and try every partial partition",
        "code-points": "delay or kill a Go program at a function",
        "names": "fail lookups, move addresses and limit connections",
        "assertions": "check assertions inside your program",
        "porting": "port a Jepsen test",
        "inconclusive": "read and repair an inconclusive run",
        "exact": "replay a failure exactly, and look inside it",
        "explore": "search a system for bugs, without a suite",
        "applications": "learn what failures cost your own service",
        "own-workloads": "define operations, generators and models",
        "own-tests": "run your tests under faults, inject faults from them, or script a cell",
        "custom-checkers": "check a property of your own",
        "transactions": "test isolation levels",
        "messaging": "test queues and logs for lost and duplicated messages",
        "kafka": "test Kafka, its consumer groups and its transactions",
        "zones": "groups of nodes, and the latency between them",
        "impact": "how long writes stopped, and how many were lost",
        "hangs": "find where a server or client is blocked",
        "long-runs": "budgets, compression and checking during a run",
        "nights": "nightly runs, shards, shrinking, known violations and trends",
        "sharing": "how secrets stay out of results, reports, bundles and images",
        "publishing": "reports that others can verify",
    }
    "deploy" {
        "install": "install a system or a client's libraries by version",
        "backends": "namespaces, containers, VMs and SSH hosts",
        "containers": "test the image that you deploy",
        "ssh": "run on existing hosts",
        "attach": "test a cluster that is already running",
        "kubernetes": "test the pods of a Kubernetes workload",
    }
    "reference" {
        "verdicts": "what a verdict means, and what to do",
        "suites": "the keys of a suite file"
            => suite::docs::markdown,
        "workloads": "client workloads and their parameters"
            => workloads::docs::markdown,
        "faults": "faults and how each is verified"
            => nemeses::markdown,
        "scenarios": "situations in which coordination systems are known to fail"
            => suite::scenarios::markdown,
        "checkers": "properties and how each is checked"
            => checkers::docs::overview,
        "systems": "built-in systems, and how to define your own"
            => systems::docs::markdown,
        "client-protocol": "how to write a client in any language",
        "assessments": "how a cluster is copied, and its events, conditions and risks",
        "services": "where your service runs, and its events and risks",
        "events": "how schism reads what an application does",
        "histories": "which files `schism check` reads"
            => history::docs::markdown,
        "formats": "file formats and their versions",
    }
    "evidence" {
        "track-record": "public bugs that schism reproduces",
        "accuracy": "how often verdicts, assessments and copies are right",
        "performance": "throughput, checker speed and build time",
    }
    "internals" {
        "add-a-checker": "how to add a checker to schism",
        "add-a-fault": "how to add a fault to schism",
        "add-a-workload": "how to add a workload to schism",
        "add-a-backend": "how to add a backend to schism",
        "scheduler": "how a search shares its time among cells",
        "testing": "the long checks, the benchmarks and the stored corpus",
        "decisions": "why particular mechanisms work as they do",
        "ground-truth": "how schism's own verdicts are tested",
        "releases": "how to make a release",
    }
};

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
    text += "\n| where to begin | command | read |\n|---|---|---|\n";
    for [who, command, topic] in WAYS_IN {
        for Page { group, about, .. } in PAGES.iter().filter(|page| page.topic == topic) {
            text += &format!("| {who} | `{command}` | [{about}]({group}/{topic}.md) |\n");
        }
    }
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
