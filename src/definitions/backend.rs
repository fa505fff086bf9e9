//! Maps backend names and images, as users write them, to cluster backends.

use cluster::{Backend, Engine, GuestImage};
use systems::System;

use crate::definitions::suite::Cell;

/// Namespaces on this host.
pub const LOCAL: &str = "local";
/// Existing hosts, reached over SSH.
pub const SSH: &str = "ssh";
/// Virtual machines on this host.
pub const VM: &str = "vm";
/// The names of all backends. `docker` and `podman` are also the engines' commands.
pub const BACKENDS: &[&str] = &[LOCAL, "docker", "podman", VM, SSH];

/// Looks up a backend by name. `image` overrides the system's default container or VM image. The
/// SSH backend gets its hosts later, from `--machines`.
pub fn by_name(name: &str, image: Option<&str>, system: &System) -> Option<Backend> {
    let name = BACKENDS.iter().find(|known| **known == name)?;
    match *name {
        LOCAL => return Some(Backend::Local),
        SSH => return Some(Backend::Machines(Vec::new())),
        VM => {
            let own = || default_vm_image(system);
            let image = image.map_or_else(own, |folder| GuestImage {
                folder: folder.into(),
            });
            return Some(Backend::Guests(image));
        }
        _ => {}
    }
    Some(Backend::Containers(Engine {
        command: (*name).to_owned(),
        image: image.map_or_else(|| default_image_name(system), str::to_owned),
    }))
}

/// The backend that an image implies: `vm` for a directory path, otherwise `docker`.
pub fn name_implied_by_image(image: &str) -> &'static str {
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

/// The name prefix of the images that schism builds.
pub const IMAGE_PREFIX: &str = "schism/";

/// The name of the image that `schism image build` builds for a system.
pub fn default_image_name(system: &System) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let name: String = system.name().chars().map(plain).collect();
    format!("{IMAGE_PREFIX}{}", name.to_ascii_lowercase())
}

/// The directory in which `schism image build` stores the disk and kernel of a system's VMs.
pub fn default_vm_image(system: &System) -> GuestImage {
    GuestImage {
        folder: systems::software::cache_home().join(default_image_name(system)),
    }
}

/// The kernel package for VMs. The cloud variant has the disk driver built in.
#[cfg(target_arch = "x86_64")]
pub const KERNEL: &str = "linux-image-cloud-amd64";
#[cfg(not(target_arch = "x86_64"))]
pub const KERNEL: &str = "linux-image-cloud-arm64";

/// The name in results of the pods that `--attach` tests.
pub const KUBERNETES: &str = "kubernetes";

/// The name of a backend, as in `--backend`.
pub fn name_of(backend: &Backend) -> &str {
    match backend {
        Backend::Local => LOCAL,
        Backend::Containers(engine) => &engine.command,
        Backend::Machines(_) => SSH,
        Backend::Guests(_) => VM,
    }
}

/// Checks that the container and VM images of the cells exist.
pub async fn check_images_exist(cells: &[Cell]) -> Result<(), cluster::Error> {
    let mut backends = Vec::new();
    for cell in cells {
        let images = cell
            .system
            .roles()
            .iter()
            .filter_map(|role| role.image.clone());
        let of_roles = images.filter_map(|image| match &cell.cluster.backend {
            Backend::Containers(engine) => Some(Backend::Containers(Engine {
                image,
                ..engine.clone()
            })),
            _ => None,
        });
        for backend in std::iter::once(cell.cluster.backend.clone()).chain(of_roles) {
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
