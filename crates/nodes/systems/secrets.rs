//! Passwords and keys that are passed to a run's processes and must not appear in its results.
//!
//! At the start of a run, a shell command in the system definition fetches each secret, which is
//! then set in the environment of services and clients. If a process prints it, it is replaced with
//! `*` in displayed text and in the run's directory before either is read.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, PoisonError};

use memchr::memmem;
use tokio::process::Command;

use client_protocol::masking::{MASKS, Mask};
pub use client_protocol::masking::{excerpt, mask_before_cut};

use crate::folder::DEFINITION_FILE;
use crate::withheld::{self, Withheld};

/// The minimum length of a secret. Masking a shorter one would also mask unrelated text.
pub const LEAST_BYTES: usize = 8;

/// An error in fetching a secret.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The command that prints the secret failed.
    #[error("the secret or variable `{name}`: `{line}` {why}")]
    Line {
        /// The secret's name.
        name: String,
        /// The shell command.
        line: String,
        /// How the command failed.
        why: String,
    },
    /// The named secret is shorter than [`LEAST_BYTES`].
    #[error(
        "the secret `{0}` has fewer than {LEAST_BYTES} characters, too few to redact \
         reliably: use a longer one for tests"
    )]
    Short(String),
    /// The definition has a value that cannot be decrypted.
    #[error("system.toml: {0}")]
    Encrypted(#[from] crate::encryption::OtherKey),
    /// The secret appears in the system's directory, which every run copies.
    #[error(
        "{file} contains the secret `{name}` and is copied for every run: move the \
         secret to a hidden file, which is not copied, or out of the directory"
    )]
    InFolder {
        /// The secret's name.
        name: String,
        /// The file.
        file: String,
    },
}

/// Whether a variable's value may appear in results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exposure {
    /// It is a secret.
    Masked,
    /// It may appear.
    Shown,
}

/// The secrets of a system. `Debug` prints only their names.
#[derive(Clone)]
pub struct Secrets {
    variables: Vec<(String, String)>,
    /// The variables of `[environment]`, which are passed on like secrets but not masked.
    unmasked: Vec<String>,
    mask: Option<Arc<Mask>>,
    /// Also matches fragments of the secrets, which may be ordinary words, and so count as withheld values.
    fragments: Option<Arc<Mask>>,
    withheld: Option<Arc<Withheld>>,
    /// The masks of the values that embedded systems withhold.
    embedded_masks: Vec<Arc<Mask>>,
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names = self.variables.iter().map(|(name, _)| name);
        f.debug_set().entries(names).finish()
    }
}

impl Secrets {
    /// No secrets.
    pub const fn none() -> Secrets {
        Secrets {
            variables: Vec::new(),
            unmasked: Vec::new(),
            mask: None,
            fragments: None,
            withheld: None,
            embedded_masks: Vec::new(),
        }
    }

    /// Runs the commands that print secrets and `unmasked` variables, in this directory.
    pub(crate) async fn fetch(
        lines: &BTreeMap<String, String>,
        unmasked: &BTreeMap<String, String>,
        dir: &Path,
    ) -> Result<Secrets, SecretError> {
        let mut variables = Vec::new();
        for (name, line) in lines.iter().chain(unmasked) {
            let secret = output_of(name, line, dir, Stdio::null()).await?;
            if secret.len() < LEAST_BYTES && lines.contains_key(name) {
                return Err(SecretError::Short(name.clone()));
            }
            variables.push((env_name(name), secret));
        }
        let secrets = Secrets {
            unmasked: unmasked.keys().map(|name| env_name(name)).collect(),
            ..Secrets::none()
        };
        Ok(secrets.with_variables(variables))
    }

    /// Runs the command of the key `withheld` of this definition. If that prints nothing, the
    /// placeholders stay.
    pub(crate) async fn fetch_withheld(
        &mut self,
        line: &str,
        definition: &str,
        dir: &Path,
    ) -> Result<(), SecretError> {
        const KEY: &str = "withheld";
        let json = output_of(KEY, line, dir, Stdio::inherit()).await?;
        if json.is_empty() {
            return Ok(());
        }
        let withheld = Withheld::parse(&json, definition).map_err(|why| SecretError::Line {
            name: KEY.to_owned(),
            line: line.to_owned(),
            why,
        })?;
        let mut masks = MASKS.lock().unwrap_or_else(PoisonError::into_inner);
        masks.extend(withheld.mask.as_ref().map(Arc::downgrade));
        self.withheld = Some(Arc::new(withheld));
        Ok(())
    }

    /// Adds the variables of an embedded system that these lack, and masks all that it does.
    pub(crate) fn with_those_of(mut self, other: &Secrets) -> Secrets {
        let withheld = other.withheld.iter().flat_map(|all| all.mask.clone());
        self.embedded_masks
            .extend(withheld.chain(other.mask.clone()));
        let mut variables = other.variables.clone();
        variables.retain(|(name, _)| self.variables.iter().all(|(own, _)| own != name));
        let names = variables.iter().map(|(name, _)| name.clone());
        self.unmasked
            .extend(names.filter(|name| other.unmasked.contains(name)));
        self.with_variables(variables)
    }

    pub(crate) fn has_withheld_values(&self) -> bool {
        self.withheld.is_some()
    }

    /// Replaces the placeholders of withheld values.
    pub(crate) fn fill<'a>(&self, template: &'a str) -> Cow<'a, str> {
        match &self.withheld {
            Some(withheld) => withheld.fill(template),
            None => Cow::Borrowed(template),
        }
    }

    pub(crate) fn with_variables(
        mut self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Secrets {
        let mut variables = variables.into_iter().peekable();
        if variables.peek().is_none() {
            return self;
        }
        for variable in variables {
            self.variables.retain(|(name, _)| *name != variable.0);
            self.variables.push(variable);
        }
        let secrets = self.masked_variables().map(|(_, secret)| secret.as_str());
        let secrets = Vec::from_iter(secrets);
        let whole = Mask::new(secrets.iter().copied());
        self.fragments = Mask::of_words(secrets.into_iter()).map(Arc::new);
        self.mask = whole.map(Arc::new);
        let mut masks = MASKS.lock().unwrap_or_else(PoisonError::into_inner);
        masks.retain(|mask| mask.strong_count() > 0);
        masks.extend(self.mask.as_ref().map(Arc::downgrade));
        self
    }

    /// The environment variables to pass to services and clients.
    pub fn env(&self) -> &[(String, String)] {
        &self.variables
    }

    pub(crate) fn masked_variables(&self) -> impl Iterator<Item = &(String, String)> {
        self.variables
            .iter()
            .filter(|(name, _)| !self.unmasked.contains(name))
    }

    /// Whether there is nothing to mask, neither of this system nor of this process.
    pub fn is_empty(&self) -> bool {
        self.masked_variables().next().is_none() && self.masks_of_withheld_values().is_empty()
    }

    fn masks_of_withheld_values(&self) -> Vec<Arc<Mask>> {
        let own = self
            .withheld
            .iter()
            .flat_map(|withheld| withheld.mask.clone());
        let own = own.chain(self.fragments.clone());
        let own = own.chain(self.embedded_masks.iter().cloned());
        own.chain(withheld::masks_of_process()).collect()
    }

    /// Replaces every secret and withheld value in a text with asterisks.
    pub fn hide(&self, text: String) -> String {
        let masks = self
            .mask
            .iter()
            .cloned()
            .chain(self.masks_of_withheld_values());
        match Mask::union(masks) {
            Some(mask) => mask.mask_text(&text),
            None => text,
        }
    }

    /// Masks the secrets and withheld values in one file.
    ///
    /// # Errors
    /// If the file may still contain secrets.
    pub fn hide_in_file(&self, path: &Path) -> io::Result<()> {
        self.hide_secrets_in_file(path)?;
        let mask = Mask::union(self.masks_of_withheld_values().into_iter());
        mask.map_or(Ok(()), |mask| withheld::hide_in_file(&mask, path))
    }

    fn hide_secrets_in_file(&self, path: &Path) -> io::Result<()> {
        self.mask
            .as_ref()
            .map_or(Ok(()), |mask| mask.mask_file(path))
    }

    /// Masks the secrets in all files under a directory, without following symbolic links.
    ///
    /// # Errors
    /// The path of a file that may still contain secrets, and the cause.
    pub fn hide_in(&self, dir: &Path) -> Result<(), (String, io::Error)> {
        if self.is_empty() {
            return Ok(());
        }
        let mut dirs = vec![(dir.to_owned(), false)];
        while let Some((dir, is_below_system)) = dirs.pop() {
            let is_in_system = is_below_system || dir.join(DEFINITION_FILE).exists();
            let at = |path: &Path| {
                let path = path.display().to_string();
                move |error| (path, error)
            };
            for entry in fs::read_dir(&dir).map_err(at(&dir))? {
                let entry = entry.map_err(at(&dir))?;
                let (path, kind) = (entry.path(), entry.file_type().map_err(at(&dir))?);
                if kind.is_dir() {
                    dirs.push((path, is_in_system));
                } else if kind.is_file() && (is_in_system || path.ends_with("plan.toml")) {
                    // These have only placeholders, and a replay needs their ordinary words.
                    self.hide_secrets_in_file(&path).map_err(at(&path))?;
                } else if kind.is_file() {
                    self.hide_in_file(&path).map_err(at(&path))?;
                }
            }
        }
        Ok(())
    }

    /// Fails if a file's content contains a secret.
    pub(crate) fn check_no_secret_in_file(
        &self,
        file: &str,
        content: &[u8],
    ) -> Result<(), SecretError> {
        let held =
            |(_, secret): &&(String, String)| memmem::find(content, secret.as_bytes()).is_some();
        match self.masked_variables().find(held) {
            Some((name, _)) => Err(SecretError::InFolder {
                name: name.clone(),
                file: file.to_owned(),
            }),
            None => Ok(()),
        }
    }
}

/// What the command of a secret prints, without the last line feed.
async fn output_of(
    name: &str,
    line: &str,
    dir: &Path,
    stderr: Stdio,
) -> Result<String, SecretError> {
    let failed = |why: String| SecretError::Line {
        name: name.to_owned(),
        line: line.to_owned(),
        why,
    };
    #[expect(
        clippy::disallowed_methods,
        reason = "runs on the controller's host, outside any node"
    )]
    let child = Command::new("/bin/sh")
        .args(["-c", line])
        .env("SCHISM", std::env::current_exe().unwrap_or_default())
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(stderr)
        .kill_on_drop(true)
        .spawn();
    // `Command::output` would capture the standard error too.
    let output = match child {
        Ok(child) => child.wait_with_output().await,
        Err(error) => Err(error),
    };
    let output = output.map_err(|error| failed(format!("cannot be run: {error}")))?;
    if !output.status.success() {
        return Err(failed(format!("failed ({})", output.status)));
    }
    let secret =
        String::from_utf8(output.stdout).map_err(|_| failed("printed invalid UTF-8".to_owned()))?;
    Ok(secret.trim_end_matches(['\r', '\n']).to_owned())
}

/// Whether the name maps to an environment variable that every process already gets, such as
/// `PATH`.
pub(crate) fn is_reserved_env_name(name: &str) -> bool {
    ["PATH", "HOME", "LANG", "TZ"].contains(&env_name(name).as_str())
}

/// The environment variable of a secret: `API_KEY` for `api-key`.
pub(crate) fn env_name(name: &str) -> String {
    name.to_ascii_uppercase().replace('-', "_")
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD_NO_PAD;

    use super::*;
    use client_protocol::masking::READ_BYTES;

    async fn fetch_secrets(lines: &[(&str, &str)]) -> Result<Secrets, SecretError> {
        let lines = lines
            .iter()
            .map(|&(name, line)| (name.to_owned(), line.to_owned()));
        Secrets::fetch(&lines.collect(), &BTreeMap::new(), Path::new("/")).await
    }

    #[tokio::test]
    async fn a_fetched_secret_is_masked_in_text_and_files() {
        let secrets = fetch_secrets(&[("api-key", "echo 'a \"long\" secret'")])
            .await
            .unwrap();
        let variable = ("API_KEY".to_owned(), "a \"long\" secret".to_owned());
        assert_eq!(secrets.env(), [variable]);
        assert_eq!(format!("{secrets:?}"), "{\"API_KEY\"}");
        let text = r#"ü: a "long" secret, {"error":"a \"long\" secret"}"#.to_owned();
        let hidden = secrets.hide(text);
        assert_eq!(
            hidden,
            r#"ü: ***************, {"error":"*****************"}"#
        );
        let long = fetch_secrets(&[("key", "echo 0123456789abcdef")]).await;
        let shortened = long.unwrap().hide("0123456789a...".to_owned());
        assert_eq!(shortened, "***********...");

        let dir = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let plain = secrets.env()[0].1.clone().into_bytes();
        // The secret spans two reads and also ends the file, which is in a subdirectory.
        let mut long = vec![b'.'; READ_BYTES - 5];
        long.extend(&plain);
        long.extend(vec![b'.'; READ_BYTES]);
        long.extend(&plain);
        fs::create_dir(dir.path().join("n1")).unwrap();
        fs::write(dir.path().join("n1/db.log"), &long).unwrap();
        fs::write(other.path().join("kept"), &plain).unwrap();
        std::os::unix::fs::symlink(other.path(), dir.path().join("link")).unwrap();
        secrets.hide_in(dir.path()).unwrap();
        let left = fs::read(dir.path().join("n1/db.log")).unwrap();
        assert_eq!(left.len(), long.len());
        assert_eq!(memmem::find(&left, &plain), None);
        assert_eq!(
            left.iter().filter(|&&byte| byte == b'*').count(),
            2 * plain.len()
        );
        assert_eq!(fs::read(other.path().join("kept")).unwrap(), plain);
    }

    #[tokio::test]
    async fn an_excerpt_has_no_part_of_a_secret() {
        let _secrets = fetch_secrets(&[("key", "echo Marmal\u{e4}de42")]).await;
        let line = "\u{fc}: Marmal\u{e4}de42, and more";
        for chars in 0..line.chars().count() {
            let shown = excerpt(line, chars);
            assert!(!shown.contains(['M', '4', '\u{fffd}']), "{shown}");
        }
        assert_eq!(excerpt(line, 6), "\u{fc}: ***");
    }

    #[tokio::test]
    async fn secrets_are_masked_in_basic_auth_and_urls() {
        let secrets = fetch_secrets(&[("key", "echo 'p\u{e4}ss w/rd'")])
            .await
            .unwrap();
        for user in ["a", "ab", "abc"] {
            let text = STANDARD_NO_PAD.encode(format!("{user}:p\u{e4}ss w/rd"));
            let hidden = secrets.hide(format!("Basic {text}"));
            assert!(hidden.matches('*').count() > 9, "{hidden}");
        }
        let hidden = secrets.hide("?key=p%C3%A4ss%20w%2Frd&x".to_owned());
        assert_eq!(hidden, format!("?key={}&x", "*".repeat(18)));
    }

    #[tokio::test]
    async fn failed_or_unusable_secret_commands_are_errors() {
        for (line, expected) in [
            ("exit 3", "`exit 3` failed (exit status: 3)"),
            ("echo test", "fewer than 8 characters"),
            ("printf '\\377'", "invalid UTF-8"),
        ] {
            let error = fetch_secrets(&[("key", line)])
                .await
                .unwrap_err()
                .to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
