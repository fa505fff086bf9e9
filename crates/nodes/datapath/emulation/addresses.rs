//! Addresses in the emulated network. All derive from the node's index, so none needs a lookup.

use std::net::Ipv4Addr;

pub type Mac = [u8; 6];

pub fn node_addr(index: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 9, 0, index as u8 + 1)
}

/// A node's address on the direct veth pair, which only the first two nodes can have.
pub fn direct_veth_addr(index: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 9, 1, index as u8 + 1)
}

pub fn node_mac(index: usize) -> Mac {
    [0x02, 0x5c, 0x68, 0x00, 0x00, index as u8 + 1]
}

/// The Ethernet address of the switch's end of a node's veth pair.
pub fn port_mac(index: usize) -> Mac {
    [0x02, 0x5c, 0x68, 0x01, 0x00, index as u8 + 1]
}

/// A node's Ethernet address on the direct veth pair.
pub fn direct_veth_mac(index: usize) -> Mac {
    [0x02, 0x5c, 0x68, 0x02, 0x00, index as u8 + 1]
}
