//! Recognizes services that only idle beside the servers or watch them, however many there are.

use super::service::Service;

/// Words in the names of such services or of their images.
const NAME_WORDS: &[&str] = &["exporter", "sidecar", "healthcheck", "probe", "pause"];
/// Images whose own command is a shell or a tool.
const TOOL_IMAGES: &[&str] = &[
    "alpine", "busybox", "debian", "ubuntu", "bash", "curl", "netshoot",
];
/// Words that may precede the program in a command.
const PREFIXES: &[&str] = &[
    "entrypoint",
    "sh",
    "ash",
    "bash",
    "exec",
    "env",
    "tini",
    "dumb-init",
    "while",
    "until",
    "do",
    "done",
    "if",
    "then",
    "else",
    "fi",
    "!",
];
/// Programs that serve nothing.
const TOOLS: &[&str] = &[
    "sleep", "tail", "cat", "true", ":", "wait", "trap", "echo", "date", "touch", "exit", "set",
    "read", "test", "[", "grep", "curl", "wget", "ping", "watch", "apk", "apt-get",
];

pub(super) fn is_sidecar(service: &Service) -> bool {
    let image = last_component(&service.origin);
    let names = [service.name.as_str(), image].into_iter();
    let mut words = names.flat_map(|name| name.split(|c: char| !c.is_alphabetic()));
    words.any(|word| NAME_WORDS.contains(&word)) || is_idle(image, &service.plain_argv)
}

fn is_idle(image: &str, argv: &[String]) -> bool {
    // Without a program of its own, the service runs that of its image.
    if argv[0] == "entrypoint" && argv.get(1).is_none_or(|word| word.starts_with('-')) {
        return TOOL_IMAGES.contains(&image);
    }
    let script = argv.join(" ").replace(">&", ">");
    script.split([';', '&', '|', '\n']).all(|command| {
        let words = command
            .split_whitespace()
            .filter(|word| !word.starts_with('-'));
        match words
            .map(last_component)
            .find(|word| !PREFIXES.contains(word))
        {
            Some("nc") => command.contains(" -z") || command.contains(" -vz"),
            program => program.is_none_or(|program| TOOLS.contains(&program)),
        }
    })
}

fn last_component(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
