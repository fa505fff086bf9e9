//! Merges the shards of a sweep into a new directory. It changes no shard.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::Context as _;
use records::results::short_id;

use super::record::{Agenda, Case, Status, Sweep};
use crate::runner::shards::Shards;
use crate::runner::store::{self, copy_tree};
use support::error::Failure;

/// Merges the sweeps in these directories, or those with `run_id`, into one below `results`.
pub fn merge(
    dirs: &[PathBuf],
    results: &Path,
    run_id: Option<&str>,
) -> Result<(PathBuf, Sweep), Failure> {
    let Shards::<Sweep> { found, missing } = Shards::read(dirs, run_id)?;
    let mut merged = Sweep {
        id: short_id(),
        duration_ms: found.iter().map(|(_, shard)| shard.duration_ms).sum(),
        unfinished: (!missing.is_empty()).then(|| missing.join("; ")),
        cases: Vec::new(),
        shard: None,
        is_merged: true,
        agenda: Agenda::default(),
        ..found[0].1.clone()
    };
    let dir = store::create(results, &merged)?;
    for (number, (from, mut shard)) in (1..).zip(found) {
        merged.known.retain(|it| shard.known.contains(it));
        shard.left_out.retain(|it| !merged.left_out.contains(it));
        merged.left_out.extend(shard.left_out);
        for mut case in shard.cases {
            for run in &mut case.runs {
                let source = from.join(&run.dir);
                run.dir += &format!("-{number}");
                copy_run(&from, &source, &dir, &run.dir).context(source.display().to_string())?;
            }
            // Each shard records the quiet conversations. One that could not has planned no faults for
            // them, which the recordings of the others must not hide.
            let is_open = |it: &Case| {
                it.entry()
                    .is_some_and(|it| matches!(it.status, Status::Undecided(_)))
            };
            match merged
                .cases
                .iter_mut()
                .find(|it| it.is_same_cell(&case) && is_open(it) == is_open(&case))
            {
                Some(same) => same.runs.extend(case.runs),
                None => merged.cases.push(case),
            }
        }
    }
    super::store::save(&dir, &merged)?;
    Ok((dir, merged))
}

/// Copies a run of a shard, and the files in that shard to which it links.
fn copy_run(shard: &Path, source: &Path, merged: &Path, run: &str) -> io::Result<()> {
    copy_tree(source, &merged.join(run))?;
    let shard = shard.canonicalize()?;
    for entry in fs::read_dir(source)?
        .flatten()
        .filter(|it| it.path().is_symlink())
    {
        if let Ok(inside) = entry.path().canonicalize()?.strip_prefix(&shard) {
            if !merged.join(inside).exists() {
                copy_tree(&shard.join(inside), &merged.join(inside))?;
                let servers = merged.join(inside.iter().next().unwrap_or_default());
                records::inventory::record(&servers).map_err(io::Error::other)?;
            }
            let link = merged.join(run).join(entry.file_name());
            std::os::unix::fs::symlink(Path::new("../..").join(inside), link)?;
        }
    }
    Ok(())
}
