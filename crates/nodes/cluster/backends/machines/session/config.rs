//! The SSH options of a host, as `ssh -G` prints them. OpenSSH evaluates its own configuration, so
//! `Include`, `Match` and options that schism does not use behave as they do for `ssh`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::unistd::{User, gethostname, getuid};

use super::error::SshError;
use crate::spec::Machine;

/// The default SSH options, used if neither OpenSSH nor a configuration file exists.
const DEFAULTS: &str = "port 22
identityfile ~/.ssh/id_ed25519
identityfile ~/.ssh/id_ecdsa
identityfile ~/.ssh/id_rsa
userknownhostsfile ~/.ssh/known_hosts
globalknownhostsfile /etc/ssh/ssh_known_hosts
hostkeyalgorithms ssh-ed25519,ecdsa-sha2-nistp256,ecdsa-sha2-nistp384,ecdsa-sha2-nistp521,rsa-sha2-512,rsa-sha2-256";

/// An SSH server and the options for it.
#[derive(Debug)]
pub(super) struct SshTarget {
    /// The host alias, before `HostName` is applied.
    alias: String,
    pub host: String,
    pub port: u16,
    pub user: String,
    /// A private key that overrides `IdentityFile`.
    pub key: Option<PathBuf>,
    /// The output of `ssh -G`, one option per line. The first value of an option applies.
    options: String,
    account: Account,
}

#[derive(Debug)]
struct Account {
    name: String,
    /// The home directory in the password database, which OpenSSH uses.
    registered_home: PathBuf,
    /// `$HOME` if it has a `.ssh` directory, otherwise `registered_home`.
    home: PathBuf,
}

impl Account {
    fn current() -> Account {
        let user = User::from_uid(getuid()).ok().flatten();
        let from_env = || std::env::var("USER").unwrap_or_else(|_| "root".to_owned());
        let (name, registered_home) =
            user.map_or_else(|| (from_env(), None), |user| (user.name, Some(user.dir)));
        let home = std::env::home_dir().unwrap_or_default();
        let registered_home = registered_home.unwrap_or_else(|| home.clone());
        Account {
            name,
            home: if home.join(".ssh").is_dir() {
                home
            } else {
                registered_home.clone()
            },
            registered_home,
        }
    }

    /// Evaluates the configuration for a host. The given options override it.
    fn evaluate_ssh_config(&self, host: &str, overrides: &[String]) -> Result<String, SshError> {
        let file = self.home.join(".ssh/config");
        let mut ssh = local_command("ssh");
        if self.home != self.registered_home {
            let empty = Path::new("/dev/null");
            ssh.arg("-F").arg(if file.exists() { &file } else { empty });
        }
        ssh.args(overrides.iter().flat_map(|option| ["-o", option]));
        let why = match ssh.args(["-G", "-T", "--", host]).output() {
            Ok(output) if output.status.success() => {
                return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
            }
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) if error.kind() == ErrorKind::NotFound && !file.exists() => {
                return Ok(format!("{}\n{DEFAULTS}", overrides.join("\n")));
            }
            Err(error) => format!("{error}; install openssh-client"),
        };
        Err(SshError::Config(format!("`ssh -G {host}` failed: {why}")))
    }
}

impl std::fmt::Display for SshTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@{}:{}", self.user, self.host, self.port)
    }
}

impl SshTarget {
    pub(super) fn for_machine(machine: &Machine) -> Result<SshTarget, SshError> {
        let (user, host, port) = parse_destination(&machine.host);
        let (user, port) = (machine.user.as_deref().or(user), machine.port.or(port));
        let mut target = SshTarget::resolve((user, host, port), &machine.jump.join(","))?;
        target.key = machine.key.as_ref().map(|key| target.expand_home(key));
        Ok(target)
    }

    /// The last jump host on the way to this host, if any.
    pub(super) fn last_jump_host(&self) -> Result<Option<SshTarget>, SshError> {
        let Some(jumps) = self.enabled_option("ProxyJump") else {
            return Ok(None);
        };
        let jumps = self.expand_tokens("ProxyJump", jumps)?;
        let (before, last) = jumps.rsplit_once(',').unwrap_or(("", &jumps));
        SshTarget::resolve(parse_destination(last), before).map(Some)
    }

    fn resolve((user, host, port): Destination<'_>, jumps: &str) -> Result<SshTarget, SshError> {
        // `ProxyCommand` and `Match exec` pass these to a shell.
        let is_special = |c: char| c.is_whitespace() || "'\"`$;&|<>(){}*?".contains(c);
        let is_invalid =
            |name: &&str| name.is_empty() || name.starts_with('-') || name.contains(is_special);
        if let Some(name) = user.into_iter().chain([host]).find(is_invalid) {
            return Err(SshError::Config(format!(
                "`{name}` is not a host or user name; expected [user@]host[:port]"
            )));
        }
        let mut overrides = Vec::new();
        overrides.extend(user.map(|user| format!("user {user}")));
        overrides.extend(port.map(|port| format!("port {port}")));
        overrides.extend((!jumps.is_empty()).then(|| format!("proxyjump {jumps}")));
        let account = Account::current();
        let options = account.evaluate_ssh_config(host, &overrides)?;
        let first = |option| option_values(&options, option).next();
        Ok(SshTarget {
            alias: host.to_owned(),
            host: first("HostName").unwrap_or(host).to_owned(),
            port: first("Port")
                .and_then(|port| port.parse().ok())
                .unwrap_or(22),
            user: first("User").unwrap_or(&account.name).to_owned(),
            key: None,
            options,
            account,
        })
    }

    /// The value of an option, even if it is `no` or `none`.
    pub(super) fn raw_option(&self, option: &'static str) -> Option<&str> {
        option_values(&self.options, option).next()
    }

    /// The value of an option; `None` if it is unset, `none`, `no` or `false`.
    pub(super) fn enabled_option(&self, option: &'static str) -> Option<&str> {
        let is_on = |value: &&str| !["none", "no", "false"].contains(value);
        self.raw_option(option).filter(is_on)
    }

    /// The paths of a repeatable option such as `IdentityFile`, with tokens and variables expanded.
    pub(super) fn option_key_paths(&self, option: &'static str) -> Result<Vec<PathBuf>, SshError> {
        let files = option_values(&self.options, option).filter(|file| *file != "none");
        let path = |file| {
            let file = expand_variables(option, &self.expand_tokens(option, file)?)?;
            Ok(self.expand_home(Path::new(&file)))
        };
        files.map(path).collect()
    }

    /// The paths of an option such as `UserKnownHostsFile`, which lists them unquoted on one line.
    pub(super) fn option_path_list(&self, option: &'static str) -> Vec<PathBuf> {
        let list = self.enabled_option(option).unwrap_or_default();
        let list = list.replace(" /", "\n/").replace(" ~", "\n~");
        list.lines()
            .map(|file| self.expand_home(Path::new(file)))
            .collect()
    }

    pub(super) fn expand_home(&self, path: &Path) -> PathBuf {
        let (home, registered_home) = (&self.account.home, &self.account.registered_home);
        match (path.strip_prefix("~"), path.strip_prefix(registered_home)) {
            (Ok(rest), _) => home.join(rest),
            (_, Ok(rest)) if rest.starts_with(".ssh") => home.join(rest),
            _ => path.to_owned(),
        }
    }

    /// Replaces the `%` tokens in the value of an option.
    pub(super) fn expand_tokens(&self, option: &str, value: &str) -> Result<String, SshError> {
        let local = gethostname().unwrap_or_default();
        let local = local.to_string_lossy();
        let (mut expanded, mut rest) = (String::new(), value);
        while let Some((before, after)) = rest.split_once('%') {
            expanded += before;
            expanded += &match after.chars().next().unwrap_or(' ') {
                '%' => "%".to_owned(),
                'd' => self.account.home.display().to_string(),
                'h' => self.host.clone(),
                'i' => getuid().to_string(),
                'k' => self
                    .enabled_option("HostKeyAlias")
                    .unwrap_or(&self.alias)
                    .to_owned(),
                'L' => local.split('.').next().unwrap_or_default().to_owned(),
                'l' => local.to_string(),
                'n' => self.alias.clone(),
                'p' => self.port.to_string(),
                'r' => self.user.clone(),
                'u' => self.account.name.clone(),
                token => {
                    return Err(SshError::Config(format!(
                        "schism does not support the token %{token} in {option}; write out its value"
                    )));
                }
            };
            rest = &after[1..];
        }
        Ok(expanded + rest)
    }

    /// An error message line that lists which of these unsupported options are set, if any.
    pub(super) fn describe_unsupported_options(&self, options: &[&'static str]) -> String {
        // With a shared connection, `ssh` skips every step that can fail here.
        let options = options.iter().copied().chain(["ControlPath"]);
        let set: Vec<&str> = options
            .filter(|option| self.enabled_option(option).is_some())
            .collect();
        if set.is_empty() {
            String::new()
        } else {
            format!(
                "\n  set for this host, but not supported by schism: {}",
                set.join(", ")
            )
        }
    }

    pub(super) fn ssh_args(&self) -> String {
        format!("-p {} {}@{}", self.port, self.user, self.alias)
    }
}

fn option_values<'a>(options: &'a str, option: &'static str) -> impl Iterator<Item = &'a str> {
    let pairs = options.lines().filter_map(|line| line.split_once(' '));
    pairs.filter_map(move |(name, value)| name.eq_ignore_ascii_case(option).then_some(value))
}

/// Replaces each `${NAME}` with an environment variable.
fn expand_variables(option: &str, mut rest: &str) -> Result<String, SshError> {
    let mut expanded = String::new();
    while let Some((before, after)) = rest.split_once("${")
        && let Some((name, after)) = after.split_once('}')
    {
        let unset = |_| SshError::Config(format!("{option} uses ${name}, which is not set"));
        expanded += before;
        expanded += &std::env::var(name).map_err(unset)?;
        rest = after;
    }
    Ok(expanded + rest)
}

type Destination<'a> = (Option<&'a str>, &'a str, Option<u16>);

/// Parses `[user@]host[:port]`. An IPv6 address needs brackets to have a port.
fn parse_destination(name: &str) -> Destination<'_> {
    let name = name.strip_prefix("ssh://").unwrap_or(name);
    let (user, host) = match name.rsplit_once('@') {
        Some((user, host)) => (Some(user), host),
        None => (None, name),
    };
    let parts = host.split_once("]:").or_else(|| host.split_once(':'));
    let parts = parts.and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
    let (host, port) = parts.unwrap_or((host, None));
    (user, host.trim_matches(['[', ']']), port)
}

#[expect(
    clippy::disallowed_methods,
    reason = "OpenSSH's tools and the user's ProxyCommand run on the controller"
)]
pub(super) fn local_command(program: &str) -> Command {
    Command::new(program)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destinations_are_split() {
        for (name, parts) in [
            ("ida@gate:22", (Some("ida"), "gate", Some(22))),
            ("fe80::1", (None, "fe80::1", None)),
            ("ssh://[fe80::1]:2", (None, "fe80::1", Some(2))),
        ] {
            assert_eq!(parse_destination(name), parts);
        }
    }
}
