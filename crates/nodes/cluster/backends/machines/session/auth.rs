//! Public key authentication with key files, user certificates and `ssh-agent`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use ssh2::Session;

use super::config::SshTarget;
use super::error::SshError;

pub(super) fn authenticate(session: &Session, to: &SshTarget) -> Result<(), SshError> {
    // This tries the method `none`, which some servers accept.
    let methods = session
        .auth_methods(&to.user)
        .unwrap_or_default()
        .to_owned();
    if session.authenticated() {
        return Ok(());
    }
    let keys = match &to.key {
        Some(key) => vec![key.clone()],
        None => to.option_key_paths("IdentityFile")?,
    };
    let certificates = to.option_key_paths("CertificateFile")?;
    let mut failures = Vec::new();
    for key in keys.iter().filter(|key| key.exists() || keys.len() == 1) {
        let own = with_suffix(key, "-cert.pub");
        let offered = certificates
            .iter()
            .chain([&own])
            .filter(|file| file.exists());
        for certificate in offered.map(|file| Some(file.as_path())).chain([None]) {
            let Err(error) = session.userauth_pubkey_file(&to.user, certificate, key, None) else {
                return Ok(());
            };
            let why = File::open(key)
                .map_or_else(|error| error.to_string(), |_| error.message().to_owned());
            failures.push(match certificate {
                Some(file) => format!(
                    "{} with CertificateFile {}: {why}",
                    key.display(),
                    file.display()
                ),
                None => format!("{}: {why}", key.display()),
            });
        }
    }
    if let Err(error) = try_ssh_agent(session, to, &[keys, certificates].concat(), &mut failures) {
        failures.push(format!("ssh-agent: {}", error.message()));
    }
    if session.authenticated() {
        return Ok(());
    }
    if methods.contains("password") || methods.contains("keyboard-interactive") {
        failures.push(
            "schism does not support PasswordAuthentication or KbdInteractiveAuthentication"
                .to_owned(),
        );
    }
    Err(SshError::Login(format!(
        "public key authentication failed for {to}\n  {}{}\n  install a key with `ssh-copy-id -i KEY.pub`; if it \
         has a passphrase or is on a security key, load it with `ssh-add KEY`",
        failures.join("\n  "),
        to.describe_unsupported_options(&[
            "PKCS11Provider",
            "GSSAPIAuthentication",
            "HostbasedAuthentication"
        ])
    )))
}

/// Offers the agent's keys. Configured ones go first, because servers limit the attempts.
fn try_ssh_agent(
    session: &Session,
    to: &SshTarget,
    configured: &[PathBuf],
    failures: &mut Vec<String>,
) -> Result<(), ssh2::Error> {
    let mut agent = session.agent()?;
    match to.raw_option("IdentityAgent") {
        None | Some("SSH_AUTH_SOCK") => {}
        Some("none") => {
            failures.push("ssh-agent: disabled by IdentityAgent".to_owned());
            return Ok(());
        }
        Some(socket) => agent.set_identity_path(&match socket.strip_prefix('$') {
            Some(variable) => std::env::var_os(variable).unwrap_or_default().into(),
            None => to.expand_home(Path::new(socket)),
        })?,
    }
    agent.connect()?;
    agent.list_identities()?;
    let files = configured.iter();
    let files =
        files.flat_map(|key| ["", ".pub", "-cert.pub"].map(|suffix| with_suffix(key, suffix)));
    let configured: Vec<Vec<u8>> = files.filter_map(|file| public_key(&file)).collect();
    let is_other = |key: &ssh2::PublicKey| configured.iter().all(|blob| blob != key.blob());
    let mut keys = agent.identities()?;
    keys.sort_by_key(is_other);
    for key in keys {
        let why = if is_other(&key) && to.enabled_option("IdentitiesOnly").is_some() {
            "excluded by IdentitiesOnly, since no IdentityFile has a matching .pub file".to_owned()
        } else if let Err(error) = agent.userauth(&to.user, &key) {
            error.message().to_owned()
        } else {
            break;
        };
        failures.push(format!("{} (ssh-agent): {why}", key.comment()));
    }
    Ok(())
}

fn public_key(file: &Path) -> Option<Vec<u8>> {
    let text = fs::read_to_string(file).ok()?;
    BASE64_STANDARD.decode(text.split_whitespace().nth(1)?).ok()
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}
