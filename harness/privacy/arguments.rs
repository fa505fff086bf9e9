//! Encrypts the private parts of commands and parameters, which results store so that a run can be repeated.
//!
//! The names of programs, files, options and variables stay. So do the words of the files that results
//! include anyway, such as the name of a seeded bug in a system's source.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::anyhow;
use memchr::memmem;
use params::Params;
use params::encrypted::{MASK, PREFIX};
use regex::Regex;
use systems::System;
use systems::encryption::{self, OtherKey};
use systems::software::{PATCH, VERSION};
use systems::withheld::mask_everywhere;

use super::vocabulary::{PRIVATE_BYTES_MIN, Vocabulary, is_number, words_of};

/// The shell's own words, and the usual subcommands and options of programs that run a service or its tests.
const COMMAND_WORDS: &str = "case done elif else esac eval exec export source then trap unset until wait while \
    beat build check clean install nextest pytest serve server start test tests unittest verify worker \
    -classpath -race -timeout";

/// A word of a shell command with its quotes. A variable in parentheses is a word of its own.
static SHELL_WORD: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(?s)(?:[^\s;&|()<>`'"\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+"#)
        .expect("a valid pattern")
});
/// The start of a word that sets a variable or an option.
static ASSIGNMENT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"^(-{0,2}[A-Za-z_][\w.-]*)=").expect("a valid pattern"));
static REFERENCE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$(\{\w+\}|[A-Z_][A-Z0-9_]*\b)").expect("a valid pattern"));

/// What decides whether the parts of a command or a parameter are harmless.
pub struct Arguments<'a> {
    vocabulary: Vocabulary,
    /// The directory to which the names of files are relative.
    dir: PathBuf,
    /// The content of the files that results include anyway.
    public_files: Vec<&'a [u8]>,
}

/// A private part of a command.
struct Private {
    /// Its place in the command, with any quotes.
    span: Range<usize>,
    masked: Vec<String>,
}

fn unquoted(word: &str) -> String {
    // Without the prefix, a word that begins with `#` would be a comment.
    let words = shell_words::split(&format!("-{word}"));
    words.map_or_else(|_| word.to_owned(), |words| words.concat()[1..].to_owned())
}

/// The words of a shell command without its operators, each as the program gets it.
pub fn words_of_command(command: &str) -> Vec<String> {
    let words = SHELL_WORD.find_iter(command);
    words.map(|word| unquoted(word.as_str())).collect()
}

/// Whether a word is only the name of an option. A longer one with one dash may have a value, as `-psecret` does.
pub fn is_option(word: &str) -> bool {
    static OPTION: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^(--[a-z][A-Za-z0-9_.-]*|-[A-Za-z]{1,3})$").expect("a valid pattern")
    });
    OPTION.is_match(word)
}

impl<'a> Arguments<'a> {
    /// For a command that runs in `dir`.
    pub fn in_dir(dir: &Path) -> Arguments<'a> {
        static VOCABULARY: LazyLock<Vocabulary> =
            LazyLock::new(|| Vocabulary::new(&[], COMMAND_WORDS));
        Arguments {
            vocabulary: VOCABULARY.clone(),
            dir: dir.to_owned(),
            public_files: Vec::new(),
        }
    }

    /// For the parameters of a system.
    pub fn of_system(system: &'a System) -> Arguments<'a> {
        Arguments {
            vocabulary: Vocabulary::new(&[system.name()], COMMAND_WORDS),
            dir: ".".into(),
            public_files: system
                .folder()
                .files()
                .map(|(_, content)| content)
                .collect(),
        }
    }

    /// Adds the content of files that results include anyway.
    pub fn with_public(mut self, files: impl IntoIterator<Item = &'a [u8]>) -> Arguments<'a> {
        self.public_files.extend(files);
        self
    }

    fn is_file_name(&self, text: &str) -> bool {
        let in_home = text.strip_prefix("~/").zip(std::env::home_dir());
        let path = in_home.map_or_else(|| self.dir.join(text), |(rest, home)| home.join(rest));
        path.exists()
    }

    fn is_in_public_file(&self, word: &str) -> bool {
        let is_in_word = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
        self.public_files.iter().any(|content| {
            memmem::find_iter(content, word).any(|at| {
                !is_in_word(content[..at].last()) && !is_in_word(content.get(at + word.len()))
            })
        })
    }

    /// `key` is the option or variable whose value this may be.
    fn is_harmless(&self, key: &str, value: &str) -> bool {
        let value = REFERENCE.replace_all(value, "");
        let is_variable = key.starts_with(|c: char| c.is_ascii_uppercase());
        let is_public = |word: &str| {
            word.chars().all(|c| c == '.')
                || self.is_in_public_file(word)
                || self.is_file_name(word)
                || !is_variable && (self.vocabulary.is_known(word) || which::which(word).is_ok())
        };
        value.trim_start_matches(['.', '/']).len() < PRIVATE_BYTES_MIN
            || self.is_file_name(&value)
            || self.vocabulary.is_harmless(key, &value)
            || words_of(&value).all(is_public)
    }

    fn texts_to_mask(&self, value: &str) -> Vec<String> {
        let mut texts = Vec::new();
        // The program gets other text in place of each variable.
        for part in REFERENCE.split(value).chain([value]) {
            texts.extend(self.vocabulary.texts_to_mask(part));
        }
        // It may be a command itself, as after `sh -c`.
        if SHELL_WORD.find_iter(value).count() > 1 {
            texts.extend(
                self.private_parts(value)
                    .into_iter()
                    .flat_map(|part| part.masked),
            );
        }
        texts.retain(|text| !self.is_harmless("", text));
        texts.sort();
        texts.dedup();
        texts
    }

    fn private_parts(&self, command: &str) -> Vec<Private> {
        let mut parts = Vec::new();
        let mut last_option = "";
        for word in SHELL_WORD.find_iter(command) {
            if is_option(word.as_str()) {
                last_option = word.as_str();
                continue;
            }
            let option = std::mem::take(&mut last_option);
            let (key, start) = match ASSIGNMENT.captures(word.as_str()) {
                // The padding of Base64 is no assignment.
                Some(found)
                    if !word.as_str().ends_with('=') || command[word.end()..].starts_with('`') =>
                {
                    let (whole, [key]) = found.extract();
                    (key, word.start() + whole.len())
                }
                _ => (option, word.start()),
            };
            let span = start..word.end();
            let value = unquoted(&command[span.clone()]);
            if !self.is_harmless(key, &value) {
                let masked = self.texts_to_mask(&value);
                parts.push(Private { span, masked });
            }
        }
        parts
    }

    /// The private parts of a shell command. Its program need not be installed here. After an assignment
    /// it must then be a path, because a stray space makes a value look like a program.
    fn private_parts_of_command(&self, command: &str) -> Vec<Private> {
        let mut parts = self.private_parts(command);
        let words = SHELL_WORD.find_iter(command);
        let words = words.filter(|word| !["env", "exec"].contains(&word.as_str()));
        let first = words
            .enumerate()
            .find(|(_, word)| !ASSIGNMENT.is_match(word.as_str()));
        let is_path = |word: &str| word.trim_start_matches(['.', '~']).starts_with('/');
        let program = first.filter(|(index, word)| *index == 0 || is_path(word.as_str()));
        let program = program.map(|(_, word)| word);
        if let Some(program) = program.filter(|word| !word.as_str().contains(['=', '\'', '"'])) {
            parts.retain(|part| part.span != program.range());
        }
        parts
    }

    /// Whether a result may have the whole command.
    pub fn is_harmless_command(&self, command: &str) -> bool {
        self.private_parts_of_command(command).is_empty()
    }

    /// Masks the private parts of a command that is not stored, in case its program prints them.
    pub fn mask_command(&self, command: &str) {
        for part in self.private_parts_of_command(command) {
            mask_everywhere(&part.masked);
        }
    }

    /// The command with its private parts encrypted. `spell` escapes a part for the place in which it
    /// will be decrypted.
    ///
    /// # Errors
    /// A part is already encrypted, and with another key.
    pub fn encrypt_command_with(
        &self,
        command: &str,
        spell: impl Fn(&str) -> String,
    ) -> Result<String, OtherKey> {
        let mut command = encryption::decrypt(command)?.into_owned();
        for Private { span, masked } in self.private_parts_of_command(&command).into_iter().rev() {
            let encrypted = encryption::encrypt(&spell(&command[span.clone()]), &masked);
            command.replace_range(span, &encrypted);
        }
        Ok(command)
    }

    /// Like [`Arguments::encrypt_command_with`], for a command that is decrypted as it stands.
    pub fn encrypt_command(&self, command: &str) -> Result<String, OtherKey> {
        self.encrypt_command_with(command, str::to_owned)
    }

    /// An argument of schism itself, with a mask for each private part.
    pub fn show(&self, argument: &str) -> String {
        let mut shown = argument.to_owned();
        for part in self.private_parts(argument).into_iter().rev() {
            shown.replace_range(part.span, MASK);
        }
        shown
    }
}

/// Whether a result may have this text of a system's parameter.
pub fn is_harmless_parameter(system: &System, name: &str, value: &str) -> bool {
    let mut defaults = system.defaults().iter();
    let default = defaults.find_map(|(other, default)| default.as_str().filter(|_| other == name));
    // These come first because they are cheap, and a suite may have thousands of cells.
    if default == Some(value)
        || [VERSION, PATCH].contains(&name)
        || is_number(value) && (system.is_built_in() || default.is_some_and(is_number))
    {
        return true;
    }
    let arguments = Arguments::of_system(system);
    // A password may have the shell's operators, between which it would consist of short words.
    let has_only_words = SHELL_WORD.replace_all(value, "").trim().is_empty();
    arguments.is_harmless("", value)
        || has_only_words && value.starts_with('-') && arguments.private_parts(value).is_empty()
}

/// What results store for the text of a system's parameter.
fn encrypt_parameter(system: &System, name: &str, value: &str) -> Result<String, OtherKey> {
    if value.contains(PREFIX) && encryption::decrypt(value)? != value
        || is_harmless_parameter(system, name, value)
        || system.is_parameter_of_accounts(name)
    {
        return Ok(value.to_owned());
    }
    let masked = Arguments::of_system(system).texts_to_mask(value);
    Ok(encryption::encrypt(value, &masked))
}

/// A system's parameters with each private value encrypted. Only its templates decrypt them.
///
/// # Errors
/// A value is already encrypted, and with another key.
pub fn encrypt_parameters(system: &System, params: &Params) -> anyhow::Result<Params> {
    let mut changed = Vec::new();
    for (name, value) in params.iter() {
        let Some(text) = value.as_str() else { continue };
        let stored = encrypt_parameter(system, name, text)
            .map_err(|why| anyhow!("parameter `{name}`: {why}"))?;
        if stored != text {
            changed.push((name.to_owned(), stored.into()));
        }
    }
    Ok(params.merged(&Params::from_iter(changed)))
}

/// The values of an option such as `--system-param`, each as `NAME=VALUE`, with the private ones encrypted.
pub fn encrypt_settings(system: &System, settings: &[String]) -> Vec<String> {
    let encrypt = |setting: &String| {
        let (name, value) = setting.split_once('=')?;
        // A value is TOML or a plain string. Only strings can be private.
        let text = match value.parse() {
            Ok(toml::Value::String(text)) => text,
            Ok(toml::Value::Integer(_) | toml::Value::Float(_) | toml::Value::Boolean(_)) => {
                return None;
            }
            _ => value.to_owned(),
        };
        let stored = encrypt_parameter(system, name, &text).ok()?;
        (stored != text).then(|| format!("{name}={stored}"))
    };
    let stored = settings
        .iter()
        .map(|setting| encrypt(setting).unwrap_or_else(|| setting.clone()));
    stored.collect()
}

#[cfg(test)]
mod tests {
    use params::encrypted::masked;

    use super::*;

    fn directory() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("checks")).unwrap();
        std::fs::write(dir.path().join("billing.py"), "").unwrap();
        dir
    }

    #[test]
    fn a_command_shows_its_programs_files_and_keys_and_decrypts_to_itself() {
        let dir = directory();
        let arguments = Arguments::in_dir(dir.path());
        for (command, shown) in [
            (
                "TOKEN=tok-83c2d5 sh billing.py --show-settings",
                "TOKEN=* sh billing.py --show-settings",
            ),
            (
                "./absent --pin 4829 --key=s3cr3t -ps3cr3t -n 4",
                "./absent --pin * --key=* * -n 4",
            ),
            (
                r#"env A='it'\''s so' B="a;b&c d" MODE=debug sh"#,
                "env A=* B=* MODE=* sh",
            ),
            (
                "STORE=$ETCD_ENDPOINTS LEASE=5 sh checks/ ./...",
                "STORE=$ETCD_ENDPOINTS LEASE=5 sh checks/ ./...",
            ),
            ("URL=redis://me:s3cr3t@$REDIS_HOST/0 sh", "URL=* sh"),
            (
                "A=${A:-s3cr3t} sh billing.py # not s3cr3t",
                "A=* sh billing.py # not *",
            ),
            ("A=$(echo s3cr3t) sh czNjcjN0cw==", "A=$(echo *) sh *"),
            (
                "while true; do sh billing.py; done >$SCHISM_COPY.log",
                "while true; do sh billing.py; done >$SCHISM_COPY.log",
            ),
            ("A=`echo s3cr3t` sh", "A=`echo *` sh"),
            ("TOKEN= s3cr3t sh", "* * sh"),
            ("TOKEN=\"s3cr3t sh", "*\"* sh"),
            ("TOKEN=ab&s3cr3t sh", "TOKEN=ab&* sh"),
            ("sh -c 'A=s3cr3t ./x' 'unclosed s3cr3t", "sh -c * '* *"),
        ] {
            let encrypted = arguments.encrypt_command(command).unwrap();
            assert_eq!(masked(&encrypted).replace(MASK, "*"), shown);
            assert_eq!(encryption::decrypt(&encrypted).unwrap(), command);
            assert_eq!(arguments.encrypt_command(&encrypted).unwrap(), encrypted);
        }
    }

    #[test]
    fn the_values_inside_a_nested_command_are_masked_but_not_its_files() {
        let dir = directory();
        let masked = Arguments::in_dir(dir.path()).texts_to_mask("PIN=4829 sh billing.py");
        assert_eq!(masked, ["4829", "PIN=4829 sh billing.py"]);
    }

    #[test]
    fn a_parameter_is_harmless_if_its_system_explains_it() {
        let dir = directory();
        let definition = "client = 'c'\nstart = 'db {{bug}} {{pin}} {{wait}} # or lost-write'\n\
            [params]\nbug = ''\npin = ''\nwait = '1s'";
        std::fs::write(dir.path().join("system.toml"), definition).unwrap();
        let own = System::load(dir.path()).unwrap();
        let etcd = systems::find("etcd").unwrap();
        for (system, name, value, is_harmless) in [
            (&own, "bug", "lost-write", true),
            (&own, "bug", "lost-writes", false),
            (&own, "bug", "/etc/passwd", true),
            (&own, "wait", "1500ms", true),
            (&own, "pin", "48291738", false),
            (&own, "pin", "ab;cd&ef", false),
            (&own, "pin", "s3cr3t=1", false),
            (
                &etcd,
                "flags",
                "--snapshot-count 10000 --unsafe-no-fsync",
                true,
            ),
            (&etcd, "flags", "--hsm-pin=48291738", false),
        ] {
            let stored = encrypt_parameter(system, name, value).unwrap();
            assert_eq!(stored == value, is_harmless, "{value}");
            assert_eq!(encryption::decrypt(&stored).unwrap(), value);
        }
    }
}
