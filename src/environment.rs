//! Describes the environment of a run: kernel, CPUs, memory, user and schism version.

use std::collections::BTreeMap;
use std::fs;

/// Properties of this host and this executable, by name, for `result.json`.
pub fn describe() -> BTreeMap<String, String> {
    let mut facts = BTreeMap::new();
    let mut put = |name: &str, value: Option<String>| {
        if let Some(value) = value {
            facts.insert(name.to_owned(), value);
        }
    };
    put("schism", Some(env!("CARGO_PKG_VERSION").to_owned()));
    put("kernel", read_trimmed("/proc/sys/kernel/osrelease"));
    put("os", os_name());
    put("arch", Some(std::env::consts::ARCH.to_owned()));
    put("processors", describe_cpus());
    put("memory", total_memory());
    put(
        "load",
        read_trimmed("/proc/loadavg").map(|text| first_words(&text, 3)),
    );
    put("user", current_user());
    facts
}

fn read_trimmed(path: &str) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned())
}

fn first_words(text: &str, count: usize) -> String {
    text.split_whitespace()
        .take(count)
        .collect::<Vec<_>>()
        .join(" ")
}

fn os_name() -> Option<String> {
    let text = read_trimmed("/etc/os-release")?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("PRETTY_NAME="))?;
    Some(line.trim_matches('"').to_owned())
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
    let text = read_trimmed("/proc/meminfo")?;
    let kib: u64 = text.lines().find_map(|line| {
        line.strip_prefix("MemTotal:")?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    })?;
    Some(format!("{:.1} GiB", kib as f64 / 1_048_576.0))
}

fn current_user() -> Option<String> {
    let status = read_trimmed("/proc/self/status")?;
    let uid = status
        .lines()
        .find_map(|line| line.strip_prefix("Uid:")?.split_whitespace().nth(1))
        .map(str::to_owned)?;
    Some(if uid == "0" {
        "root".to_owned()
    } else {
        format!("uid {uid}")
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
