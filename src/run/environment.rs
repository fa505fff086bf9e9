//! Describes the environment of a run: kernel, CPUs, memory, user and schism version.

use std::collections::BTreeMap;
use std::fs;

/// Properties of this host and this executable, by name, for `result.json`.
pub fn describe() -> BTreeMap<String, String> {
    let facts = [
        ("schism", Some(env!("CARGO_PKG_VERSION").to_owned())),
        ("kernel", read_trimmed("/proc/sys/kernel/osrelease")),
        ("os", os_name()),
        ("arch", Some(std::env::consts::ARCH.to_owned())),
        ("processors", describe_cpus()),
        ("memory", total_memory()),
        ("load", load_averages()),
        ("user", current_user()),
    ];
    let known = |(name, value): (&str, Option<String>)| Some((name.to_owned(), value?));
    facts.into_iter().filter_map(known).collect()
}

fn read_trimmed(path: &str) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned())
}

/// The rest of a file's first line that begins with `prefix`.
fn read_line_after_prefix(path: &str, prefix: &str) -> Option<String> {
    let text = read_trimmed(path)?;
    let rest = text.lines().find_map(|line| line.strip_prefix(prefix))?;
    Some(rest.to_owned())
}

fn load_averages() -> Option<String> {
    let text = read_trimmed("/proc/loadavg")?;
    Some(Vec::from_iter(text.split_whitespace().take(3)).join(" "))
}

fn os_name() -> Option<String> {
    let name = read_line_after_prefix("/etc/os-release", "PRETTY_NAME=")?;
    Some(name.trim_matches('"').to_owned())
}

fn describe_cpus() -> Option<String> {
    let text = read_trimmed("/proc/cpuinfo")?;
    let model = text
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let count = std::thread::available_parallelism().ok()?;
    Some(match model {
        Some((_, model)) => format!("{count} x {model}"),
        None => count.to_string(),
    })
}

fn total_memory() -> Option<String> {
    let total = read_line_after_prefix("/proc/meminfo", "MemTotal:")?;
    let kib: u64 = total.split_whitespace().next()?.parse().ok()?;
    Some(format!("{:.1} GiB", kib as f64 / 1_048_576.0))
}

fn current_user() -> Option<String> {
    let ids = read_line_after_prefix("/proc/self/status", "Uid:")?;
    Some(match ids.split_whitespace().nth(1)? {
        "0" => "root".to_owned(),
        uid => format!("uid {uid}"),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn environment_has_the_kernel_and_the_version() {
        let facts = super::describe();
        assert!(facts.contains_key("kernel"));
        assert_eq!(facts["schism"], env!("CARGO_PKG_VERSION"));
    }
}
