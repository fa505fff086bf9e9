//! Puts the cell of one run on the backend that the user chose for the whole search or assessment.

use anyhow::bail;
use cluster::{Backend, Machine};

use crate::definitions::machines;
use crate::definitions::suite::Cell;
use crate::run::attach::Attacher;

/// The hosts that the user named. Without any, a backend creates its own nodes.
#[derive(Default)]
pub struct Hosts {
    /// The hosts of the SSH backend.
    pub machines: Vec<Machine>,
    /// Assigns cells to the cluster of an attach file.
    pub attacher: Option<Attacher>,
}

impl Hosts {
    /// Gives `cell` the backend of `base`. Hosts are assigned again, because the two may differ in their nodes.
    pub fn place(&self, cell: &mut Cell, base: &Cell) -> anyhow::Result<()> {
        cell.cluster.backend.clone_from(&base.cluster.backend);
        cell.cluster.image.clone_from(&base.cluster.image);
        cell.cluster.attach.clone_from(&base.cluster.attach);
        if let Some(attacher) = &self.attacher {
            if let Some(refusal) = attacher.assign(cell)?.into_iter().next() {
                bail!(refusal);
            }
        } else if matches!(cell.cluster.backend, Backend::Machines(_)) {
            let assigned = machines::assign_to_nodes(&self.machines, &cell.roster_with_spares())?;
            cell.cluster.backend = Backend::Machines(assigned);
        }
        Ok(())
    }
}
