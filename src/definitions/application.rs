//! Writes the system that runs a user's program beside a cluster, and observes its log.
//!
//! The result extends the cluster's system, and is an ordinary definition with `[events]`.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Context, anyhow, ensure};
use params::shell;
use records::results::digest_of;
use regex::Regex;
use systems::System;
use systems::encryption;
use systems::roles::{SERVERS, is_role_name};
use toml::{Table, Value};

use privacy::arguments::{Arguments, words_of_command};
use privacy::withheld;

/// The link in the system's directory that leads to the program's. A hidden entry is never copied to the results.
pub const DIRECTORY_LINK: &str = ".program";
const NAME: &str = "app";
const REPLICAS: usize = 2;
/// The extensions of the files that an interpreter runs.
const SCRIPTS: &str = "cjs dll go jar java js lua mjs php pl py rb sh ts";

/// What the user says about a program.
pub struct Program {
    /// A shell command, which may have secrets.
    command: String,
    /// The command with its private parts encrypted.
    pub stored_command: String,
    pub works: String,
    pub leads: Option<String>,
}

impl Program {
    /// A program that runs in the current directory.
    ///
    /// # Errors
    /// The command is empty or cannot be decrypted, or a pattern is invalid.
    pub fn new(command: &str, works: String, leads: Option<String>) -> anyhow::Result<Program> {
        ensure!(
            !command.trim().is_empty(),
            "--app: expected the command that starts your program"
        );
        for (flag, pattern) in [("--works", Some(&works)), ("--leads", leads.as_ref())] {
            let Some(pattern) = pattern else { continue };
            let regex = Regex::new(pattern).map_err(|error| {
                anyhow!("{flag}: {error}\nhint: write \\ before a character such as ( or [ to match it literally")
            })?;
            ensure!(
                !regex.is_match(""),
                "{flag}: this pattern matches every line; use words from the line that you mean"
            );
        }
        let command = encryption::decrypt(command).context("--app")?.into_owned();
        Ok(Program {
            stored_command: Arguments::in_dir(Path::new(".")).encrypt_command(&command)?,
            command,
            works,
            leads,
        })
    }

    /// Whether a group of `works` names the unit of work.
    pub fn names_units(&self) -> bool {
        Regex::new(&self.works).is_ok_and(|regex| regex.captures_len() > 1)
    }

    /// The harmless words of its command.
    fn words(&self) -> Vec<String> {
        let mut words = words_of_command(&self.stored_command);
        words.retain(|word| !word.contains(params::encrypted::PREFIX));
        words
    }

    /// The name of its script, or else of its executable. An argument might be a secret.
    pub fn name(&self) -> String {
        let mut words = self.words();
        words.retain(|word| {
            !word.contains('=')
                && !word.starts_with('-')
                && !["exec", "env"].contains(&word.as_str())
        });
        let is_script = |word: &&String| {
            let extension = Path::new(word).extension().unwrap_or_default();
            Path::new(word).is_file() && SCRIPTS.split(' ').any(|known| extension == known)
        };
        let word = words.iter().find(is_script).or(words.first());
        let name = word.and_then(|word| Path::new(word).file_name());
        name.map_or(NAME.to_owned(), |name| name.display().to_string())
    }

    /// The name of its results, and of the directory that `schism init` writes.
    pub fn system_name(&self) -> String {
        let name = self.name();
        let stem = name.split('.').next().unwrap_or_default();
        let plain = stem.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        match plain.trim_matches('-') {
            "" => NAME.to_owned(),
            plain => plain.to_owned(),
        }
    }

    /// A digest of the files that the command names, so that an edited program is another subject.
    pub fn digest_of_files(&self) -> String {
        let mut digests = String::new();
        for word in self.words().iter().filter(|word| Path::new(word).is_file()) {
            digests += &digest_of(&std::fs::read(word).unwrap_or_default());
        }
        digest_of(digests.as_bytes())
    }

    /// The text of `system.toml`. `extends` names `cluster`.
    ///
    /// # Errors
    /// The cluster has no place for the program.
    pub fn definition(&self, cluster: &System, extends: &str) -> anyhow::Result<String> {
        let base: Table = cluster
            .definition_text()
            .1
            .parse()
            .context("cannot read the cluster's definition")?;
        // A system that has an application of its own, such as `kubernetes-lease`, gives up that place.
        let role = cluster.application_role().unwrap_or(NAME);
        let is_new_role = cluster.application_role().is_none();
        ensure!(
            !is_new_role
                || is_role_name(NAME) && cluster.roles().iter().all(|other| other.name != NAME),
            "{} already has a role `{NAME}`: add `works` to `[events]` in its system.toml instead of passing --app",
            cluster.name()
        );
        let mut text = withheld::heading(&format!(
            "{} beside {}: see `schism docs applications`.",
            self.name(),
            cluster.name()
        ));
        writeln!(text, "extends = {}", Value::from(extends))?;
        if role == SERVERS {
            writeln!(text, "nodes = {REPLICAS}")?;
        } else if let [only] = cluster.node_counts()[..] {
            writeln!(text, "nodes = {only}")?;
        }
        if !base.contains_key("logs") {
            text += "logs = []    # the program's own files are not searched for logs\n";
        }
        text += "\n[params]\nlease = \"1m\"    # an upper bound; `schism assess` measures the real one\n";
        if cluster.is_built_in() && cluster.name() == "redis" {
            text += "appendonly = \"yes\"    # the built-in Redis would otherwise lose all data in a restart\n";
        }
        if is_new_role {
            text += "\n[roles]\n";
            for implied in cluster
                .roles()
                .iter()
                .filter(|_| !base.contains_key("roles"))
            {
                writeln!(text, "{} = 1", implied.name)?;
            }
            writeln!(text, "{NAME} = {{ nodes = {REPLICAS}, quorum = 1 }}")?;
        } else {
            text += "\n[services]\n";
            let first_replica = super::events::replicas(cluster, 1).remove(0);
            for (name, _) in cluster
                .services_on(&first_replica)
                .filter(|(name, _)| *name != NAME)
            {
                writeln!(text, "{} = false", Value::from(name))?;
            }
        }
        writeln!(
            text,
            "\n[services.{NAME}]\non = \"{role}\"\nrestart = [\"any\"]"
        )?;
        if cluster.setup().is_some() {
            text += "after-setup = true\n";
        }
        writeln!(
            text,
            "start = {}",
            Value::from(self.start_script(&base, role)?)
        )?;
        writeln!(text, "\n[events]\non = \"{role}\"\nfollow = \"{NAME}.log\"")?;
        writeln!(text, "works = {}", Value::from(self.works.as_str()))?;
        if let Some(leads) = &self.leads {
            writeln!(text, "leads = {}", Value::from(leads.as_str()))?;
        }
        Ok(text)
    }

    fn start_script(&self, base: &Table, role: &str) -> anyhow::Result<String> {
        let first_replica = match role {
            SERVERS => "nodes[0]".to_owned(),
            role => format!("roles.{role}[0]"),
        };
        // A run decrypts each part inside the quotes of `sh -c`, and then renders the template.
        let spell = |part: &str| literal_template(&part.replace('\'', r"'\''"));
        let command =
            Arguments::in_dir(Path::new(".")).encrypt_command_with(&self.command, spell)?;
        let launcher = if is_simple(&self.command) {
            "exec env "
        } else {
            ""
        };
        Ok(format!(
            "{}exec {{{{schism | quote}}}} isolate --shared {{{{folder | quote}}}}/{DIRECTORY_LINK} {{{{{first_replica}.dir | quote}}}}/scratch -- \\\n    sh -c {}\n",
            connection_script(base, role),
            literal_template(&shell::quote(&format!("{launcher}{command}")))
        ))
    }
}

/// The lines that export the addresses and credentials of a cluster.
fn connection_script(base: &Table, role: &str) -> String {
    let text_of = |key: &str| base.get(key).and_then(Value::as_str).unwrap_or_default();
    let mut script = "export SCHISM_COPY={{name}}\n".to_owned();
    if role != SERVERS {
        script += "export SCHISM_ENDPOINTS={% for n in nodes %}{{n.ip}}:{{n.port}}{{ \",\" if not loop.last }}{% endfor %}\n";
    }
    if text_of("client").contains("certificates.sh --exec") {
        script += "sh {{folder | quote}}/certificates.sh tls\n\
            export TLS_CA_FILE=\"$PWD/tls/ca.pem\" TLS_CERT_FILE=\"$PWD/tls/cert.pem\" TLS_KEY_FILE=\"$PWD/tls/key.pem\"\n";
    }
    for line in text_of("connection").lines() {
        script += &format!("{line}\n");
    }
    script
}

/// The names of the variables that a program gets beside this cluster.
pub fn variables_of(cluster: &System) -> Vec<String> {
    static ASSIGNMENT: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r" ([A-Z][A-Z_]+)=").expect("a valid pattern"));
    let base: Table = cluster.definition_text().1.parse().unwrap_or_default();
    let script = connection_script(&base, cluster.application_role().unwrap_or(NAME));
    let exports = script.lines().filter(|line| line.starts_with("export "));
    let found = exports.flat_map(|line| ASSIGNMENT.captures_iter(line));
    found.map(|captures| captures[1].to_owned()).collect()
}

/// Whether the program can replace the shell. A shell that waits for it would die of a graceful stop before
/// it, and hide its exit status.
fn is_simple(command: &str) -> bool {
    let first_word = command.split_whitespace().next().unwrap_or_default();
    !command.contains([';', '&', '|', '\n', '(']) && first_word != "exec"
}

/// A template that renders as this text, although it may have Jinja's delimiters.
fn literal_template(text: &str) -> String {
    let mut template = String::new();
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        if character == '{' && characters.peek().is_some_and(|next| "{%#".contains(*next)) {
            template += "{{ \"{\" }}";
        } else {
            template.push(character);
        }
    }
    template
}

#[cfg(test)]
mod tests {
    use systems::Server;

    use super::*;

    fn program(command: &str) -> Program {
        Program::new(command, r"did '(\d+)'".to_owned(), None).unwrap()
    }

    #[test]
    fn every_built_in_system_can_host_a_program_whose_command_stays_text() {
        let command = "echo '{{ip}}' ${#HOME} \"{% x %}\" ''\x27\x27; true";
        for name in systems::names() {
            let cluster = systems::find(name).unwrap();
            let dir = tempfile::tempdir().unwrap();
            let text = program(command).definition(&cluster, name).unwrap();
            std::fs::write(dir.path().join("system.toml"), text).unwrap();
            let system = System::load(dir.path()).unwrap_or_else(|error| panic!("{name}: {error}"));
            let replicas = crate::definitions::events::replicas(&system, REPLICAS);
            assert_eq!(replicas.len(), REPLICAS, "{name}");
            let node_named = |name: String| Server {
                addr: [192, 0, 2, 1].into(),
                dir: name.as_str().into(),
                name,
            };
            let names =
                crate::definitions::events::server_names(system.default_nodes().unwrap_or(3));
            let servers = Vec::from_iter(names.into_iter().map(node_named));
            let services = system.services(
                &node_named(replicas[0].clone()),
                &servers,
                system.defaults(),
                "s",
            );
            let [service] = &services.unwrap()[..] else {
                panic!("{name} has other services beside the program");
            };
            assert!(
                service.script.contains(&shell::quote(command)),
                "{}",
                service.script
            );
        }
    }

    #[test]
    fn the_name_is_never_a_variable_or_an_argument() {
        let named = program("PASSWORD=secret /opt/bin/my_daemon --token secret");
        assert_eq!(
            [named.name(), named.system_name()],
            ["my_daemon", "my-daemon"]
        );
        assert!(
            !program("A=$(echo secret) /opt/bin/d")
                .name()
                .contains("secret")
        );
    }

    #[test]
    fn the_manual_lists_every_variable() {
        let manual = include_str!("../../docs/guides/applications.md");
        for name in systems::names() {
            for variable in variables_of(&systems::find(name).unwrap()) {
                assert!(
                    manual.contains(&format!("`{variable}`")),
                    "{name}: {variable}"
                );
            }
        }
    }
}
