//! The offline documentation. Reference pages are generated from the registries, and
//! `schism docs --write` stores them in `docs/`.

use std::collections::BTreeMap;

use crate::suite;

/// A page of the documentation.
pub struct Page {
    /// The page's name, and the stem of its file in `docs/`.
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
    ($topic:literal, $about:literal) => {
        Page {
            topic: $topic,
            about: $about,
            text: Text::Written(include_str!(concat!("../docs/", $topic, ".md"))),
        }
    };
}

const fn generated_page(topic: &'static str, about: &'static str, render: fn() -> String) -> Page {
    let text = Text::Generated(render);
    Page { topic, about, text }
}
pub static PAGES: &[Page] = &[
    written!("tutorial", "find and fix a stale write with etcd"),
    written!("explore", "search a system for bugs, without a suite"),
    written!("verdicts", "what a verdict means, and what to do"),
    written!("hangs", "find where a server or client is blocked"),
    generated_page("suites", "the keys of a suite file", suite::docs::markdown),
    written!(
        "applications",
        "test an unmodified application that elects a leader"
    ),
    written!(
        "install",
        "install a system or a client's libraries by version"
    ),
    written!(
        "kafka",
        "test Kafka, its consumer groups and its transactions"
    ),
    written!("backends", "namespaces, containers, VMs and SSH hosts"),
    written!("containers", "test the image that you deploy"),
    written!("ssh", "run on existing hosts"),
    written!("attach", "test a cluster that is already running"),
    written!("kubernetes", "test the pods of a Kubernetes workload"),
    written!(
        "commands",
        "run without a suite, keep a cluster up, copy a system"
    ),
    written!("own-workloads", "define operations, generators and models"),
    written!(
        "own-tests",
        "run your tests under faults, inject faults from them, or script a cell"
    ),
    written!("custom-checkers", "check a property of your own"),
    written!("zones", "groups of nodes, and the latency between them"),
    written!(
        "long-runs",
        "budgets, compression and checking during a run"
    ),
    written!("nights", "nightly runs, shards and trends"),
    written!("publishing", "reports that others can verify"),
    generated_page(
        "workloads",
        "client workloads and their parameters",
        workloads::docs::markdown,
    ),
    written!("transactions", "test isolation levels"),
    written!(
        "messaging",
        "test queues and logs for lost and duplicated messages"
    ),
    generated_page(
        "faults",
        "faults and how each is verified",
        nemeses::markdown,
    ),
    generated_page(
        "checkers",
        "properties and how each is checked",
        checkers::docs::overview,
    ),
    generated_page(
        "histories",
        "which files `schism check` reads",
        history::docs::markdown,
    ),
    generated_page(
        "systems",
        "built-in systems, and how to define your own",
        systems::docs::markdown,
    ),
    written!("client-protocol", "how to write a client in any language"),
    written!("formats", "file formats and their versions"),
    written!("limits", "limits and platform requirements"),
    written!("performance", "throughput, checker speed and build time"),
    written!("jepsen", "a comparison with Jepsen"),
    written!("glossary", "the terms that schism uses"),
    written!("track-record", "public bugs that schism reproduces"),
    written!("troubleshooting", "common errors and their remedies"),
    written!("add-a-checker", "how to add a checker to schism"),
    written!("add-a-fault", "how to add a fault to schism"),
    written!("add-a-workload", "how to add a workload to schism"),
    written!("add-a-backend", "how to add a backend to schism"),
];

/// The topic and text of every generated page.
pub fn generated_pages() -> impl Iterator<Item = (String, String)> {
    let pages = PAGES.iter().filter_map(|page| match page.text {
        Text::Generated(generate) => Some((page.topic.to_owned(), generate())),
        Text::Written(_) => None,
    });
    let checkers = checkers::docs::reference();
    pages.chain(checkers.map(|(name, text)| (format!("checkers/{name}"), text)))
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
            if let Some(topic) = name.strip_suffix(".md") {
                assert!(pages.contains_key(topic), "add `{topic}` to PAGES");
            }
        }
    }
}
