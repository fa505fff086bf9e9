//! Decides which nodes receive a frame, as a learning bridge does. Does no I/O.
//!
//! The Ethernet address of a node's own device is fixed. Any other address, such as the virtual MAC
//! of a VRRP router, is learned separately for each node from the frames that reach it. So during a
//! partition each side reaches its own owner of an address.

use std::collections::BTreeMap;

use super::addresses::{Mac, node_mac};

/// The MAC table's capacity. A full table is cleared, and frames are flooded until it is relearned.
const LEARNED_MAX: usize = 4096;

/// The switch's MAC address table.
#[derive(Default)]
pub(super) struct MacTable {
    /// The last sender that used an address, by receiver and address.
    learned: BTreeMap<(usize, Mac), usize>,
}

impl MacTable {
    /// The only receiver of a frame; `None` for broadcast, multicast and unknown addresses, which
    /// go to every other node.
    pub(super) fn unicast_receiver(
        &self,
        from: usize,
        frame: &[u8],
        nodes: usize,
    ) -> Option<usize> {
        let destination: Mac = *frame.first_chunk()?;
        let owner = usize::from(destination[5]).wrapping_sub(1);
        if owner < nodes && destination == node_mac(owner) {
            return Some(owner);
        }
        self.learned.get(&(from, destination)).copied()
    }

    /// Records the source address of a delivered frame.
    pub(super) fn learn(&mut self, from: usize, to: usize, frame: &[u8]) {
        let Some(&source) = frame[size_of::<Mac>()..].first_chunk() else {
            return;
        };
        let is_group = source[0] & 1 == 1;
        if is_group || source == node_mac(from) {
            return;
        }
        if self.learned.len() >= LEARNED_MAX {
            self.learned.clear();
        }
        self.learned.insert((to, source), from);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_mac_is_learned_per_receiver() {
        let (shared, broadcast) = ([0, 0, 0x5e, 0, 1, 51], [0xff; 6]);
        let mut stations = MacTable::default();
        let to = |destination: Mac| [destination, node_mac(2)].concat();
        assert_eq!(stations.unicast_receiver(2, &to(node_mac(1)), 4), Some(1));
        assert_eq!(stations.unicast_receiver(2, &to(broadcast), 4), None);
        assert_eq!(stations.unicast_receiver(2, &to(shared), 4), None);
        let announcement = [broadcast, shared].concat();
        stations.learn(0, 2, &announcement);
        stations.learn(0, 3, &announcement);
        stations.learn(1, 3, &announcement);
        assert_eq!(stations.unicast_receiver(2, &to(shared), 4), Some(0));
        assert_eq!(stations.unicast_receiver(3, &to(shared), 4), Some(1));
    }
}
