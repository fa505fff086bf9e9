//! A user's program, and the system that runs it beside its stores.

mod definition;
mod image;
mod stack;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, anyhow, ensure};
use records::results::digest_of;
use regex::Regex;
use systems::encryption;

pub use self::definition::write;
pub use self::image::observe;
pub use self::stack::Store;
use privacy::arguments::{Arguments, words_of_command};

/// The link in the system's directory that leads to the program's. A hidden entry is never copied to the results.
pub const DIRECTORY_LINK: &str = ".program";
/// The line that follows the output of the load, if that ends.
pub const LOAD_ENDED: &str = "schism: the load has ended";
pub const NAME: &str = "app";
/// The fewest copies that can take over from each other.
pub const COPIES: usize = 2;
/// The extensions of the files that an interpreter runs.
const SCRIPTS: &str = "cjs dll go jar java js lua mjs php pl py rb sh ts";

/// What the user says about a program.
pub struct Program {
    /// A shell command, which may have secrets.
    command: String,
    /// The command with its private parts encrypted.
    pub stored_command: String,
    pub works: Option<String>,
    pub leads: Option<String>,
    pub copies: usize,
    /// The shell command that runs once before the copies start.
    setup: Option<String>,
    /// The shell commands that feed it, and that check its stores after each run.
    load: Option<String>,
    check: Option<String>,
    /// The tables, keys and routes whose effects are not judged.
    pub harmless: Vec<String>,
    mocks: Vec<Mock>,
    /// The variables of its service in a Compose file.
    pub variables: BTreeMap<String, String>,
    /// The options for its setup and mocks, with their private parts encrypted.
    pub stored_options: Vec<String>,
}

/// An HTTP API that the program calls.
struct Mock {
    /// The variable in which the program expects its URL.
    variable: String,
    /// The shell command of the team's own mock.
    command: Option<String>,
}

/// A command as the user wrote it, and as results store it.
fn read_command(flag: &str, command: &str) -> anyhow::Result<(String, String)> {
    ensure!(
        !command.trim().is_empty(),
        "{flag}: expected a shell command"
    );
    let command = encryption::decrypt(command).context(flag.to_owned())?;
    let stored = Arguments::in_dir(Path::new(".")).encrypt_command(&command)?;
    Ok((command.into_owned(), stored))
}

impl Program {
    /// A program that runs in the current directory.
    ///
    /// # Errors
    /// The command is empty or cannot be decrypted, or a pattern is invalid.
    pub fn new(
        command: &str,
        works: Option<String>,
        leads: Option<String>,
    ) -> anyhow::Result<Program> {
        ensure!(
            !command.trim().is_empty(),
            "--app: expected the command that starts your program"
        );
        for (flag, pattern) in [("--works", works.as_ref()), ("--leads", leads.as_ref())] {
            let Some(pattern) = pattern else { continue };
            let regex = Regex::new(pattern).map_err(|error| {
                anyhow!("{flag}: {error}\nhint: write \\ before a character such as ( or [ to match it literally")
            })?;
            ensure!(
                !regex.is_match(""),
                "{flag}: this pattern matches every line; use words from the line that you mean"
            );
        }
        let (command, stored_command) = read_command("--app", command)?;
        Ok(Program {
            command,
            stored_command,
            works,
            leads,
            copies: COPIES,
            setup: None,
            load: None,
            check: None,
            harmless: Vec::new(),
            mocks: Vec::new(),
            variables: BTreeMap::new(),
            stored_options: Vec::new(),
        })
    }

    /// Sets its setup, its load and its check.
    ///
    /// # Errors
    /// A command is empty or cannot be decrypted.
    pub fn set_commands(&mut self, given: [Option<&str>; 3]) -> anyhow::Result<()> {
        let fields = [
            ("--setup", &mut self.setup),
            ("--load", &mut self.load),
            ("--check", &mut self.check),
        ];
        for ((flag, field), command) in fields.into_iter().zip(given) {
            let read = command.map(|command| read_command(flag, command));
            if let Some((command, stored)) = read.transpose()? {
                *field = Some(command);
                self.stored_options.push(format!("{flag}={stored}"));
            }
        }
        Ok(())
    }

    /// Adds a mock, given as `VARIABLE` or `VARIABLE=COMMAND`.
    ///
    /// # Errors
    /// The variable is invalid or has a mock already, or the command is empty.
    pub fn add_mock(&mut self, given: &str) -> anyhow::Result<()> {
        let (variable, command) = match given.split_once('=') {
            Some((variable, command)) => (variable, Some(command)),
            None => (given, None),
        };
        ensure!(
            variable.starts_with(|c: char| !c.is_ascii_digit())
                && variable
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || c == '_'),
            "--mock: expected the name of the variable that has the API's URL, as in `--mock PAYMENT_URL`, without `$`"
        );
        ensure!(
            self.mocks.iter().all(|mock| mock.variable != variable),
            "--mock: {variable} is given twice"
        );
        ensure!(
            command
                .is_none_or(|text| !text.starts_with("http://") && !text.starts_with("https://")),
            "--mock: a test reaches no other host. Write `--mock {variable}`, or `--mock {variable}=COMMAND` with the command that starts your own mock"
        );
        let read = command.map(|command| read_command("--mock", command));
        let (command, stored) = read.transpose()?.unzip();
        let stored = String::from_iter(stored.map(|stored| format!("={stored}")));
        self.stored_options
            .push(format!("--mock={variable}{stored}"));
        self.mocks.push(Mock {
            variable: variable.to_owned(),
            command,
        });
        Ok(())
    }

    pub fn has_mocks(&self) -> bool {
        !self.mocks.is_empty()
    }

    /// Whether it has `works`, but no group in that which names the unit of work.
    pub fn has_unnamed_units(&self) -> bool {
        let regex = self
            .works
            .as_deref()
            .and_then(|works| Regex::new(works).ok());
        regex.is_some_and(|regex| regex.captures_len() == 1)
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
        // What precedes `exec` only prepares the program, or feeds it.
        words.drain(..words.iter().rposition(|word| word == "exec").unwrap_or(0));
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
}

#[cfg(test)]
mod tests {
    use super::*;

    fn program(command: &str) -> Program {
        Program::new(command, None, None).unwrap()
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
}
