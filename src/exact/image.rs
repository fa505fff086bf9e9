//! Builds, caches and verifies images. An image has everything that the guest executes, and is named
//! after the digest of its files, because a second build would not give the same bytes.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use cluster::vm::{EMULATOR, create_disk_image};
use records::results::{digest, digest_of};

use super::contents::{Contents, Manifest};
use super::error::{ExactError, error_at};
use super::heartbeat;
use super::host::{Workshop, cache_dir, cache_path, output_of};
use super::kernel::{self, BUSYBOX, INITRD, KERNEL};
use super::needs::Needs;
use support::output;
use support::sharing::staging::{Entry, create_dirs, stage};

pub const DISK: &str = "root.img";
const MANIFEST: &str = "manifest.json";
/// The firmware runs in the guest, so another build of it would give another run.
const FIRMWARE: [&str; 3] = ["bios-256k.bin", "kvmvapic.bin", "linuxboot_dma.bin"];
pub const FILES: [&str; 7] = [
    MANIFEST,
    FIRMWARE[0],
    FIRMWARE[1],
    FIRMWARE[2],
    KERNEL,
    INITRD,
    DISK,
];
/// The empty directories of the guest, with their modes.
const DIRECTORIES: [(&str, u32); 4] = [
    ("dev", 0o755),
    ("root", 0o700),
    ("tmp", 0o1777),
    ("var/tmp", 0o1777),
];
const BLOCK: u64 = 4096;

#[derive(Debug, Clone)]
pub struct Image {
    pub id: String,
    pub dir: PathBuf,
}

impl Image {
    /// The cached image with this id.
    pub fn open(id: &str) -> Result<Image, ExactError> {
        let dir = cache_path("images").join(id);
        match FILES
            .iter()
            .map(|name| dir.join(name))
            .find(|path| !path.is_file())
        {
            None => Ok(Image {
                id: id.to_owned(),
                dir,
            }),
            Some(file) => Err(ExactError::MissingImage(if dir.exists() {
                file
            } else {
                dir
            })),
        }
    }

    /// The image that was added to the cache last.
    pub fn latest() -> Option<Image> {
        let entries = fs::read_dir(cache_path("images")).ok()?.flatten();
        let images = entries.filter_map(|it| Image::open(it.file_name().to_str()?).ok());
        images.max_by_key(|it| it.dir.metadata().and_then(|it| it.modified()).ok())
    }

    /// The image for a cell, which is built unless the cache has one with the same sources.
    pub fn for_needs(needs: &Needs, label: &str) -> Result<Image, ExactError> {
        let status = || format!("still preparing the image for {label}");
        heartbeat::during(&status, || Image::find_or_build(needs, label))
    }

    fn find_or_build(needs: &Needs, label: &str) -> Result<Image, ExactError> {
        let kernel = kernel::fetch()?;
        let contents = Contents::list(needs, &kernel.join(BUSYBOX))?;
        let index = cache_dir("sources")?.join(digest_of_sources(&contents));
        let cached = || Image::open(&fs::read_to_string(&index).ok()?).ok();
        if let Some(image) = cached() {
            return Ok(image);
        }
        let workshop = Workshop::enter()?;
        if let Some(image) = cached() {
            return Ok(image);
        }
        let files = contents.entries.len();
        let packages = contents.manifest.packages.len();
        output::eprintln(format_args!(
            "exact: building the image for {label}: {files} files, {packages} packages"
        ));
        for path in &contents.manifest.paths {
            output::eprintln(format_args!("exact: adding {}", path.display()));
        }
        let new = workshop.dir.join("new");
        build(&contents, &kernel, &workshop.dir.join("root"), &new)?;
        let image = Image::add_to_cache(&new, id_of(&new)?)?;
        fs::write(&index, &image.id).map_err(error_at(&index))?;
        Ok(image)
    }

    /// Moves a directory of the [`Workshop`] into the cache.
    pub fn add_to_cache(new: &Path, id: String) -> Result<Image, ExactError> {
        let dir = cache_dir("images")?.join(&id);
        // An earlier copy is incomplete. If it remains, the rename fails.
        let _ = fs::remove_dir_all(&dir);
        fs::rename(new, &dir).map_err(error_at(&dir))?;
        Ok(Image { id, dir })
    }

    /// Checks that the files still have the digest in the image's name.
    pub fn verify(&self) -> Result<(), ExactError> {
        if id_of(&self.dir)? == self.id {
            Ok(())
        } else {
            Err(ExactError::Changed(
                self.dir.clone(),
                "remove this image, and replay from a bundle",
            ))
        }
    }

    pub fn manifest(&self) -> Result<Manifest, ExactError> {
        let path = self.dir.join(MANIFEST);
        serde_json::from_slice(&fs::read(&path).map_err(error_at(&path))?).map_err(error_at(&path))
    }
}

fn id_of(dir: &Path) -> Result<String, ExactError> {
    let digests = FILES
        .iter()
        .map(|name| digest(&dir.join(name)).map_err(error_at(&dir.join(name))));
    Ok(id_from(&digests.collect::<Result<String, _>>()?))
}

/// The id of an image, from the concatenated digests of its [`FILES`].
pub fn id_from(digests: &str) -> String {
    digest_of(digests.as_bytes())[..32].to_owned()
}

/// A digest that changes when a file of the image is added or modified on the host.
fn digest_of_sources(contents: &Contents) -> String {
    let lines = contents.entries.iter().map(|(path, entry)| match entry {
        Entry::Copy(from) => {
            let stamp = from
                .metadata()
                .ok()
                .map(|it| (it.len(), it.mode(), it.modified().ok()));
            format!("{path:?} {stamp:?}\n")
        }
        other => format!("{path:?} {other:?}\n"),
    });
    digest_of(format!("{}{:?}", String::from_iter(lines), contents.manifest.paths).as_bytes())
}

fn build(contents: &Contents, kernel: &Path, root: &Path, to: &Path) -> Result<(), ExactError> {
    let mut bytes = 0;
    for (name, mode) in DIRECTORIES {
        let dir = root.join(name);
        let made = create_dirs(&dir)
            .and_then(|()| fs::set_permissions(&dir, Permissions::from_mode(mode)));
        made.map_err(error_at(&dir))?;
    }
    // Links come last, so that nothing is written through one.
    let (links, files): (Vec<_>, Vec<_>) =
        (contents.entries.iter()).partition(|it| matches!(it.1, Entry::Link(_)));
    for (path, entry) in files.into_iter().chain(links.into_iter().rev()) {
        let staged = stage(entry, &root.join(path.strip_prefix("/").unwrap_or(path)));
        bytes += staged.map_err(error_at(path))?.next_multiple_of(BLOCK) + BLOCK / 2;
    }
    fs::create_dir(to).map_err(error_at(to))?;
    create_disk_image(&to.join(DISK), root, bytes).map_err(error_at(&to.join(DISK)))?;
    let firmware_dirs = output_of(EMULATOR, ["-L", "help"])?;
    for name in [KERNEL, INITRD].into_iter().chain(FIRMWARE) {
        let mut paths = [kernel]
            .into_iter()
            .chain(firmware_dirs.lines().map(Path::new))
            .map(|dir| dir.join(name));
        let from = paths.find(|path| path.is_file()).unwrap_or(name.into());
        fs::copy(&from, to.join(name)).map_err(error_at(&from))?;
    }
    let manifest = serde_json::to_vec_pretty(&contents.manifest).map_err(error_at(to))?;
    fs::write(to.join(MANIFEST), manifest).map_err(error_at(to))
}
