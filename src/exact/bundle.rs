//! A bundle: one compressed archive with the record, the job, the history and the image of a run.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::bail;
use sha2::{Digest, Sha256};

use super::archive;
use super::disclosure::Disclosure;
use super::error::{ExactError, error_at};
use super::host::Workshop;
use super::image::{self, DISK, FILES, Image};
use super::record::{ExactRun, HISTORY, JOB, RECORD, run_dir_in};
use support::output;
use support::sharing::consent;

const LEVEL: i32 = 6;
const MIB: u64 = 1 << 20;
/// No file may be this many times larger than its bundle. An image shrinks to about a quarter.
const EXPANSION_MAX: u64 = 1000;

/// Checks the size of a file of a bundle. `docs/guides/sharing.md` states the limits.
fn check_size(name: &str, bytes: u64) -> anyhow::Result<()> {
    let limit_mib = match name {
        RECORD => 1,
        JOB => 256,
        HISTORY => 512,
        DISK => 8192,
        _ => 64,
    };
    let mib = bytes.div_ceil(MIB);
    if mib > limit_mib {
        bail!("{name} has {mib} MiB, and its limit in a bundle is {limit_mib} MiB");
    }
    Ok(())
}

/// Prints what a bundle of the run at `place` would contain, and checks that it may be written.
pub fn review(run: &ExactRun, place: &Path, included: &[PathBuf]) -> Result<(), ExactError> {
    if run.record.has_secrets {
        return Err(ExactError::Refused(
            "the system has secrets or uses hidden files, which cannot be masked in a bundle\n\
             hint: make the run with a system that needs none"
                .to_owned(),
        ));
    }
    let image = Image::open(&run.record.image)?;
    image.verify()?;
    let dir = run_dir_in(place).unwrap_or_else(|_| place.to_owned());
    let disclosure =
        Disclosure::of(&image.manifest()?, &run.job.public, &dir).map_err(error_at(place))?;
    output::print(report::printable(&format!(
        "contents of the bundle:\n{}",
        disclosure.listing
    )));
    let sizes = FILES.map(|name| {
        (
            name,
            image.dir.join(name).metadata().map_or(0, |it| it.len()),
        )
    });
    for (name, bytes) in [
        (JOB, run.job.public.len() as u64),
        (HISTORY, run.history.len() as u64),
    ]
    .into_iter()
    .chain(sizes)
    {
        check_size(name, bytes).map_err(|why| {
            ExactError::Refused(format!(
                "{why}\nhint: make a shorter run, or one with fewer files"
            ))
        })?;
    }
    let remedy = "a replay needs every file of its run, so make a new exact run without them";
    consent::check(&disclosure.requests, included, remedy)
        .map_err(|why| ExactError::Refused(why.to_string()))
}

/// Writes a run that has passed [`review`] to a new file, and returns its size in MiB.
pub fn export(run: &ExactRun, to: &Path) -> Result<u64, ExactError> {
    let image = Image::open(&run.record.image)?;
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
    Ok(write().map_err(error_at(to))?.len().div_ceil(MIB))
}

/// Reads a bundle, and checks its image unless the cache has that. It writes nothing.
pub fn read(path: &Path, is_cancelled: &dyn Fn() -> bool) -> Result<ExactRun, ExactError> {
    let mut reader = Reader::open(path, is_cancelled)?;
    let run = reader.read_run()?;
    if Image::open(&run.record.image).is_err() {
        reader.read_image(&run.record.image, None)?;
    }
    Ok(run)
}

/// Adds the image of a bundle to the cache, unless it is there.
pub fn import_image(
    path: &Path,
    id: &str,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<(), ExactError> {
    if Image::open(id).is_ok() {
        return Ok(());
    }
    let workshop = Workshop::enter()?;
    if Image::open(id).is_err() {
        output::eprintln("exact: adding the bundle's image to the cache");
        let new = workshop.dir.join("new");
        fs::create_dir(&new).map_err(error_at(&new))?;
        let mut reader = Reader::open(path, is_cancelled)?;
        for name in [RECORD, JOB, HISTORY] {
            reader.read_file(name, &mut |_| Ok(()))?;
        }
        reader.read_image(id, Some(&new))?;
        Image::add_to_cache(&new, id.to_owned())?;
    }
    Ok(())
}

/// Reads the files of a bundle in their fixed order. `tar::Archive` would read an extended header of
/// any size into memory.
struct Reader<'a> {
    path: &'a Path,
    bytes: u64,
    stream: zstd::Decoder<'static, BufReader<File>>,
    is_cancelled: &'a dyn Fn() -> bool,
}

/// Receives the content of a file, part by part.
type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), ExactError>;

impl<'a> Reader<'a> {
    fn open(path: &'a Path, is_cancelled: &'a dyn Fn() -> bool) -> Result<Reader<'a>, ExactError> {
        Ok(Reader {
            path,
            bytes: path.metadata().map_err(error_at(path))?.len(),
            stream: File::open(path)
                .and_then(zstd::Decoder::new)
                .map_err(error_at(path))?,
            is_cancelled,
        })
    }

    fn refusal(&self, why: &str) -> ExactError {
        ExactError::Refused(format!(
            "{}: {why}\nhint: ask its sender to export the run again; `schism docs sharing` describes bundles",
            self.path.display()
        ))
    }

    fn damaged(&self, why: &str) -> ExactError {
        self.refusal(&format!(
            "not a complete bundle of `schism replay --export`: {why}"
        ))
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), ExactError> {
        if (self.is_cancelled)() {
            return Err(ExactError::Cancelled);
        }
        self.stream
            .read_exact(buffer)
            .map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => self.damaged("it ends too early"),
                _ => self.damaged(&error.to_string()),
            })
    }

    fn read_file(&mut self, name: &str, sink: Sink<'_>) -> Result<(), ExactError> {
        const TAR_BLOCK: usize = 512;
        let mut header = tar::Header::new_old();
        self.fill(header.as_mut_bytes())?;
        let is_expected = header.entry_type().is_file() && *header.path_bytes() == *name.as_bytes();
        let size = header.entry_size().ok().filter(|_| is_expected);
        let mut left = size.ok_or_else(|| self.damaged(&format!("{name} is missing")))?;
        check_size(name, left).map_err(|why| self.refusal(&why.to_string()))?;
        if left > MIB.max(self.bytes.saturating_mul(EXPANSION_MAX)) {
            let mib = left.div_ceil(MIB);
            return Err(self.refusal(&format!("{name} has {mib} MiB, and its limit is {EXPANSION_MAX} times the size of the bundle")));
        }
        let mut buffer = vec![0; MIB as usize];
        while left > 0 {
            let count = left.min(MIB) as usize;
            self.fill(&mut buffer[..count.next_multiple_of(TAR_BLOCK)])?;
            sink(&buffer[..count])?;
            left -= count as u64;
        }
        Ok(())
    }

    fn read_run(&mut self) -> Result<ExactRun, ExactError> {
        let path = self.path;
        let mut read = |name| {
            let mut content = Vec::new();
            self.read_file(name, &mut |part| {
                content.write_all(part).map_err(error_at(path))
            })
            .map(|()| content)
        };
        let run = ExactRun::from_files(path, &read(RECORD)?, read(JOB)?, read(HISTORY)?)?;
        // A bundle must not be able to ask for the secrets of this user's runs.
        if run.record.private.is_some() {
            return Err(self.damaged("it refers to secrets"));
        }
        // A compressed history would escape its limit.
        if !run.history.starts_with(b"{") {
            return Err(self.damaged("it has no history"));
        }
        Ok(run)
    }

    /// Checks that the image has this id, and writes its files to `dir`, if there is one.
    fn read_image(&mut self, id: &str, dir: Option<&Path>) -> Result<(), ExactError> {
        let mut digests = String::new();
        for name in FILES {
            let path = dir.unwrap_or(self.path).join(name);
            let mut digest = Sha256::new();
            let mut file = dir
                .map(|_| File::create(&path))
                .transpose()
                .map_err(error_at(&path))?;
            self.read_file(name, &mut |part| {
                digest.update(part);
                file.iter_mut()
                    .try_for_each(|it| it.write_all(part))
                    .map_err(error_at(&path))
            })?;
            digests += &hex::encode(digest.finalize());
        }
        if image::id_from(&digests) == id {
            Ok(())
        } else {
            Err(self.damaged("its image differs from the recorded one"))
        }
    }
}
