//! `--patch`: writes the confirmed changes of an assessment as a diff of the user's files.

use std::path::Path;

use anyhow::ensure;
use params::shell;

use crate::base::output;
use crate::definitions::configuration::{Change, Configuration};
use crate::runner::progress::say;
use crate::strategies::assess::record::Assessment;
use crate::strategies::assess::subject::Subject;
use crate::strategies::assess::wording;

pub fn write(path: &Path, subject: &Subject, assessment: &Assessment) -> anyhow::Result<()> {
    let Some(configuration) = &subject.configuration else {
        return Ok(());
    };
    let changes = confirmed_changes(subject, configuration, assessment)?;
    // Even without a change the file is written, so that an earlier patch does not pass for this one.
    let patch = configuration.write_patch(&changes, path, &std::env::current_dir()?)?;
    let name = path.display();
    for remark in &patch.remarks {
        output::warning(format_args!("{name} lacks one change: {remark}"));
    }
    if changes.is_empty() {
        say(&format!(
            "{name} is empty, because no change to the files was confirmed"
        ));
        return Ok(());
    }
    if patch.is_empty {
        say(&format!(
            "{name} is empty, because the files only lead to these settings: make the changes by hand"
        ));
        return Ok(());
    }
    let quoted = |path: &Path| shell::quote(&path.to_string_lossy());
    let command = match &patch.dir {
        Some(dir) => format!(
            "patch -d {} -p1 < {}",
            quoted(dir),
            quoted(&std::path::absolute(path)?)
        ),
        None => format!("git apply {}", quoted(path)),
    };
    say(&format!(
        "{name} has the confirmed changes, and may show secrets. Apply it with: {command}"
    ));
    Ok(())
}

/// The record has no value that may be a secret, so the changes are looked up by their numbers.
fn confirmed_changes(
    subject: &Subject,
    configuration: &Configuration,
    assessment: &Assessment,
) -> anyhow::Result<Vec<Change>> {
    let possible = subject.possible_changes();
    let mut all = Vec::<Change>::new();
    for result in &assessment.events {
        for tried in wording::advised(assessment, result) {
            let advice = &tried.advice;
            // Another layout of zones changes no file.
            if assessment.targets.confirmed(result, tried).is_empty() || advice.diff.is_empty() {
                continue;
            }
            let numbers = advice.change_numbers.iter();
            let changes = Vec::from_iter(numbers.filter_map(|&at| possible.get(at).cloned()));
            let shown = configuration.describe(&changes);
            ensure!(
                !shown.is_empty() && shown == advice.changes,
                "the files or their paths differ from those that were assessed: assess them again without `--resume`"
            );
            let contradicts = |new: &Change| {
                all.iter()
                    .any(|old| old.overlaps(new) && old.value != new.value)
            };
            if changes.iter().any(contradicts) {
                output::warning(format_args!(
                    "the patch lacks \"{}\", because another confirmed change edits the same setting",
                    advice.about
                ));
                continue;
            }
            for change in changes {
                if !all.contains(&change) {
                    all.push(change);
                }
            }
        }
    }
    Ok(all)
}
