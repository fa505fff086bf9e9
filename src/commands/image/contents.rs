//! Lists what an image gets besides Debian's base system.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use params::shell;
use systems::System;
use systems::software::IN_IMAGES;

use support::sharing::consent;
use support::sharing::installation::{Selection, Usage};
use support::sharing::staging::stage;

pub(super) struct Contents {
    pub packages: Vec<String>,
    /// What a run needs of each installed version, by its key.
    installations: BTreeMap<String, Selection>,
}

impl Contents {
    pub fn of(system: &System) -> anyhow::Result<Contents> {
        let usage = Usage::of(system);
        let mut installations = BTreeMap::new();
        for installation in system.installations() {
            let dir = installation.dir();
            let selection =
                Selection::of(&dir, &usage).with_context(|| dir.display().to_string())?;
            installations.insert(installation.key, selection);
        }
        Ok(Contents {
            packages: system.packages().to_vec(),
            installations,
        })
    }

    /// Indented lines.
    pub fn describe(&self) -> String {
        let packages = self
            .packages
            .iter()
            .map(|name| format!("  the package {name}\n"));
        packages
            .chain(
                self.installations
                    .iter()
                    .map(|(key, it)| it.summary.describe(key)),
            )
            .collect()
    }

    pub fn check_consent(&self, included: &[PathBuf]) -> Result<(), consent::ConsentError> {
        let requests = Vec::from_iter(
            self.installations
                .iter()
                .flat_map(|(key, it)| it.summary.requests(key)),
        );
        consent::check(
            &requests,
            included,
            "pass them to the system in `[secrets]`, and not in its installation",
        )
    }

    /// Copies the selected files into a new directory, and returns the hooks with which mmdebstrap adds them.
    pub fn stage_in(&self, dir: &Path) -> io::Result<Vec<String>> {
        // The copies are readable for all users of the image, but must not be for those of this host.
        DirBuilder::new().mode(0o700).create(dir)?;
        let mut hooks = Vec::new();
        for (key, selection) in &self.installations {
            let from = dir.join(key);
            let to = format!("{IN_IMAGES}/{key}");
            for (name, entry) in &selection.entries {
                stage(entry, &from.join(name))?;
            }
            hooks.push(format!(r#"mkdir -p "$1{to}""#));
            hooks.push(format!(
                "sync-in {} {to}",
                shell::quote(&from.to_string_lossy())
            ));
        }
        Ok(hooks)
    }
}
