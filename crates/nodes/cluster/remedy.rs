//! Remedies for missing host capabilities. Commands are complete, so that they can be pasted, and
//! are chosen for the environment that schism runs in.

use std::fmt;
use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// Instructions for enabling a missing capability.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remedy {
    /// The instruction, or the context for the command, such as `as root`.
    pub how: String,
    /// The command to run, if one is enough.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

impl Remedy {
    /// A remedy that consists of a command and its context.
    pub fn command(how: impl Into<String>, command: impl Into<String>) -> Remedy {
        Remedy {
            how: how.into(),
            command: Some(command.into()),
        }
    }
}

/// A remedy without a command.
impl From<&str> for Remedy {
    fn from(how: &str) -> Remedy {
        Remedy {
            how: how.to_owned(),
            command: None,
        }
    }
}

/// Formats the remedy on one line.
impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.command {
            Some(command) => write!(f, "{}: `{command}`", self.how),
            None => f.write_str(&self.how),
        }
    }
}

const AS_ROOT: &str = "as root";

pub(crate) fn root_command_remedy(command: &str) -> Remedy {
    Remedy::command(AS_ROOT, command)
}

/// The engine options that let a container create namespaces and mount its own `/proc`.
const CONTAINER: &str = "--security-opt seccomp=unconfined --security-opt systempaths=unconfined \
    --security-opt apparmor=unconfined";

/// The remedy for a host on which this user cannot create namespaces.
pub(crate) fn namespaces_remedy() -> Remedy {
    /// Each sysctl, with the value that forbids user namespaces and the value that allows them.
    const SETTINGS: &[(&str, &str, &str)] = &[
        ("kernel.unprivileged_userns_clone", "0", "1"),
        ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),
    ];
    if runs_in_container() {
        return Remedy::command("start this container with", CONTAINER);
    }
    let wrong = SETTINGS
        .iter()
        .find(|(name, forbids, _)| read_sysctl(name).as_deref() == Some(forbids));
    match wrong {
        Some((name, _, allows)) => root_command_remedy(&format!("sysctl -w {name}={allows}")),
        None => root_command_remedy("sysctl -w user.max_user_namespaces=100000"),
    }
}

/// The remedy for a host that denies `ptrace`, which per-process clock skew needs.
pub(crate) fn ptrace_remedy() -> Remedy {
    if !cfg!(target_arch = "x86_64") {
        return Remedy::from("per-process clock skew requires x86_64");
    }
    match read_sysctl("kernel.yama.ptrace_scope").as_deref() {
        None | Some("0" | "1") if runs_in_container() => {
            Remedy::command("start this container with", "--cap-add SYS_PTRACE")
        }
        // Scope 3 cannot be lowered without a reboot.
        Some("3") => Remedy::from("set kernel.yama.ptrace_scope=1 in /etc/sysctl.d and reboot"),
        _ => root_command_remedy("sysctl -w kernel.yama.ptrace_scope=1"),
    }
}

fn read_sysctl(name: &str) -> Option<String> {
    let path = format!("/proc/sys/{}", name.replace('.', "/"));
    Some(fs::read_to_string(path).ok()?.trim().to_owned())
}

/// Whether this process runs in a container, judging by the markers that engines leave.
fn runs_in_container() -> bool {
    let marks = ["/.dockerenv", "/run/.containerenv"];
    marks.iter().any(|mark| Path::new(mark).exists())
        || std::env::var_os("container").is_some()
        || std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
}
