//! `--patch`: writes the set of changes of an assessment as a diff of the user's files.

use std::path::Path;

use params::shell;

use crate::runner::progress::say;
use crate::strategies::assess::record::Assessment;
use crate::strategies::assess::subject::Subject;
use deployments::configuration::Change;
use support::output;

pub fn write(
    path: &Path,
    subject: &Subject,
    assessment: &Assessment,
    changes: &[Change],
) -> anyhow::Result<()> {
    let Some(configuration) = &subject.configuration else {
        return Ok(());
    };
    // Even without a change the file is written, so that an earlier patch does not pass for this one.
    let patch = configuration.write_patch(changes, path, &std::env::current_dir()?)?;
    let name = path.display();
    for remark in &patch.remarks {
        output::warning(format_args!("{name} lacks one change: {remark}"));
    }
    for set in &assessment.change_sets {
        for change in set
            .changes
            .iter()
            .filter(|it| !it.advice.options.is_empty())
        {
            let about = &change.advice.about;
            say(&format!("{name} cannot hold this part of the set: {about}"));
        }
        if !set.is_complete && !changes.is_empty() {
            output::warning(format_args!(
                "not all events have run with the changes in {name}; `--resume` runs the others"
            ));
        }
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
