//! The keys `data` and `bandwidth`: how much a cluster stores before its workload starts, and how fast its
//! servers can send that to each other.

use std::num::NonZeroU64;

use anyhow::{Context as _, bail};
use params::SECOND;

const SIZE_UNITS: [(&str, u64); 6] = [
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("kB", 1_000),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
];
const SPEED_UNITS: [(&str, u64); 3] = [
    ("Gbit", 1_000_000_000),
    ("Mbit", 1_000_000),
    ("kbit", 1_000),
];
/// The speed of a synchronization if no link is slower. A server also reads and stores the data, so it
/// rarely reaches the speed of its network.
const USUAL_BITS_PER_SECOND: u64 = 100_000_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Volume {
    pub data_bytes: u64,
    /// The limit on each link between two servers, in each direction.
    pub bits_per_second: Option<NonZeroU64>,
}

/// A number with one of these units, in any case, as a multiple of the base unit.
fn parse_quantity(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let (_, factor) = units
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
    let number: f64 = number.trim().parse().ok()?;
    Some((number * *factor as f64).round() as u64)
}

pub fn parse_size(text: &str) -> anyhow::Result<u64> {
    let bytes = parse_quantity(text, &SIZE_UNITS).context("expected a size such as `50MB`")?;
    if !(1_000..=100_000_000_000).contains(&bytes) {
        bail!("expected a size from 1kB to 100GB");
    }
    Ok(bytes)
}

pub fn parse_speed(text: &str) -> anyhow::Result<NonZeroU64> {
    let text = text.trim_end_matches("/s").replace("bps", "bit");
    let speed = parse_quantity(&text, &SPEED_UNITS)
        .context("expected bits per second, such as `100Mbit`")?;
    NonZeroU64::new(speed)
        .filter(|_| (100_000..=100_000_000_000).contains(&speed))
        .context("expected a bandwidth from 100kbit to 100Gbit")
}

impl Volume {
    /// The speed that reports assume for a synchronization.
    pub fn stated_bits_per_second(self) -> u64 {
        self.bits_per_second
            .map_or(USUAL_BITS_PER_SECOND, NonZeroU64::get)
    }

    /// How long a server may take to receive all data, in whole seconds. Half of that is for headers,
    /// for a log that repeats the data, and for a slow host.
    pub fn transfer_ns(self) -> u64 {
        let speed = self.stated_bits_per_second().min(USUAL_BITS_PER_SECOND);
        (2 * 8 * self.data_bytes).div_ceil(speed) * SECOND
    }

    /// The value of a cell's key `data`.
    pub fn data_text(self) -> Option<String> {
        (self.data_bytes > 0).then(|| format!("{}MB", self.data_bytes as f64 / 1e6))
    }

    /// The value of a cell's key `bandwidth`.
    pub fn bandwidth_text(self) -> Option<String> {
        let speed = self.bits_per_second?;
        Some(format!("{}Mbit", speed.get() as f64 / 1e6))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_speeds_need_a_unit_and_survive_a_plan() {
        for (text, bytes) in [
            ("50MB", 50_000_000),
            ("1.5 gb", 1_500_000_000),
            ("3MiB", 3 << 20),
        ] {
            assert_eq!(parse_size(text).unwrap(), bytes);
            let volume = Volume {
                data_bytes: bytes,
                bits_per_second: None,
            };
            assert_eq!(parse_size(&volume.data_text().unwrap()).unwrap(), bytes);
        }
        for text in ["1600kbit", "1.6Mbit/s", "1.6 Mbps"] {
            assert_eq!(parse_speed(text).unwrap().get(), 1_600_000);
        }
        for text in ["50", "MB", "-1MB", "0GB", "infGB", "1e9GB", "100Mbit"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
        for text in ["100", "10MB/s", "1kbit"] {
            assert!(parse_speed(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_transfer_takes_longer_on_a_slow_link_but_gains_nothing_from_a_fast_one() {
        let seconds = |speed| {
            let volume = Volume {
                data_bytes: 50_000_000,
                bits_per_second: NonZeroU64::new(speed),
            };
            volume.transfer_ns() / SECOND
        };
        assert_eq!([0, 10_000_000, 1_000_000_000].map(seconds), [8, 80, 8]);
        assert_eq!(Volume::default().transfer_ns(), 0);
    }
}
