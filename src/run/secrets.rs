//! Keeps a run's secrets out of its results.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use cluster::Backend;
use report::result::FaultOutcome;
use systems::secrets::SecretError;

use super::context::RunContext;
use super::journal::Journal;

/// Commands that indicate that a service runs as another user, who needs access to its node's
/// directory.
const USER_CHANGES: &[&str] = &["setpriv", "runuser", "su", "sudo", "gosu", "chown"];

/// Fetches the secrets. Until they are redacted, only this user can open the run's directory.
pub(super) async fn fetch_secrets(
    run: &RunContext,
    journal: &mut Journal,
) -> Result<(), SecretError> {
    let systems = [&run.cell.system, &run.cell.resource];
    let mut has_secrets = run
        .cell
        .attached_pods()
        .is_some_and(|pods| pods.has_secrets());
    for system in systems {
        has_secrets |= !system.ask_secrets().await?.is_empty();
    }
    let has_other_users = run.cell.cluster.backend == Backend::Local
        && nix::unistd::geteuid().is_root()
        && systems.iter().any(|system| system.mentions(USER_CHANGES));
    // Some file systems have no permissions, so this does not fail the run.
    if has_secrets
        && !has_other_users
        && let Err(error) = fs::set_permissions(&run.dir, Permissions::from_mode(0o700))
    {
        journal.note(format!(
            "cannot make the run's directory private, so other users may read its secrets until they are redacted: {error}"
        ));
    }
    Ok(())
}

/// Redacts the closed history, so that it can be checked while the nodes still write their files.
pub(super) fn redact_history(run: &RunContext) -> std::io::Result<()> {
    let path = run.history_path();
    if path.exists() {
        run.cell.system.secrets().hide_in_file(&path)?;
        run.cell.resource.secrets().hide_in_file(&path)?;
    }
    Ok(())
}

/// Removes the links to hidden files, and redacts the secrets in all files and messages so far, from
/// which the result is derived. If that succeeds, restores the directory's `permissions`.
pub(super) fn redact(
    run: &RunContext,
    journal: &mut Journal,
    faults: &mut [FaultOutcome],
    mut permissions: Option<Permissions>,
) {
    let cell = &run.cell;
    for (system, dir) in super::testbed::systems_with_copy_dirs(cell) {
        if let Err(error) = system.folder().replace_links_with_list(&run.dir.join(dir)) {
            let why = format!("cannot remove a link to a hidden file: {error}");
            journal.record_failure("secrets", why);
        }
    }
    for secrets in [cell.system.secrets(), cell.resource.secrets()] {
        let errors = journal
            .stages
            .iter_mut()
            .filter_map(|stage| stage.error.as_mut());
        let evidence = faults.iter_mut().map(|fault| &mut fault.evidence);
        for message in errors.chain(&mut journal.notes).chain(evidence) {
            *message = secrets.hide(std::mem::take(message));
        }
        if let Err((file, error)) = secrets.hide_in(&run.dir) {
            let why = format!("cannot redact {file}, which may contain secrets: {error}");
            journal.record_failure("secrets", why);
            permissions = None;
        }
    }
    if let Some(permissions) = permissions
        && fs::metadata(&run.dir).is_ok_and(|dir| dir.permissions() != permissions)
        && let Err(error) = fs::set_permissions(&run.dir, permissions)
    {
        let note = format!("cannot restore the permissions of the run's directory: {error}");
        journal.note(note);
    }
}
