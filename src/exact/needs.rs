//! Finds the programs and files that a cell declares. Only those go into its image.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

use crate::definitions::suite::Cell;
use crate::run::preflight::system_configurations;
use crate::run::systems_with_copy_dirs;
use support::sharing::installation::{Usage, texts_for_nodes};

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Needs {
    /// The Debian packages of `packages`.
    pub packages: BTreeSet<String>,
    /// The names of the programs that commands may start. Their packages are added.
    pub programs: BTreeSet<String>,
    /// The files and directories that parameters name.
    pub paths: BTreeSet<PathBuf>,
    /// The directories of installed versions and their use, by their keys.
    pub installations: BTreeMap<String, (PathBuf, Usage)>,
    /// The lines of `/etc/passwd` for the service accounts that the system mentions.
    pub users: BTreeSet<String>,
}

impl Needs {
    pub fn of(cell: &Cell) -> Needs {
        let mut needs = Needs::default();
        let passwd = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
        for (system, _) in systems_with_copy_dirs(cell) {
            needs.packages.extend(system.packages().iter().cloned());
            needs.programs.extend(
                texts_for_nodes(system)
                    .iter()
                    .flat_map(|it| programs_in(it)),
            );
            needs.users.extend(passwd.lines().filter_map(|line| {
                let [name, _, uid, gid, ..] = Vec::from_iter(line.split(':'))[..] else {
                    return None;
                };
                let is_service = (100..1000).contains(&uid.parse().unwrap_or(0));
                (is_service && system.mentions(&[name]))
                    .then(|| format!("{name}:x:{uid}:{gid}::/:/bin/sh"))
            }));
        }
        for checker in cell.checks.custom_checkers.values() {
            needs.programs.extend(programs_in(&checker.command));
        }
        for (system, params) in system_configurations(cell) {
            let installation = system.installation(&params).ok().flatten();
            let mut installed = installation.map(|it| {
                let entry = needs.installations.entry(it.key.clone());
                entry.or_insert_with(|| (it.dir(), Usage::of(system)))
            });
            for text in params.iter().filter_map(|(_, value)| value.as_str()) {
                needs.programs.extend(programs_in(text));
                needs.paths.extend(
                    words_of(text)
                        .map(PathBuf::from)
                        .filter(|path| is_own_path(path)),
                );
                if let Some((_, usage)) = &mut installed {
                    usage.text.extend(["\n", text]);
                }
            }
        }
        needs
    }
}

/// The parts of a parameter's value that may be paths.
pub fn words_of(text: &str) -> impl Iterator<Item = &str> {
    [text].into_iter().chain(text.split([':', ' ', ',', '=']))
}

/// The words of a script that stand where a command would, and the programs that it names by path.
fn programs_in(script: &str) -> impl Iterator<Item = String> {
    static COMMAND: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?m)(?:(?:^|[;|&(`]|\b(?:exec|then|do|env)\s)\s*(?:\w+=\S*\s+)*(?:exec\s+)?|/s?bin/)([a-z][\w.+-]*)").expect("a valid pattern")
    });
    COMMAND
        .captures_iter(script)
        .map(|found| found[1].to_owned())
}

/// Whether a path exists, and is neither the kernel's nor a directory that much else shares.
fn is_own_path(path: &Path) -> bool {
    let home = std::env::home_dir().unwrap_or_default();
    path.is_absolute()
        && path.canonicalize().is_ok_and(|real| {
            let is_shared = real.is_dir()
                && (real.components().count() < 3
                    || home.starts_with(&real)
                    || real == Path::new("/var/tmp"));
            !is_shared
                && !["/dev", "/proc", "/sys", "/run"]
                    .iter()
                    .any(|it| real.starts_with(it))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_but_not_their_arguments() {
        let script = "exec java -cp make Main\nA=1 curl x | jq -r go; env B=2 /usr/bin/python3 gcc";
        assert_eq!(
            Vec::from_iter(programs_in(script)),
            ["java", "curl", "jq", "env", "python3"]
        );
    }

    #[test]
    fn shared_directories_are_never_part_of_an_image() {
        let dir = tempfile::tempdir().unwrap();
        assert!(is_own_path(dir.path()));
        let home = std::env::home_dir().unwrap();
        for path in [
            "/",
            "/tmp",
            "/etc",
            "/dev/null",
            "/usr/bin/..",
            "src",
            home.to_str().unwrap(),
        ] {
            assert!(!is_own_path(Path::new(path)), "{path}");
        }
    }
}
