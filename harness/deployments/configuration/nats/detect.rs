//! Detects the configuration files of NATS, and what its version supports.

use std::sync::LazyLock;

use regex::Regex;

use super::super::{Layout, Source, unit};
use super::syntax;

pub fn is_configuration(source: &Source) -> bool {
    static TYPICAL: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(concat!(
            r#"(?im)^(?:[^#\n]*[{,;])?[ \t]*"?(?:(?:jetstream|leafnodes)"?\s*[:=]?\s*\{"#,
            r#"|jetstream"?[ \t:=]+"?(?:enable|disable|true|false|on|yes|\$)"#,
            r#"|routes"?\s*[:=]?\s*\[[^\]]*(?:nats|nats-route|tls)://|server_name"?[ \t]*[:=])"#,
        ))
        .expect("a valid pattern")
    });
    let extent = syntax::extent(source.text.expose());
    let name = source.name();
    let is_other_format = extent.start == 0
        && ["env", ".yml", ".yaml", ".toml", ".sh"]
            .iter()
            .any(|ending| name.ends_with(ending));
    let is_named_so = name.contains("nats") && name.contains(".conf");
    // An environment file has `SERVER_NAME=`, but no block and no include.
    let has_structure = source.lines().any(|(_, line)| {
        line.replace("${", "").contains(['{', '['])
            || ["include", "jetstream"]
                .iter()
                .any(|word| line.starts_with(word))
    });
    !is_other_format
        && !unit::is_unit(source)
        && (is_named_so || (has_structure && TYPICAL.is_match(&source.text.expose()[extent])))
}

/// Whether the server has `sync_interval`, which came with 2.10.
pub fn can_sync(layout: &Layout) -> bool {
    static INSTALLED: LazyLock<Option<String>> = LazyLock::new(|| {
        #[expect(
            clippy::disallowed_methods,
            reason = "it only prints the version, before there is a node"
        )]
        let output = std::process::Command::new("nats-server")
            .arg("--version")
            .output()
            .ok()?;
        Some(String::from_utf8_lossy(&output.stdout).into_owned())
    });
    layout
        .version
        .as_ref()
        .or_else(|| INSTALLED.as_ref())
        .is_none_or(|version| {
            version
                .split(|c: char| !c.is_ascii_digit())
                .flat_map(str::parse::<u32>)
                .ge([2, 10])
        })
}
