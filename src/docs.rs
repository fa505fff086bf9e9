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

/// All pages.
pub static PAGES: &[Page] = &[
    Page {
        topic: "tutorial",
        about: "find and fix a stale write with etcd",
        text: Text::Written(include_str!("../docs/tutorial.md")),
    },
    Page {
        topic: "verdicts",
        about: "what a verdict means, and what to do",
        text: Text::Written(include_str!("../docs/verdicts.md")),
    },
    Page {
        topic: "suites",
        about: "the keys of a suite file",
        text: Text::Generated(suite::docs::markdown),
    },
    Page {
        topic: "applications",
        about: "test an unmodified application that elects a leader",
        text: Text::Written(include_str!("../docs/applications.md")),
    },
    Page {
        topic: "backends",
        about: "namespaces, containers, VMs and SSH hosts",
        text: Text::Written(include_str!("../docs/backends.md")),
    },
    Page {
        topic: "containers",
        about: "test the image that you deploy",
        text: Text::Written(include_str!("../docs/containers.md")),
    },
    Page {
        topic: "ssh",
        about: "run on existing hosts",
        text: Text::Written(include_str!("../docs/ssh.md")),
    },
    Page {
        topic: "attach",
        about: "test a cluster that is already running",
        text: Text::Written(include_str!("../docs/attach.md")),
    },
    Page {
        topic: "commands",
        about: "run without a suite, keep a cluster up, copy a system",
        text: Text::Written(include_str!("../docs/commands.md")),
    },
    Page {
        topic: "custom-checkers",
        about: "check a property of your own",
        text: Text::Written(include_str!("../docs/custom-checkers.md")),
    },
    Page {
        topic: "nights",
        about: "nightly runs, shards and trends",
        text: Text::Written(include_str!("../docs/nights.md")),
    },
    Page {
        topic: "publishing",
        about: "reports that others can verify",
        text: Text::Written(include_str!("../docs/publishing.md")),
    },
    Page {
        topic: "workloads",
        about: "client workloads and their parameters",
        text: Text::Generated(workloads::docs::markdown),
    },
    Page {
        topic: "transactions",
        about: "test isolation levels",
        text: Text::Written(include_str!("../docs/transactions.md")),
    },
    Page {
        topic: "messaging",
        about: "test queues and logs for lost and duplicated messages",
        text: Text::Written(include_str!("../docs/messaging.md")),
    },
    Page {
        topic: "faults",
        about: "faults and how each is verified",
        text: Text::Generated(nemeses::markdown),
    },
    Page {
        topic: "checkers",
        about: "properties and how each is checked",
        text: Text::Generated(checkers::docs::overview),
    },
    Page {
        topic: "histories",
        about: "which files `schism check` reads",
        text: Text::Generated(history::docs::markdown),
    },
    Page {
        topic: "systems",
        about: "built-in systems, and how to define your own",
        text: Text::Generated(systems::docs::markdown),
    },
    Page {
        topic: "client-protocol",
        about: "how to write a client in any language",
        text: Text::Written(include_str!("../docs/client-protocol.md")),
    },
    Page {
        topic: "formats",
        about: "file formats and their versions",
        text: Text::Written(include_str!("../docs/formats.md")),
    },
    Page {
        topic: "limits",
        about: "limits and platform requirements",
        text: Text::Written(include_str!("../docs/limits.md")),
    },
    Page {
        topic: "performance",
        about: "throughput, checker speed and build time",
        text: Text::Written(include_str!("../docs/performance.md")),
    },
    Page {
        topic: "jepsen",
        about: "a comparison with Jepsen, and a glossary",
        text: Text::Written(include_str!("../docs/jepsen.md")),
    },
    Page {
        topic: "troubleshooting",
        about: "common errors and their remedies",
        text: Text::Written(include_str!("../docs/troubleshooting.md")),
    },
];

/// The topic and text of every generated page.
pub fn generated() -> impl Iterator<Item = (String, String)> {
    let pages = PAGES.iter().filter_map(|page| match page.text {
        Text::Generated(generate) => Some((page.topic.to_owned(), generate())),
        Text::Written(_) => None,
    });
    let checkers = checkers::docs::reference();
    pages.chain(checkers.map(|(name, text)| (format!("checkers/{name}"), text)))
}

/// The text of every page, by topic.
pub fn all() -> BTreeMap<String, String> {
    let written = PAGES.iter().filter_map(|page| match page.text {
        Text::Written(text) => Some((page.topic.to_owned(), text.to_owned())),
        Text::Generated(_) => None,
    });
    written.chain(generated()).collect()
}

/// The name and description of each page.
pub fn topics() -> impl Iterator<Item = (&'static str, &'static str)> {
    PAGES.iter().map(|page| (page.topic, page.about))
}
