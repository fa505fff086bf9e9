//! Makes reports that others can verify, and verifies them.
//!
//! A strategy implements [`verifier::Verifiable`] and [`publisher::Publishable`] for its record. A report
//! of suite runs has no such record to copy, so `suite::compose` makes one from the runs.

mod assessment;
mod census;
mod earlier_releases;
pub mod evidence;
mod publisher;
mod recheck;
mod search;
mod servers;
mod suite;
mod sweep;
mod verifier;

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use records::result::Exit;

pub use self::census::CENSUS;
pub use self::publisher::Options;
use self::verifier::Verifier;
use crate::strategies::assess::record::{ASSESSMENT, Assessment};
use crate::strategies::explore::record::Search;
use crate::strategies::explore::store::SEARCH;
use crate::strategies::servers::record::{SERVERS, ServerSweep};
use crate::strategies::sweep::record::Sweep;
use crate::strategies::sweep::store::SWEEP;
use support::check::custom::Permission;
use support::error::Failure;

/// Writes the report of what is in `dirs`, and returns its directory.
pub async fn publish(dirs: &[PathBuf], options: &Options) -> Result<PathBuf, Failure> {
    dirs.iter().try_for_each(|dir| check_limits(dir))?;
    let has = |file| dirs.iter().any(|dir| dir.join(file).is_file());
    match dirs {
        [dir] if has(SEARCH) => {
            publisher::publish(dir, publisher::read::<Search>(dir, options)?, options).await
        }
        [dir] if has(SERVERS) => {
            publisher::publish(dir, publisher::read::<ServerSweep>(dir, options)?, options).await
        }
        _ if has(SEARCH) || has(SERVERS) => Err(Failure::usage(anyhow!(
            "a sweep of servers or a search is published alone: combine its shards with `schism merge`"
        ))),
        _ if has(ASSESSMENT) || dirs.iter().any(|it| lists_assessments(it)) => {
            census::publish::<Assessment>(dirs, options).await
        }
        _ if has(SWEEP) || has(census::CENSUS) => census::publish::<Sweep>(dirs, options).await,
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
    } else if has(SERVERS) {
        verifier.read_and_check::<ServerSweep>(dir).await?;
    } else if lists_assessments(dir) {
        census::verify::<Assessment>(dir, &mut verifier).await?;
    } else if has(census::CENSUS) {
        census::verify::<Sweep>(dir, &mut verifier).await?;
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

fn lists_assessments(dir: &Path) -> bool {
    census::read_names::<Assessment>(dir).is_ok()
}
