//! Makes reports that others can verify, and verifies them.
//!
//! A strategy implements [`verifier::Verifiable`] and [`publisher::Publishable`] for its record. A report
//! of suite runs has no such record to copy, so `suite::compose` makes one from the runs.

mod assessment;
mod census;
pub mod evidence;
mod publisher;
mod recheck;
mod search;
mod suite;
mod sweep;
mod verifier;

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use report::result::Exit;

pub use self::publisher::Options;
use self::verifier::Verifier;
use crate::base::error::Failure;
use crate::check::custom::Permission;
use crate::strategies::assess::record::{ASSESSMENT, Assessment};
use crate::strategies::explore::record::Search;
use crate::strategies::explore::store::SEARCH;
use crate::strategies::sweep::record::Sweep;
use crate::strategies::sweep::store::SWEEP;

/// Writes the report of what is in `dirs`, and returns its directory.
pub async fn publish(dirs: &[PathBuf], options: &Options) -> Result<PathBuf, Failure> {
    dirs.iter().try_for_each(|dir| check_limits(dir))?;
    let has = |file| dirs.iter().any(|dir| dir.join(file).is_file());
    match dirs {
        [dir] if has(SEARCH) => {
            publisher::publish(dir, publisher::read::<Search>(dir, options)?, options).await
        }
        [dir] if has(ASSESSMENT) => {
            publisher::publish(dir, publisher::read::<Assessment>(dir, options)?, options).await
        }
        _ if has(SEARCH) || has(ASSESSMENT) => Err(Failure::usage(anyhow!(
            "an assessment or a search is published alone: combine its shards with `schism merge`"
        ))),
        _ if has(SWEEP) || has(census::CENSUS) => census::publish(dirs, options).await,
        _ => suite::compose::publish(dirs, options).await,
    }
}

/// Checks the report in `dir` against its histories, and prints where they disagree.
pub async fn verify(dir: &Path, permission: Permission) -> Result<Exit, Failure> {
    check_limits(dir)?;
    let mut verifier = Verifier::new(permission);
    let has = |file| dir.join(file).is_file();
    if has(SEARCH) {
        verifier.read_and_check::<Search>(dir).await?;
    } else if has(ASSESSMENT) {
        verifier.read_and_check::<Assessment>(dir).await?;
    } else if has(census::CENSUS) {
        census::verify(dir, &mut verifier).await?;
    } else if has(SWEEP) {
        verifier.read_and_check::<Sweep>(dir).await?;
    } else {
        suite::verify(dir, &mut verifier).await?;
    }
    Ok(verifier.conclude())
}

fn check_limits(dir: &Path) -> Result<(), Failure> {
    evidence::check_histories(dir).map_err(recheck::unconfirmed)
}
