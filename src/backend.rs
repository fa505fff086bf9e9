//! Maps backend names and images, as users write them, to cluster backends.

mod needs;
mod probe;

use std::path::PathBuf;

use cluster::{Backend, Engine, GuestImage};
use systems::System;

pub use self::needs::needs;
pub use self::probe::{client_line, client_uses_host, look};
use crate::suite::Cell;

/// Namespaces of this machine.
pub const LOCAL: &str = "local";
/// Machines that exist.
pub const SSH: &str = "ssh";
/// Virtual machines on this machine.
pub const VM: &str = "vm";
/// All backends by name. The others are the commands of container engines.
pub const BACKENDS: &[&str] = &[LOCAL, "docker", "podman", VM, SSH];

/// The backend of this name, where it is one; `image` in place of the system's own, for containers
/// and virtual machines. Which machines there are no suite says, but whoever runs it.
pub fn backend(name: &str, image: Option<&str>, system: &System) -> Option<Backend> {
    let name = BACKENDS.iter().find(|known| **known == name)?;
    match *name {
        LOCAL => return Some(Backend::Local),
        SSH => return Some(Backend::Machines(Vec::new())),
        VM => {
            let own = || guest_image_of(system);
            let image = image.map_or_else(own, |folder| GuestImage {
                folder: folder.into(),
            });
            return Some(Backend::Guests(image));
        }
        _ => {}
    }
    Some(Backend::Containers(Engine {
        command: (*name).to_owned(),
        image: image.map_or_else(|| image_of(system), str::to_owned),
    }))
}

/// The backend for an image where none is named: the path of a directory is a VM image.
pub fn for_image(image: &str) -> &'static str {
    if image.starts_with(['/', '.']) {
        VM
    } else {
        "docker"
    }
}

/// Whether the backend of this name starts its nodes from an image.
pub fn uses_image(name: &str) -> bool {
    name != LOCAL && name != SSH
}

/// What the names of images of ours begin with.
pub const IMAGES: &str = "schism/";

/// The image that `schism image build` makes for a system.
pub fn image_of(system: &System) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let name: String = system.name().chars().map(plain).collect();
    format!("{IMAGES}{}", name.to_ascii_lowercase())
}

/// Where `schism image build` puts the disk and the kernel of a system's virtual machines.
pub fn guest_image_of(system: &System) -> GuestImage {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let home = || std::env::home_dir().unwrap_or_default().join(".cache");
    let cache = cache.filter(|path| path.is_absolute()).unwrap_or_else(home);
    GuestImage {
        folder: cache.join(image_of(system)),
    }
}

/// Its name.
pub fn name(backend: &Backend) -> &str {
    match backend {
        Backend::Local => LOCAL,
        Backend::Containers(engine) => &engine.command,
        Backend::Machines(_) => SSH,
        Backend::Guests(_) => VM,
    }
}

/// Finds what the nodes of some cells are started from.
///
/// # Errors
/// What is missing, and how to get it.
pub async fn have_images(cells: &[Cell]) -> Result<(), cluster::Error> {
    let mut backends = Vec::new();
    for cell in cells {
        let images = cell
            .system
            .roles()
            .iter()
            .filter_map(|role| role.image.clone());
        let of_roles = images.filter_map(|image| match &cell.backend {
            Backend::Containers(engine) => Some(Backend::Containers(Engine {
                image,
                ..engine.clone()
            })),
            _ => None,
        });
        for backend in std::iter::once(cell.backend.clone()).chain(of_roles) {
            if !backends.contains(&backend) {
                backends.push(backend);
            }
        }
    }
    for backend in backends {
        match backend {
            Backend::Containers(engine) => engine.have_image().await?,
            Backend::Guests(image) => image.check()?,
            Backend::Local | Backend::Machines(_) => {}
        }
    }
    Ok(())
}
