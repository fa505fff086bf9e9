//! Keeps a run's secrets and withheld values out of its results.

use std::io;
use std::path::Path;
use std::sync::Once;

use cluster::Backend;
use records::result::FaultOutcome;
use systems::encryption;
use systems::secrets::SecretError;

use super::context::RunContext;
use super::guest::checkpoint;
use super::journal::{Abort, Journal, abort_in_stage};
use super::staging::Staging;
use crate::definitions::application::DIRECTORY_LINK;
use crate::definitions::suite::Cell;
use privacy::hidden_files;
use support::output;

/// Commands that indicate that a service runs as another user, who needs access to its node's
/// directory.
const USER_CHANGES: &[&str] = &["setpriv", "runuser", "su", "sudo", "gosu", "chown"];

/// Whether a service of this cell may run as another user of this host.
pub fn has_other_users(cell: &Cell) -> bool {
    cell.cluster.backend == Backend::Local
        && nix::unistd::geteuid().is_root()
        && [&cell.system, &cell.resource]
            .iter()
            .any(|system| system.mentions(USER_CHANGES))
}

/// Masks the values of the hidden files that the user's programs can read.
pub fn mask_hidden_files(cell: &Cell) {
    if let Some(command) = &cell.command {
        hidden_files::mask_below(&command.dir);
    }
    for system in [&cell.system, &cell.resource] {
        for (name, original) in system.folder().hidden_entries() {
            if name.ends_with(DIRECTORY_LINK) {
                hidden_files::mask_below(original);
            } else {
                hidden_files::mask_entry(name, original);
            }
        }
    }
}

/// If the run has anything to mask, gives it a private directory until [`redact`]. Any other run writes
/// to the results at once, so that its history outlives a kill.
pub(super) fn stage(run: &mut RunContext) -> Result<(), Abort> {
    let cell = &run.cell;
    mask_hidden_files(cell);
    let has_private_text = cell.system.has_private_text()
        || cell.resource.has_private_text()
        || cell.attached_pods().is_some_and(|pods| pods.has_secrets());
    // The host gets the files of a guest only when its run has ended.
    if !has_private_text || checkpoint::is_in_guest() {
        return Ok(());
    }
    if !cell.encrypted_values().is_empty() && !encryption::is_key_stored() {
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            output::warning(format_args!(
                "the plans of these runs cannot be run again, because {}",
                encryption::why_key_is_not_stored()
            ));
        });
    }
    let staging = Staging::begin(&run.dir).map_err(abort_in_stage("secrets"))?;
    if has_other_users(cell) {
        let admitted = staging.scratch.admit_other_users();
        admitted.map_err(abort_in_stage("secrets"))?;
    }
    run.dir.clone_from(&staging.dir);
    run.staging = Some(staging);
    Ok(())
}

pub(super) async fn fetch_secrets(run: &RunContext) -> Result<(), SecretError> {
    run.cell.system.ask_secrets().await?;
    run.cell.resource.ask_secrets().await.map(drop)
}

/// Redacts the closed history, so that it can be checked while the nodes still write their files.
pub(super) fn redact_history(run: &RunContext) -> io::Result<()> {
    let path = run.history_path();
    if path.exists() {
        run.cell.system.secrets().hide_in_file(&path)?;
        run.cell.resource.secrets().hide_in_file(&path)?;
    }
    Ok(())
}

/// Removes the links to hidden files, and redacts the secrets in all files and messages so far, from
/// which the result is derived. The run's directory is then the one in the results.
pub(super) fn redact(run: &mut RunContext, journal: &mut Journal, faults: &mut [FaultOutcome]) {
    let cell = &run.cell;
    let mut failures = Vec::new();
    for (system, dir) in super::testbed::systems_with_copy_dirs(cell) {
        if let Err(error) = system.folder().replace_links_with_list(&run.dir.join(dir)) {
            failures.push(format!("cannot remove a link to a hidden file: {error}"));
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
            failures.push(format!(
                "cannot mask {file}, so only the history is kept: {error}"
            ));
        }
    }
    if let Some(staging) = run.staging.take() {
        // A violation must not be lost with the logs.
        let history =
            (!failures.is_empty() && redact_history(run).is_ok()).then(|| run.history_path());
        run.dir.clone_from(&staging.destination);
        let is_masked = |path: &Path| failures.is_empty() || Some(path) == history.as_deref();
        if let Err(error) = staging.finish(is_masked) {
            failures.push(format!(
                "cannot move the run's files to {}: {error}",
                run.dir.display()
            ));
        }
    }
    for why in failures {
        journal.record_failure("secrets", why);
    }
}
