//! The privileges that containers get beyond the engine's default confinement.

use std::path::Path;

use crate::actions::{Action, disk};

/// The privileges that the nodes of a cluster need. The default is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Privileges {
    /// Whether a client runs in a chroot with the host's programs.
    pub host_view: bool,
    /// Whether the agent traces services or duplicates their sockets.
    pub tracing: bool,
    /// Whether the agent mounts the FUSE layer for disk faults.
    pub disk_layer: bool,
    /// Whether services need system calls that the default seccomp profile denies, like `unshare`.
    pub any_system_call: bool,
}

impl Privileges {
    /// The privileges for nodes with unknown needs. Actions may add the disk layer.
    pub const UNCONFINED: Privileges = Privileges {
        host_view: true,
        tracing: true,
        disk_layer: false,
        any_system_call: true,
    };

    pub(super) fn with_actions(mut self, actions: &[Action]) -> Privileges {
        for action in actions {
            match action {
                Action::Disk(_) | Action::FileTrigger(_) => self.disk_layer = true,
                Action::ClockDrift(_)
                | Action::Reset(_)
                | Action::LoseReply(_)
                | Action::FunctionTrigger(_)
                | Action::Park
                | Action::Profile => self.tracing = true,
                _ => {}
            }
        }
        self
    }

    pub(super) fn engine_options(self) -> Vec<&'static str> {
        let mounts = self.host_view || self.disk_layer;
        // Without the device the container still starts, and its agent refuses with a remedy.
        let has_fuse = Path::new(disk::DEVICE).exists();
        // SELinux would deny access to the mounts, and the host's files must not be relabeled.
        let has_selinux = Path::new("/sys/fs/selinux/enforce").exists();
        let options = [
            (self.tracing, "--cap-add=SYS_PTRACE"),
            (self.host_view, "--cap-add=SYS_CHROOT"),
            (mounts, "--cap-add=SYS_ADMIN"),
            (mounts, "--security-opt=apparmor=unconfined"),
            (self.disk_layer && has_fuse, "--device=/dev/fuse"),
            (self.any_system_call, "--security-opt=seccomp=unconfined"),
            (has_selinux, "--security-opt=label=disable"),
        ];
        let needed = options.into_iter().filter(|(is_needed, _)| *is_needed);
        needed.map(|(_, option)| option).collect()
    }
}
