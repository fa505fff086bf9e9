//! No private word of a deployment may leave the readers, wherever it stands.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::LazyLock;

use random::{Random, Seed};
use regex::Regex;

use super::super::{Configuration, Layout};
use super::{Deployment, deployments, read};

/// How many words of each deployment are tried, unless `SCHISM_PROPTEST_CASES` asks for more.
const WORDS_TRIED: u64 = 12;
/// The canary that is a number.
const NUMBER: &str = "48291738";

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn random_for(deployment: &Deployment) -> Random {
    let seed = Seed::new(number("SCHISM_PROPTEST_SEED").unwrap_or(7));
    seed.named(&deployment.name).stream()
}

/// A word that begins with `canary`, and goes on like a name, a token or a key.
fn canary(random: &mut Random) -> String {
    let alphabets = ["abcdefgh", "0123456789", "aB3_", "aZ09-."];
    let alphabet = alphabets[random.below(4) as usize].as_bytes();
    let mut word = "canary".to_owned();
    for _ in 0..random.below(12) {
        word.push(alphabet[random.below(alphabet.len() as u64) as usize].into());
    }
    word + "x"
}

/// All that `init` and `assess` can print or store about these files.
fn everything_shown(files: &[(String, String)]) -> String {
    let shown = || -> Result<String, params::SpecError> {
        let (_dir, configuration) = read(files)?;
        let Some(configuration) = configuration else {
            return Ok(String::new());
        };
        let copy = configuration.copy(&Layout::default(), &[])?;
        Ok(format!("{copy:?}") + &advice(&configuration))
    };
    shown().unwrap_or_else(|error| format!("refused: {error:?}"))
}

fn advice(configuration: &Configuration) -> String {
    let layout = Layout::default();
    let mut text = String::new();
    let mut candidates = vec![configuration.resets()];
    for remedy in configuration.remedies(&layout) {
        writeln!(text, "{remedy:?}").unwrap();
        candidates.push(remedy.changes);
    }
    for changes in &candidates {
        for change in changes {
            writeln!(text, "{}", configuration.shown_key(change)).unwrap();
        }
        writeln!(text, "{:?}", configuration.describe(changes)).unwrap();
        writeln!(text, "{}", configuration.diff(changes)).unwrap();
    }
    let all = configuration.copy(&layout, &candidates[1..].concat());
    text + &format!("{all:?}")
}

fn leak_in(text: &str) -> Option<&str> {
    let at = text
        .to_ascii_lowercase()
        .find("canary")
        .or(text.find(NUMBER))?;
    text.get(at.saturating_sub(150)..text.len().min(at + 50))
        .or(text.get(at..))
}

#[test]
fn no_comment_unknown_setting_or_free_text_is_shown() {
    for deployment in deployments("canaries") {
        let mut random = random_for(&deployment);
        let mut files = deployment.files.clone();
        for (_, text) in &mut files {
            *text = text.replace("NUMBER", NUMBER);
            while text.contains("CANARY") {
                *text = text.replacen("CANARY", &canary(&mut random), 1);
            }
        }
        let shown = everything_shown(&files);
        let name = deployment.name;
        assert!(shown.starts_with("SystemCopy"), "{name}: {shown}");
        assert!(shown.contains("ShownChange"), "{name} has no remedy");
        assert_eq!(leak_in(&shown), None, "{name}");
    }
}

#[test]
fn no_comment_at_the_end_of_a_line_is_shown() {
    for deployment in deployments("deployments") {
        let mut files = deployment.files;
        for (_, text) in &mut files {
            let comment = |line: &str| {
                if line.ends_with('\\') {
                    format!("{line}\n")
                } else {
                    format!("{line} # canary\n")
                }
            };
            *text = text.lines().map(comment).collect();
        }
        let shown = everything_shown(&files);
        assert_eq!(leak_in(&shown), None, "{}", deployment.name);
    }
}

/// Whether the word may be shown because it is a key, or names a file, a host, a member or a group. The rule
/// is textual, so that it does not depend on the readers.
fn is_name(before: &str, word: &str, after: &str) -> bool {
    static BEFORE: LazyLock<Regex> = LazyLock::new(|| {
        let patterns = [
            r#"^\W*(export |sentinel |SENTINEL |Environment=)?$"#,
            r#"(?i)(^|\W|_)name"?[=: ]+["']?$"#,
            r"(^(include|aclfile|dynamicConfigFile|EnvironmentFile)|--config-file)\b.*$",
            r"(://|@|\$\{?)$",
            r"^(sentinel [a-z-]+|bind.*|\S*announce-ip|replicaof|(sentinel )?rename-command( \S+)?|client-output-buffer-limit) $",
            r"^sentinel (monitor|known-\w+) \S+ $",
        ];
        Regex::new(&patterns.join("|")).unwrap()
    });
    static AFTER: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#"^\*?"?(:( |$|[0-9])| ?=| ?\{)"#).unwrap());
    let is_host = word.ends_with(".test") || word.parse::<std::net::IpAddr>().is_ok();
    word.starts_with('-') || is_host || BEFORE.is_match(before) || AFTER.is_match(after)
}

/// Each word of a value or a comment: the index of its file, and its range.
fn private_words(deployment: &Deployment) -> Vec<(usize, std::ops::Range<usize>)> {
    let word = Regex::new(r"[\w.-]+").unwrap();
    let mut words = Vec::new();
    for (index, (_, text)) in deployment.files.iter().enumerate() {
        for found in word.find_iter(text) {
            let before = text[..found.start()].rsplit('\n').next().unwrap();
            let after = text[found.end()..].split('\n').next().unwrap();
            if !is_name(before, found.as_str(), after) {
                words.push((index, found.range()));
            }
        }
    }
    words
}

/// Most such files are invalid, so this also covers the error messages.
fn check_each_value(product: &str) {
    let tried = number("SCHISM_PROPTEST_CASES").map_or(0, |cases| cases / 100);
    let mut leaks = Vec::new();
    let mut all = deployments("deployments");
    all.extend(deployments("canaries"));
    all.retain(|deployment| deployment.name.starts_with(product));
    assert!(all.len() >= 3);
    for mut deployment in all {
        for (_, text) in &mut deployment.files {
            *text = text.replace("CANARY", "other");
        }
        let mut random = random_for(&deployment);
        let mut words = private_words(&deployment);
        for _ in 0..tried.max(WORDS_TRIED).min(words.len() as u64) {
            let (index, range) = words.swap_remove(random.below(words.len() as u64) as usize);
            let mut files = deployment.files.clone();
            files[index].1.replace_range(range, &canary(&mut random));
            if let Some(leak) = leak_in(&everything_shown(&files)) {
                let (name, text) = &files[index];
                let line = text.lines().find(|line| line.contains("canary")).unwrap();
                let path = Path::new(&deployment.name).join(name);
                leaks.push(format!("{}: {line}\n    {leak}", path.display()));
            }
        }
    }
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
}

#[test]
fn no_value_of_etcd_is_shown() {
    check_each_value("etcd");
}

#[test]
fn no_value_of_nats_is_shown() {
    check_each_value("nats");
}

#[test]
fn no_value_of_patroni_is_shown() {
    check_each_value("patroni");
}

#[test]
fn no_value_of_sentinel_is_shown() {
    check_each_value("sentinel");
}

#[test]
fn no_value_of_zookeeper_is_shown() {
    check_each_value("zookeeper");
}

#[test]
fn the_default_configurations_withhold_nothing() {
    for deployment in deployments("../examples/defaults") {
        let (_dir, configuration) = read(&deployment.files).unwrap();
        let copy = configuration
            .unwrap()
            .copy(&Layout::default(), &[])
            .unwrap();
        let name = deployment.name;
        assert_eq!(copy.withheld.description(), None, "{name}");
    }
}
