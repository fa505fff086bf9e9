//! Gives the mounted directories to the image's user while a container runs, and afterwards back to
//! the controller's user, who must be able to redact and delete them.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::Path;

use super::config::Config;
use super::user::User;

/// The controller's user and group, as the container sees them.
#[derive(Clone, Copy)]
pub(super) struct FileOwner {
    uid: u32,
    gid: u32,
}

impl FileOwner {
    pub(super) fn of(dir: &Path) -> io::Result<FileOwner> {
        let metadata = fs::metadata(dir)?;
        Ok(FileOwner {
            uid: metadata.uid(),
            gid: metadata.gid(),
        })
    }
}

/// Makes the image's directories above the mounts, such as `/root`, searchable by all users.
pub(super) fn make_parents_searchable(config: &Config) -> io::Result<()> {
    let parents = config.writable_dirs().flat_map(Path::ancestors);
    for parent in parents.filter(|parent| {
        !config
            .writable_dirs()
            .any(|mount| parent.starts_with(mount))
    }) {
        let mode = fs::metadata(parent)?.mode();
        if mode & 0o111 != 0o111 {
            fs::set_permissions(parent, Permissions::from_mode(mode | 0o111))?;
        }
    }
    Ok(())
}

/// Transfers the files of the controller and the agent to the image's user.
pub(super) fn chown_to_image_user(
    config: &Config,
    owner: FileOwner,
    user: &User,
) -> io::Result<()> {
    // Root needs no shared file, but may enter a user namespace in which only it is mapped.
    for dir in config
        .writable_dirs()
        .filter(|dir| user.uid != 0 || *dir == config.dir)
    {
        let device = fs::metadata(dir)?.dev();
        walk(dir, &|path, file| {
            let is_new = file.uid() != user.uid && [0, owner.uid].contains(&file.uid());
            // A service that starts as root manages the owners of its files itself.
            if is_new && (user.uid != 0 || path == dir) {
                lchown(path, Some(user.uid), Some(user.gid))?;
            }
            // A disk layer that is in use may be stalled by a fault.
            Ok(user.uid != 0 && (is_new || file.dev() == device))
        })?;
    }
    Ok(())
}

/// Returns all files to the controller's user.
pub(super) fn restore_ownership(config: &Config, owner: FileOwner) -> io::Result<()> {
    config.writable_dirs().try_for_each(|dir| {
        walk(dir, &|path, file| {
            if file.uid() != owner.uid {
                lchown(path, Some(owner.uid), Some(owner.gid))?;
            }
            Ok(true)
        })
    })
}

/// Visits a tree without following links. `visit` says whether to enter a directory.
fn walk(path: &Path, visit: &dyn Fn(&Path, &Metadata) -> io::Result<bool>) -> io::Result<()> {
    let mut entries = walkdir::WalkDir::new(path)
        .follow_root_links(false)
        .into_iter();
    while let Some(entry) = entries.next() {
        let skips = entry.map_err(io::Error::from).and_then(|entry| {
            let file = fs::symlink_metadata(entry.path())?;
            Ok(!visit(entry.path(), &file)? && entry.file_type().is_dir())
        });
        match skips {
            Ok(true) => entries.skip_current_dir(),
            // A running service may have removed it.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
