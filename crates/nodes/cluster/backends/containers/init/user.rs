//! Resolves an image's `USER`, and drops the agent's privileges in new processes.

use nix::errno::Errno;

const CAP_SYS_PTRACE: libc::c_ulong = 19;
const CAP_SYS_ADMIN: libc::c_ulong = 21;

#[derive(Debug)]
pub(crate) struct User {
    pub(super) uid: u32,
    pub(super) gid: u32,
    groups: Vec<u32>,
    pub(super) home: String,
}

/// A name in an image's `USER` that the image does not define.
#[derive(Debug, thiserror::Error)]
pub(super) enum UnknownName {
    #[error("no user `{0}` in its /etc/passwd; use a numeric id")]
    User(String),
    #[error("no group `{0}` in its /etc/group; use a numeric id")]
    Group(String),
}

impl User {
    /// Resolves `user[:group]` against the content of `/etc/passwd` and `/etc/group`. The C library
    /// cannot do this: it is the host's, and would load the image's NSS modules.
    pub(super) fn resolve(spec: &str, passwd: &str, groups: &str) -> Result<User, UnknownName> {
        let (user, group) = spec.split_once(':').unwrap_or((spec, ""));
        let user = if user.is_empty() { "0" } else { user };
        let account = parse_records(passwd).find(|fields| fields[0] == user || fields[2] == user);
        let field = |index: usize| {
            account
                .as_ref()
                .and_then(|fields| fields.get(index).copied())
        };
        let uid = field(2).unwrap_or(user).parse();
        let uid = uid.map_err(|_| UnknownName::User(user.to_owned()))?;
        let gid = match group {
            "" => field(3).unwrap_or("0"),
            group => parse_records(groups)
                .find(|fields| fields[0] == group)
                .map_or(group, |fields| fields[2]),
        };
        let gid: u32 = gid
            .parse()
            .map_err(|_| UnknownName::Group(gid.to_owned()))?;
        // An explicit group replaces all memberships.
        let memberships = parse_records(groups)
            .filter(|fields| {
                group.is_empty() && fields[3].split(',').any(|name| Some(name) == field(0))
            })
            .filter_map(|fields| fields[2].parse::<u32>().ok());
        Ok(User {
            uid,
            gid,
            groups: [gid].into_iter().chain(memberships).collect(),
            home: field(5).unwrap_or("/").to_owned(),
        })
    }
}

fn parse_records(file: &str) -> impl Iterator<Item = Vec<&str>> {
    let records = file.lines().map(|line| line.split(':').collect::<Vec<_>>());
    records.filter(|fields| fields.len() >= 4)
}

/// The user and capabilities of a process in a container.
#[derive(Clone, Copy)]
pub(crate) enum Identity<'a> {
    /// The image's user, without the agent's additional capabilities.
    Service(&'a User),
    /// Root, which may inspect the services.
    Harness,
}

impl Identity<'_> {
    /// Switches to this user and these capabilities between `fork` and `exec`. Uses raw system
    /// calls, because the libc wrappers would wait for the parent's other threads.
    pub(crate) fn assume(self) -> Result<(), Errno> {
        // SAFETY: the only pointer is to the list of groups, which outlives the call.
        unsafe {
            Errno::result(libc::prctl(libc::PR_CAPBSET_DROP, CAP_SYS_ADMIN))?;
            let Identity::Service(user) = self else {
                return Ok(());
            };
            Errno::result(libc::prctl(libc::PR_CAPBSET_DROP, CAP_SYS_PTRACE))?;
            // Programs in images often reopen these as /dev/stdout and /dev/stderr.
            libc::fchown(libc::STDOUT_FILENO, user.uid, user.gid);
            libc::fchown(libc::STDERR_FILENO, user.uid, user.gid);
            let groups =
                libc::syscall(libc::SYS_setgroups, user.groups.len(), user.groups.as_ptr());
            // A rootless engine without subordinate ids has only root, and denies this call.
            if user.uid != 0 {
                Errno::result(groups)?;
            }
            Errno::result(libc::syscall(libc::SYS_setgid, user.gid))?;
            Errno::result(libc::syscall(libc::SYS_setuid, user.uid)).map(drop)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_and_groups_are_names_or_numbers() {
        let resolve = |spec| {
            User::resolve(
                spec,
                "app:x:7:8::/app:/bin/sh",
                "ssl:x:9:web,app\nlog:x:10:",
            )
        };
        for (spec, uid, groups, home) in [
            ("", 0, vec![0], "/"),
            ("1001", 1001, vec![0], "/"),
            ("app", 7, vec![8, 9], "/app"),
            ("7:log", 7, vec![10], "/app"),
            ("app:55", 7, vec![55], "/app"),
        ] {
            let user = resolve(spec).unwrap();
            assert_eq!(
                (user.uid, user.gid, user.home.as_str()),
                (uid, groups[0], home),
                "{spec}"
            );
            assert_eq!(user.groups, groups, "{spec}");
        }
        assert!(
            resolve("web")
                .unwrap_err()
                .to_string()
                .contains("no user `web`")
        );
        assert!(
            resolve("app:web")
                .unwrap_err()
                .to_string()
                .contains("no group `web`")
        );
    }
}
