//! Host key verification. libssh2 alone would ignore wildcards and markers such as `@revoked`.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, Engine};
use glob::Pattern;
use ssh2::{CheckResult, HashType, KnownHostFileKind, Session};

use super::config::{SshTarget, local_command};
use super::error::SshError;

/// The `known_hosts` entries for one host.
pub(super) struct KnownKeys<'a> {
    to: &'a SshTarget,
    /// The name under which the host is listed.
    name: String,
    entries: Vec<Entry>,
}

struct Entry {
    file: PathBuf,
    /// `@revoked`, `@cert-authority` or empty.
    marker: String,
    kind: String,
    /// The public key in base64.
    key: String,
    /// False if the entry omits the host's non-standard port, and so may belong to another server.
    is_exact: bool,
}

impl<'a> KnownKeys<'a> {
    pub(super) fn read(session: &Session, to: &'a SshTarget) -> KnownKeys<'a> {
        let alias = to.enabled_option("HostKeyAlias");
        let host = alias.unwrap_or(&to.host).to_lowercase();
        let name = if alias.is_some() || to.port == 22 {
            host.clone()
        } else {
            format!("[{host}]:{}", to.port)
        };
        let mut entries = Vec::new();
        let options = ["UserKnownHostsFile", "GlobalKnownHostsFile"];
        for file in options
            .into_iter()
            .flat_map(|option| to.option_path_list(option))
        {
            for line in String::from_utf8_lossy(&fs::read(&file).unwrap_or_default()).lines() {
                let mut words = line.split_whitespace().peekable();
                let marker = words.next_if(|word| word.starts_with('@'));
                let [hosts, kind, key, ..] = words.collect::<Vec<_>>()[..] else {
                    continue;
                };
                let is_exact = hosts_field_matches(session, hosts, &name);
                if !hosts.starts_with('#')
                    && (is_exact || hosts_field_matches(session, hosts, &host))
                {
                    entries.push(Entry {
                        file: file.clone(),
                        marker: marker.unwrap_or_default().to_owned(),
                        kind: kind.to_owned(),
                        key: key.to_owned(),
                        is_exact,
                    });
                }
            }
        }
        if entries
            .iter()
            .any(|entry| entry.is_exact && entry.marker.is_empty())
        {
            entries.retain(|entry| entry.is_exact || !entry.marker.is_empty());
        }
        KnownKeys { to, name, entries }
    }

    fn entries_with_marker(&self, marker: &'static str) -> impl Iterator<Item = &Entry> {
        self.entries
            .iter()
            .filter(move |entry| entry.marker == marker)
    }

    /// Whether a key for this host key algorithm is known.
    pub(super) fn has_key_for_algorithm(&self, algorithm: &str) -> bool {
        let is_rsa = algorithm.starts_with("rsa-sha2-");
        let kind = if is_rsa { "ssh-rsa" } else { algorithm };
        self.entries_with_marker("").any(|entry| entry.kind == kind)
    }

    pub(super) fn verify_host_key(&self, session: &Session) -> Result<(), SshError> {
        let (to, name) = (self.to, &self.name);
        let (blob, _) = session.host_key().ok_or_else(ssh2::Error::unknown)?;
        let kind = key_type(blob).ok_or_else(ssh2::Error::unknown)?;
        let key = BASE64_STANDARD.encode(blob);
        let hash = session.host_key_hash(HashType::Sha256).unwrap_or_default();
        let print = format!("SHA256:{}", BASE64_STANDARD_NO_PAD.encode(hash));
        let is_lax = matches!(
            to.raw_option("StrictHostKeyChecking"),
            Some("false" | "accept-new")
        );
        let why = if let Some(file) = self.find_revoking_file(kind, &key)? {
            format!(
                "the host key of {to} is revoked in {}: {print}\n  give the host a new key",
                file.display()
            )
        } else if self.entries_with_marker("").any(|entry| entry.key == key) {
            return Ok(());
        } else if let Some(old) = self.entries_with_marker("").find(|entry| entry.is_exact) {
            format!(
                "the host key of {to} has changed: {print}. This may be a man-in-the-middle attack, \
                 so schism refuses it regardless of StrictHostKeyChecking\n  if the host was rebuilt, \
                 remove the old key: `ssh-keygen -R '{name}' -f '{}'`, then log in once manually",
                old.file.display()
            )
        } else if self.entries_with_marker("@cert-authority").next().is_some() {
            format!(
                "{to} is known only through @cert-authority, and schism does not support host \
                 certificates\n  add its key ({print}) to known_hosts: `ssh {} cat \
                 '/etc/ssh/ssh_host_*_key.pub' | sed 's/^/{name} /' >>~/.ssh/known_hosts`",
                to.ssh_args()
            )
        } else if is_lax {
            return self.append_to_known_hosts(kind, &key);
        } else {
            let sources = [
                "KnownHostsCommand",
                "VerifyHostKeyDNS",
                "GSSAPIKeyExchange",
                "NoHostAuthenticationForLocalhost",
            ];
            format!(
                "unknown host key for {to}: {print}\n  compare it with the output of `ssh-keygen -lf` for \
                 /etc/ssh/ssh_host_*_key.pub on the host, then log in once manually: `ssh {}`{}",
                to.ssh_args(),
                to.describe_unsupported_options(&sources)
            )
        };
        Err(SshError::Login(why))
    }

    /// The file in which a host key is revoked, if any.
    fn find_revoking_file(&self, kind: &str, key: &str) -> Result<Option<PathBuf>, SshError> {
        if let Some(entry) = self
            .entries_with_marker("@revoked")
            .find(|entry| entry.key == key)
        {
            return Ok(Some(entry.file.clone()));
        }
        let Some(file) = self.to.option_key_paths("RevokedHostKeys")?.pop() else {
            return Ok(None);
        };
        let is_revoked = is_key_revoked(&file, kind, key).map_err(|error| {
            SshError::Config(format!("RevokedHostKeys {}: {error}", file.display()))
        })?;
        Ok(is_revoked.then_some(file))
    }

    /// Appends a new key to the user's file, as `ssh` does, so that a later change is detected.
    fn append_to_known_hosts(&self, kind: &str, key: &str) -> Result<(), SshError> {
        let files = self.to.option_path_list("UserKnownHostsFile");
        let Some(path) = files.first() else {
            return Ok(());
        };
        let line = format!("{} {kind} {key}\n", self.name);
        let append = || {
            let mut file = File::options().append(true).create(true).open(path)?;
            // Several nodes may log in at once.
            file.lock()?;
            let known = fs::read(path)?;
            let known = String::from_utf8_lossy(&known);
            if known.split_inclusive('\n').any(|other| other == line) {
                return Ok(());
            }
            if !known.is_empty() && !known.ends_with('\n') {
                file.write_all(b"\n")?;
            }
            file.write_all(line.as_bytes())
        };
        append().map_err(|error: io::Error| {
            let path = path.display();
            SshError::Config(format!(
                "cannot add a key to UserKnownHostsFile {path}: {error}"
            ))
        })
    }
}

/// Parses the key type at the start of an SSH public key blob.
fn key_type(blob: &[u8]) -> Option<&str> {
    let (len, rest) = blob.split_first_chunk()?;
    str::from_utf8(rest.get(..u32::from_be_bytes(*len) as usize)?).ok()
}

/// Whether a revocation list, in text or in OpenSSH's binary format, contains the key.
fn is_key_revoked(file: &Path, kind: &str, key: &str) -> io::Result<bool> {
    let list = fs::read(file)?;
    if !list.starts_with(b"SSHKRL") {
        let revokes = |line: &str| !line.starts_with('#') && line.contains(key);
        return Ok(String::from_utf8_lossy(&list).lines().any(revokes));
    }
    let mut public = tempfile::NamedTempFile::new()?;
    writeln!(public, "{kind} {key}")?;
    let query = local_command("ssh-keygen")
        .arg("-Qf")
        .arg(file)
        .arg(public.path())
        .output()?;
    Ok(!query.status.success())
}

/// Whether the host patterns of a `known_hosts` line match this name.
fn hosts_field_matches(session: &Session, hosts: &str, name: &str) -> bool {
    if hosts.starts_with('|') {
        // libssh2 compares a hashed name only together with a key, so both sides get the same one.
        let key = [0; 33];
        let line = format!("{hosts} ssh-rsa {}", BASE64_STANDARD.encode(key));
        return session.known_hosts().is_ok_and(|mut known| {
            known.read_str(&line, KnownHostFileKind::OpenSSH).is_ok()
                && matches!(known.check(name, &key), CheckResult::Match)
        });
    }
    let matches = |pattern: &str| {
        // Brackets enclose a host with a port; they are not a character class.
        let pattern = Pattern::new(&pattern.to_lowercase().replace('[', "[[]"));
        pattern.is_ok_and(|pattern| pattern.matches(name))
    };
    let mut negated = hosts.split(',').filter_map(|host| host.strip_prefix('!'));
    hosts.split(',').any(matches) && !negated.any(matches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_patterns_have_wildcards_negation_and_ports() {
        let session = Session::new().unwrap();
        assert!(hosts_field_matches(&session, "a,*.Lab", "db.lab"));
        assert!(!hosts_field_matches(&session, "*.lab,!db.*", "db.lab"));
        assert!(hosts_field_matches(&session, "[db?]:2222", "[db1]:2222"));
        assert!(!hosts_field_matches(&session, "[db]:2222", "d:2222"));
    }
}
