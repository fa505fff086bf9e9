//! Decides which settings cannot reach the copy as they are. An unfamiliar one is kept.

use std::sync::LazyLock;

use regex::Regex;

use super::{jaas, jvm};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Treatment {
    Keep,
    /// The copy sets it anew.
    Generate,
    /// A list of cipher suites, to which the copy adds one for its kind of key.
    AddCipherSuite,
    /// With the reason, as the end of a sentence.
    LeaveOut(&'static str),
}

const CODE: &str = "the copy runs no code but ZooKeeper's";
const JVM: &str = "the copy has its own options for the JVM";

/// Patterns for the name of a setting or of a system property. The first match decides.
const RULES: &[(&str, Treatment)] = &[
    (r"^ssl\.(quorum\.)?(key|trust)Store\.", Treatment::Generate),
    (r"^ssl\.(quorum\.)?ciphersuites$", Treatment::AddCipherSuite),
    (
        r"^ssl\.(quorum\.)?(crl|ocsp)$",
        Treatment::LeaveOut("the generated certificates have no revocation service"),
    ),
    (
        r"^(metricsProvider\.|admin\.|log\.|root\.logger|jmx\.|-D(com\.sun\.management|log4j|logback|org\.slf4j))",
        Treatment::LeaveOut("the copy logs to its output, and has no monitoring"),
    ),
    (
        r"^-D(javax?\.|jdk\.module|sun\.boot)",
        Treatment::LeaveOut(JVM),
    ),
    (
        r"^leaderServes$",
        Treatment::LeaveOut("schism needs every server to answer, also the leader"),
    ),
    (
        r"^oraclePath$",
        Treatment::LeaveOut(
            "the failure detector that writes this file is not copied, so the copy needs a plain majority",
        ),
    ),
];

pub fn name(key: &str) -> &str {
    key.strip_prefix("-Dzookeeper.").unwrap_or(key)
}

pub fn of(key: &str, value: &str) -> Treatment {
    static PATTERNS: LazyLock<regex::RegexSet> = LazyLock::new(|| {
        regex::RegexSet::new(RULES.iter().map(|rule| rule.0)).expect("valid patterns")
    });
    static CLASS: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^([a-z][a-z0-9_]*\.)+[A-Z][A-Za-z0-9_$]*$").expect("a valid pattern")
    });
    let name = name(key);
    let is_class = CLASS.is_match(value) || name.starts_with("authProvider.");
    match PATTERNS.matches(name).iter().next() {
        _ if key == jaas::OPTION => Treatment::Generate,
        _ if (name, value) == ("admin.enableServer", "false") => Treatment::Generate,
        Some(rule) => RULES[rule].1,
        None if key.starts_with("-XX:On") || (jvm::is_option(key) && key.contains("agent")) => {
            Treatment::LeaveOut(CODE)
        }
        None if jvm::is_option(key) && !key.starts_with("-D") => Treatment::LeaveOut(JVM),
        None if is_class && !value.starts_with("org.apache.zookeeper.") => {
            Treatment::LeaveOut(CODE)
        }
        None if name == "ssl.authProvider" && value != "x509" => Treatment::LeaveOut(CODE),
        None => Treatment::Keep,
    }
}
