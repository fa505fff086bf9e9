//! Finds a log file that several replicas print. Each of its lines would count as the work of them all.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster::Node;
use regex::Regex;
use systems::secrets::Secrets;

use super::log::ObservedLog;
use crate::run::deploy::shell_command;

/// Prints the identity and a descriptor of each open file that was written in the last `$age` seconds,
/// and that a process only reads, as `tail` does.
const LIST_READ_FILES: &str = r#"
for descriptor in $(find /proc/[0-9]*/fd -maxdepth 1 -type l ! -perm -u+w 2>/dev/null); do
    find -L "$descriptor" -maxdepth 0 -type f -newermt "$age seconds ago" -printf '%D:%i %p\n' 2>/dev/null || true
done"#;
const WITHIN: Duration = Duration::from_secs(10);

async fn output_of(node: &Node, script: &str) -> anyhow::Result<String> {
    let command = shell_command(script, &Secrets::none(), WITHIN);
    Ok(node.run(command).await?.stdout)
}

fn has_same_line_twice(log: &ObservedLog) -> bool {
    let state = log.state();
    let mut nodes_by_text: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for line in &state.lines {
        let nodes = nodes_by_text.entry(&line.text).or_default();
        nodes.insert(&line.node);
    }
    nodes_by_text.values().any(|nodes| nodes.len() > 1)
}

/// The name of a file with lines of work that two of these nodes read, if both also print the same line.
pub(super) async fn find(
    nodes: &[&Node],
    works: &Regex,
    log: &ObservedLog,
) -> anyhow::Result<Option<String>> {
    if !has_same_line_twice(log) {
        return Ok(None);
    }
    // A script may have the words of its own lines too, but is older than the first of them.
    let age = Duration::from_nanos(log.now_ns().unsigned_abs()).saturating_sub(log.start_time());
    let script = format!("age={:.3}{LIST_READ_FILES}", age.as_secs_f64());
    let mut first_readers = BTreeMap::new();
    for node in nodes {
        let listing = output_of(node, &script).await?;
        for (file, descriptor) in listing.lines().filter_map(|line| line.split_once(' ')) {
            if *first_readers.entry(file.to_owned()).or_insert(node.name()) == node.name() {
                continue;
            }
            let end = output_of(node, &format!("tail -n 50 {descriptor}")).await?;
            if end.lines().any(|line| works.is_match(line)) {
                let name =
                    output_of(node, &format!("basename \"$(readlink {descriptor})\"")).await?;
                return Ok(Some(name.trim().to_owned()));
            }
        }
    }
    Ok(None)
}
