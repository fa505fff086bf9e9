//! Verifies duplication, reordering and bandwidth limits with bursts of numbered probes. Bursts
//! also verify that other ports are unaffected, and that the links are healed.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::{Error, LinkPolicy, ProbeArrival, ProbeBurst};
use futures_util::future::try_join_all;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    ARRIVAL_TIMEOUT, Link, Round, append_masked_link_count, format_count_and_noun, link_name,
    links_not_partitioned, unimpaired_links,
};
use crate::evidence::{Evidence, Proof};
use crate::installed::ClusterChanges;

/// The number of probes per burst. Over [`TRIES`] bursts, an event of probability 0.05 is missed
/// less than once in 10^8 verifications.
const PROBES: u32 = 64;
const TRIES: usize = 6;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The total size of a probe's Ethernet, IPv4 and UDP headers.
const HEADER_BYTES: u64 = 42;
/// The factor by which the measured rate may exceed a bandwidth limit.
const RATE_TOLERANCE: f64 = 1.5;

/// The observable effect of a fault on a burst.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Symptom {
    Duplicated,
    Reordered,
    /// The burst arrives at no more than this many bits per second.
    Paced(u64),
}

/// Verifies that probes are duplicated, reordered or rate-limited on all links that are not cut.
pub(super) async fn verify_symptom_on_links(
    round: &Round<'_>,
    symptom: Symptom,
) -> Result<Proof, Error> {
    let open = links_not_partitioned(round);
    let probed = open
        .iter()
        .map(async |link| Prober::new(round, link)?.measure_symptom(symptom).await);
    let probed = try_join_all(probed).await?;
    let (what, unit) = match symptom {
        Symptom::Duplicated => ("twice", "duplicates"),
        Symptom::Reordered => ("out of order", "inversions"),
        Symptom::Paced(_) => ("at the limited rate", "bits_per_second"),
    };
    let facts = open
        .iter()
        .zip(&probed)
        .map(|(link, probed)| json!({ "link": link_name(link), unit: probed }));
    let facts = json!({ "links": facts.collect::<Vec<_>>() });
    if let Some(at) = probed.iter().position(Option::is_none) {
        let says = format!("no probes arrived {what} on {}", link_name(&open[at]));
        return Ok(Err(Evidence::new(says, facts)));
    }
    let says = format!(
        "probes arrived {what} on {}",
        format_count_and_noun(open.len(), "link")
    );
    Ok(append_masked_link_count(round, Evidence::new(says, facts)))
}

/// Verifies that the policy `absent` has no effect, on the links that no other fault affects.
pub(super) async fn verify_links_unaffected(
    round: &Round<'_>,
    absent: &LinkPolicy,
) -> Result<Proof, Error> {
    let clear = unimpaired_links(round);
    let mut probed = Vec::new();
    for link in &clear {
        probed.push(Prober::new(round, link)?.verify_policy_absent(absent));
    }
    let probed = try_join_all(probed).await?;
    if let Some(at) = probed.iter().position(|is_free| !is_free) {
        return Ok(Err(format!(
            "probes are impaired on {}",
            link_name(&clear[at])
        )
        .into()));
    }
    let mut says = format!(
        "probes pass unimpaired on {}",
        format_count_and_noun(clear.len(), "link")
    );
    if clear.len() < round.links.len() {
        says += &format!(
            " (other faults affect {})",
            format_count_and_noun(round.links.len() - clear.len(), "link")
        );
    }
    let names: Vec<String> = clear.iter().map(link_name).collect();
    Ok(Ok(Evidence::new(says, json!({ "unimpaired": names }))))
}

/// Sends probe bursts on one link and port.
struct Prober<'a> {
    installed: &'a ClusterChanges,
    link: &'a Link,
    port: Option<u16>,
    /// The combined policy of all faults on this link and port.
    policy: LinkPolicy,
}

impl<'a> Prober<'a> {
    fn new(round: &Round<'a>, link: &'a Link) -> Result<Self, Error> {
        let policy = *round.merged.matrix.get(&link.0, &link.1)?;
        Ok(Prober {
            installed: round.installed,
            link,
            port: round.merged.port,
            policy,
        })
    }

    /// Measures a symptom as duplicates, inversions or bits per second; `None` if no burst shows
    /// it.
    async fn measure_symptom(&self, symptom: Symptom) -> Result<Option<u64>, Error> {
        let limit = match symptom {
            Symptom::Paced(limit) => Some(limit),
            _ => None,
        };
        for _ in 0..TRIES {
            let burst = self.new_burst(limit);
            let extent = |arrivals: &[ProbeArrival]| match symptom {
                Symptom::Duplicated => Some(count_duplicates(arrivals)).filter(|&n| n > 0),
                Symptom::Reordered => Some(count_inversions(arrivals)).filter(|&n| n > 0),
                Symptom::Paced(limit) => self.bit_rate_if_within_limit(limit, &burst, arrivals),
            };
            // A rate is measured over the whole burst.
            let enough = |arrivals: &[ProbeArrival]| limit.is_none() && extent(arrivals).is_some();
            if let Some(extent) = extent(&self.send_burst_and_collect(burst, enough).await?) {
                return Ok(Some(extent));
            }
        }
        Ok(None)
    }

    async fn verify_policy_absent(self, absent: &LinkPolicy) -> Result<bool, Error> {
        let limit = absent.bits_per_second.map(u64::from);
        for _ in 0..TRIES {
            let burst = self.new_burst(limit);
            let is_free = if let Some(limit) = limit {
                let arrivals = self.send_burst_and_collect(burst, |_| false).await?;
                arrivals.len() >= burst.count.min(PROBES) as usize
                    && self
                        .bit_rate_if_within_limit(limit, &burst, &arrivals)
                        .is_none()
            } else if absent.delay.is_zero() {
                let arrivals = self.send_burst_and_collect(burst, |_| false).await?;
                arrivals
                    .iter()
                    .map(|probe| probe.sequence)
                    .eq(0..burst.count)
            } else {
                self.is_faster_than_delayed_port(absent.ports.listed().next())
                    .await?
            };
            if is_free {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Checks that this port is not delayed: its probe must arrive before one sent earlier from the
    /// delayed `source_port`.
    async fn is_faster_than_delayed_port(&self, source_port: Option<u16>) -> Result<bool, Error> {
        let ((from, to), access) = (self.link, &self.installed.access);
        let single = || ProbeBurst {
            count: 1,
            ..self.new_burst(None)
        };
        let delayed = ProbeBurst {
            source_port,
            ..single()
        };
        access.send_burst(from, to, delayed).await?;
        let direct = self.send_burst_and_collect(single(), |_| false).await?;
        let delayed = access.probe_arrivals(to, delayed.nonce).await?;
        Ok(direct
            .first()
            .is_some_and(|direct| delayed.iter().all(|probe| probe.at_ns > direct.at_ns)))
    }

    /// Creates a probe burst. With a bandwidth limit, it is sized to take 200 ms to transmit.
    fn new_burst(&self, limit: Option<u64>) -> ProbeBurst {
        let (count, bytes) = limit.map_or((PROBES, 0), |limit| {
            let total_bytes = limit / 8 / 5;
            let frame_bytes = (total_bytes / 16).clamp(64, 1400);
            (
                (total_bytes / frame_bytes) as u32,
                (frame_bytes - HEADER_BYTES) as u16,
            )
        });
        ProbeBurst {
            nonce: self.installed.next_nonce(),
            count,
            bytes,
            source_port: self.port,
        }
    }

    /// Sends a burst, and collects arrivals until all have arrived, `enough` is satisfied, or the
    /// timeout expires.
    async fn send_burst_and_collect(
        &self,
        burst: ProbeBurst,
        enough: impl Fn(&[ProbeArrival]) -> bool,
    ) -> Result<Vec<ProbeArrival>, Error> {
        let ((from, to), access) = (self.link, &self.installed.access);
        access.send_burst(from, to, burst).await?;
        let longest = self.policy.delay + self.policy.jitter + self.policy.reorder_delay;
        let deadline = Instant::now() + longest + ARRIVAL_TIMEOUT;
        loop {
            sleep(POLL_INTERVAL).await;
            let is_last = Instant::now() >= deadline;
            let arrivals = access.probe_arrivals(to, burst.nonce).await?;
            if is_last || arrivals.len() >= burst.count as usize || enough(&arrivals) {
                return Ok(arrivals);
            }
        }
    }

    /// The measured rate of a burst in bits per second; `None` if it exceeds the limit. Each half
    /// is measured separately, so that a single host stall does not look like a limit.
    fn bit_rate_if_within_limit(
        &self,
        limit: u64,
        burst: &ProbeBurst,
        arrivals: &[ProbeArrival],
    ) -> Option<u64> {
        // Frames that another fault drops use no bandwidth.
        let frame_bits =
            ((u64::from(burst.bytes) + HEADER_BYTES) * 8) as f64 * (1.0 - self.policy.loss);
        let rate = |part: &[ProbeArrival]| {
            let (first, last) = (part.first()?, part.last()?);
            let frames = f64::from(last.sequence.abs_diff(first.sequence));
            let rate = frames * frame_bits * 1e9 / (last.at_ns - first.at_ns) as f64;
            (frames > 0.0 && rate <= limit as f64 * RATE_TOLERANCE).then_some(rate as u64)
        };
        let (early, late) = arrivals.split_at(arrivals.len() / 2);
        Some(rate(early)?.max(rate(late)?))
    }
}

fn count_duplicates(arrivals: &[ProbeArrival]) -> u64 {
    let distinct: BTreeSet<u32> = arrivals.iter().map(|probe| probe.sequence).collect();
    (arrivals.len() - distinct.len()) as u64
}

fn count_inversions(arrivals: &[ProbeArrival]) -> u64 {
    arrivals
        .windows(2)
        .filter(|pair| pair[0].sequence > pair[1].sequence)
        .count() as u64
}
