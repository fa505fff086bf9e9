//! The virtual machine backend: each node is a QEMU guest on this host, with its own kernel and
//! clocks.
//!
//! ```text
//! image.rs         the disk and kernel, built by `schism image build`
//! config_drive.rs  a second disk with the schism executable and the shared files
//! disk.rs          writes a directory to a disk image
//! emulator.rs      the QEMU command line
//! ports.rs         sandbox side: a switch port and a QEMU process per guest
//! guest.rs         guest side: setup before the agent runs
//! suspension.rs    pausing and resuming a guest
//! ```
//!
//! QEMU runs in a sandbox, like the nodes of the local backend (see `../local/sandbox.rs`), so its
//! processes and devices do not outlive the controller. A guest's disk writes go to an unlinked
//! file. A guest sees its own files, the executable and the shared files at the same paths as the
//! controller.

pub(crate) mod config_drive;
pub(crate) mod disk;
pub(crate) mod emulator;
pub(crate) mod guest;
pub(crate) mod image;
pub(super) mod ports;
pub(crate) mod suspension;

use std::path::Path;

use self::config_drive::ConfigDrive;
use self::image::GuestImage;
use self::suspension::Guest;
use super::files::log_tail;
use super::local::protocol::NodeKind;
use super::local::{Sandbox, prepare_nodes};
use crate::cluster::Cluster;
use crate::error::Error;
use crate::spec::ClusterSpec;

pub(crate) async fn create(spec: &ClusterSpec, image: &GuestImage) -> Result<Cluster, Error> {
    image.check()?;
    let commands = Vec::new();
    let (mut setup, inherited, mut made) = prepare_nodes(spec, NodeKind::Guests { commands })?;
    for node in &mut made {
        node.copies = Some(node.dir.clone());
    }
    let config_drive = ConfigDrive::pack(spec, &setup.nodes).await?;
    let disk = config_drive.disk();
    let commands = (0..made.len()).map(|index| emulator::qemu_command(image, &disk, index));
    let commands = commands.collect();
    setup.made_of = NodeKind::Guests { commands };
    let sandbox = Sandbox::start(spec.exe.as_deref(), &spec.dir, setup, inherited).await?;
    let cluster = Cluster::assemble(Box::new(sandbox), made).await;
    let mut cluster = cluster.map_err(|error| add_log_to_error(&spec.dir, error))?;
    for node in cluster.nodes() {
        node.initialize_wall_clock().await?;
    }
    let guests = cluster
        .nodes()
        .iter()
        .map(|node| Guest::open(node, &emulator::pid_file(&disk, node.index())));
    cluster.guests = guests.collect::<Result<_, _>>()?;
    Ok(cluster)
}

/// Adds the end of a guest's console output to the error for its exit.
fn add_log_to_error(dir: &Path, error: Error) -> Error {
    match error {
        Error::Closed(name) => Error::Guest {
            why: format!(
                "exited during startup{}",
                log_tail(&dir.join(&name).with_extension("agent.log"))
            ),
            name,
        },
        other => other,
    }
}
