//! The set of TCP and UDP ports to which a network fault is limited.

use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroU16;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The UDP port on which every agent receives probes.
pub const PROBE_PORT: u16 = 7;

/// The maximum number of ports. A fixed capacity keeps link policies `Copy`.
const PORTS_MAX: usize = 8;

/// Up to eight ports, parsed from a list such as `2379,2380`. The empty list selects all traffic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports([Option<NonZeroU16>; PORTS_MAX]);

impl Ports {
    /// All traffic, including protocols without ports.
    pub const ALL: Ports = Ports([None; PORTS_MAX]);

    /// The listed ports in ascending order; none for [`Ports::ALL`].
    pub fn listed(self) -> impl Iterator<Item = u16> {
        self.0.into_iter().flatten().map(NonZeroU16::get)
    }

    /// Whether traffic with these source and destination ports matches.
    #[must_use]
    pub fn selects(self, ends: &[u16]) -> bool {
        self == Ports::ALL || self.listed().any(|port| ends.contains(&port))
    }
}

impl FromStr for Ports {
    type Err = String;

    fn from_str(text: &str) -> Result<Ports, String> {
        if text.is_empty() {
            return Ok(Ports::ALL);
        }
        let listed: Result<BTreeSet<NonZeroU16>, _> =
            text.split(',').map(|port| port.trim().parse()).collect();
        let listed = listed.map_err(|_| {
            format!("expected ports from 1 to 65535, separated by commas, found `{text}`")
        })?;
        if listed.len() > PORTS_MAX {
            return Err(format!(
                "expected at most {PORTS_MAX} ports, found {}",
                listed.len()
            ));
        }
        if listed.iter().any(|port| port.get() == PROBE_PORT) {
            return Err(format!("{PROBE_PORT} is reserved for link probes"));
        }
        let mut listed = listed.into_iter();
        Ok(Ports(std::array::from_fn(|_| listed.next())))
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed: Vec<String> = self.listed().map(|port| port.to_string()).collect();
        f.write_str(&listed.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_normalized_and_validated() {
        let ports: Ports = "2380, 2379,2380".parse().unwrap();
        assert_eq!(ports.to_string(), "2379,2380");
        assert!(ports.selects(&[40000, 2379]));
        assert!(!ports.selects(&[40000, 5432]) && !ports.selects(&[]));
        for bad in ["0", "65536", "7", "80,", "http", "1,2,3,4,5,6,8,9,10"] {
            assert!(bad.parse::<Ports>().is_err(), "{bad}");
        }
    }
}
