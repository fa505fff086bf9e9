//! A bundle: one compressed archive with the record, the job, the history and the image of a run.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use super::archive;
use super::error::{ExactError, error_at};
use super::host::Workshop;
use super::image::{FILES, Image};
use super::record::{ExactRun, HISTORY, JOB, RECORD};
use crate::output;

const LEVEL: i32 = 6;

/// Writes a bundle to a new file, and describes its contents.
pub fn export(run: &ExactRun, to: &Path) -> Result<String, ExactError> {
    let refused = |why: &str| {
        ExactError::Refused(format!(
            "{why}, which cannot be masked in a bundle\nhint: make the run with a system that needs none"
        ))
    };
    if run.record.has_secrets {
        return Err(refused("the system has secrets or uses hidden files"));
    }
    let image = Image::open(&run.record.image)?;
    image.verify()?;
    let manifest = image.manifest()?;
    if let Some(key) = manifest.private_keys.first() {
        return Err(refused(&format!(
            "the image has the private key {}",
            key.display()
        )));
    }
    let write = || {
        let dir = std::path::absolute(to)?
            .parent()
            .map(Path::to_owned)
            .unwrap_or_default();
        let file = tempfile::Builder::new()
            .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o666))
            .tempfile_in(dir)?;
        let mut encoder = zstd::Encoder::new(file, LEVEL)?;
        encoder.include_checksum(true)?;
        let mut bundle = archive::builder(encoder);
        // The image comes last, so that a host that has it can stop reading.
        for (name, content) in [
            (RECORD, &serde_json::to_vec_pretty(&run.record)?),
            (JOB, &run.job.public),
            (HISTORY, &run.history),
        ] {
            archive::append(&mut bundle, name, content)?;
        }
        for name in FILES {
            bundle.append_path_with_name(image.dir.join(name), name)?;
        }
        bundle
            .into_inner()?
            .finish()?
            .persist_noclobber(to)?
            .metadata()
    };
    let bytes = write().map_err(error_at(to))?.len();
    let paths = manifest.paths.iter().map(|path| path.display().to_string());
    let further = String::from_iter(
        manifest
            .installations
            .iter()
            .cloned()
            .chain(paths)
            .map(|it| format!(", {it}")),
    );
    Ok(format!(
        "{} MiB, with the plan, the system's files, schism, {} Debian packages{further}",
        bytes >> 20,
        manifest.packages.len()
    ))
}

/// Reads a bundle, and adds its image to the cache.
pub fn import(path: &Path) -> Result<ExactRun, ExactError> {
    let damaged = |error: io::Error| {
        ExactError::Refused(format!(
            "{}: not a complete bundle of `schism replay --export`: {error}",
            path.display()
        ))
    };
    let file = File::open(path).map_err(error_at(path))?;
    let mut bundle = tar::Archive::new(zstd::Decoder::new(file).map_err(damaged)?);
    let mut entries = bundle.entries().map_err(damaged)?;
    let mut copy_next = |name: &str, mut to: &mut dyn io::Write| {
        let mut entry = entries.next().ok_or(io::ErrorKind::UnexpectedEof)??;
        if entry.path()? != Path::new(name) {
            return Err(io::Error::other(format!("{name} is missing")));
        }
        io::copy(&mut entry.by_ref(), &mut to).map(drop)
    };
    let mut read = |name| {
        let mut content = Vec::new();
        copy_next(name, &mut content)
            .map(|()| content)
            .map_err(damaged)
    };
    let run = ExactRun::from_files(path, &read(RECORD)?, read(JOB)?, read(HISTORY)?)?;
    // A bundle must not be able to ask for the secrets of this user's runs.
    if run.record.private.is_some() {
        return Err(damaged(io::Error::other("it refers to secrets")));
    }
    if Image::open(&run.record.image).is_ok() {
        return Ok(run);
    }
    let workshop = Workshop::enter()?;
    if Image::open(&run.record.image).is_err() {
        output::eprintln("exact: adding the bundle's image to the cache");
        let new = workshop.dir.join("new");
        fs::create_dir(&new).map_err(error_at(&new))?;
        for name in FILES {
            let mut file = File::create(new.join(name)).map_err(error_at(&new))?;
            copy_next(name, &mut file).map_err(|error| match error.kind() {
                io::ErrorKind::StorageFull => error_at(&new)(error),
                _ => damaged(error),
            })?;
        }
        if Image::add_to_cache(&new)?.id != run.record.image {
            return Err(damaged(io::Error::other(
                "its image differs from the recorded one",
            )));
        }
    }
    Ok(run)
}
