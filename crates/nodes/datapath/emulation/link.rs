//! One directed link of the switch: decides whether and when each frame is delivered. Does no I/O.
//!
//! Frames that match the same policies share a lane and keep their order within it, so a delay on
//! one port does not hold back the others. Random numbers are drawn only for impairments that are
//! in effect, so adding a kind of impairment does not change which frames a seed drops.
//!
//! Probes pass the same policies as the system's frames, but in queues of their own. A system that
//! saturates a bandwidth limit would otherwise crowd out the probes that verify it.

use std::collections::BTreeMap;

use random::Random;

use crate::links::LinkPolicy;
use crate::ports::PROBE_PORT;
use crate::traffic::{LinkTraffic, PolicyCounts};

pub(super) const ETHERNET_HEAD_BYTES: usize = 14;
/// A bandwidth limit drops frames that would queue for longer than this.
const BACKLOG_NS_MAX: u64 = 1_000_000_000;

/// When a frame is to be delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Schedule {
    pub due_ns: u64,
    /// Whether later frames may overtake it.
    pub reordered: bool,
}

/// The number of copies and the schedule of a frame that is not dropped.
pub(super) struct Delivery {
    pub copies: usize,
    /// `None` to deliver it at once; otherwise [`Link::release_due_frame`] must follow.
    pub schedule: Option<Schedule>,
}

struct Rule {
    policy: LinkPolicy,
    /// The time at which the frames queued by the bandwidth limit finish transmitting, by [`Sender`].
    idle_at_ns: [u64; 2],
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sender {
    System,
    Prober,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LaneKey {
    sender: Sender,
    /// The indices of the rules that match the lane's frames.
    rules: Vec<usize>,
}

#[derive(Default)]
struct Lane {
    held: u64,
    last_due_ns: u64,
}

/// The policies and queues of a link. Frames begin with their Ethernet header.
#[derive(Default)]
pub(super) struct Link {
    rules: Vec<Rule>,
    /// The queues of delayed frames.
    lanes: BTreeMap<LaneKey, Lane>,
    generator: Option<Box<Random>>,
    pub traffic: LinkTraffic,
}

impl Link {
    /// Whether the link has no policies and no delayed frames.
    pub(super) fn is_passthrough(&self) -> bool {
        self.rules.is_empty() && self.lanes.is_empty()
    }

    /// Replaces the policies. Then call [`Link::reschedule_frame`] for every frame in flight.
    pub(super) fn set_policies(&mut self, policies: Vec<LinkPolicy>) {
        let limit = |policy: &LinkPolicy| (policy.ports, policy.bits_per_second);
        let rules = policies.into_iter().map(|policy| {
            let unchanged = self
                .rules
                .iter()
                .find(|rule| limit(&rule.policy) == limit(&policy));
            Rule {
                policy,
                idle_at_ns: unchanged.map_or([0; 2], |rule| rule.idle_at_ns),
            }
        });
        self.rules = rules.collect();
        self.lanes.clear();
    }

    /// Limits a frame in flight to the longest delay that a new frame could get. A partition does
    /// not change when frames are due.
    pub(super) fn reschedule_frame(&mut self, frame: &[u8], schedule: &mut Schedule, now_ns: u64) {
        let (lane, policy) = self.match_rules(frame);
        if !policy.drop {
            let idle = lane
                .rules
                .iter()
                .map(|&at| self.rules[at].idle_at_ns[lane.sender as usize]);
            let longest =
                policy.delay + policy.jitter + policy.reorder_delay * u32::from(schedule.reordered);
            let latest_ns = idle.fold(now_ns, u64::max) + longest.as_nanos() as u64;
            schedule.due_ns = schedule.due_ns.min(latest_ns);
        }
        self.record_queued_frame(lane, *schedule);
    }

    /// Applies the policies to a new frame; `None` drops it. `stream` seeds the link's generator.
    pub(super) fn admit_frame(
        &mut self,
        frame: &[u8],
        now_ns: u64,
        stream: impl FnOnce() -> Random,
    ) -> Option<Delivery> {
        let (lane, policy) = self.match_rules(frame);
        let generator = self.generator.get_or_insert_with(|| Box::new(stream()));
        let mut happens = |probability: f64| probability > 0.0 && generator.chance(probability);
        if policy.drop {
            self.count_frame(&lane, |counts| counts.cut += 1);
            return None;
        }
        if happens(policy.loss) {
            self.count_frame(&lane, |counts| {
                counts.exposed += 1;
                counts.lost += 1;
            });
            return None;
        }
        let copies = 1 + usize::from(happens(policy.duplicate));
        let reordered = happens(policy.reorder);
        let delay_ns = delay_ns(&policy, generator);
        self.count_frame(&lane, |counts| {
            counts.exposed += 1;
            counts.duplicated += u64::from(copies > 1);
            counts.reordered += u64::from(reordered);
        });
        let mut due_ns =
            self.apply_bandwidth_limits(&lane, frame.len() * copies, now_ns)? + delay_ns;
        let ahead = self.lanes.get(&lane);
        if due_ns == now_ns && ahead.is_none() && !reordered {
            return Some(Delivery {
                copies,
                schedule: None,
            });
        }
        due_ns = due_ns.max(ahead.map_or(0, |lane| lane.last_due_ns));
        if reordered {
            due_ns += policy.reorder_delay.as_nanos() as u64;
        }
        let schedule = Schedule { due_ns, reordered };
        self.record_queued_frame(lane, schedule);
        Some(Delivery {
            copies,
            schedule: Some(schedule),
        })
    }

    /// Dequeues a frame that is due. Returns false if the link was partitioned meanwhile.
    pub(super) fn release_due_frame(&mut self, frame: &[u8], schedule: Schedule) -> bool {
        let (key, policy) = self.match_rules(frame);
        if !schedule.reordered
            && let Some(lane) = self.lanes.get_mut(&key)
        {
            lane.held -= 1;
            if lane.held == 0 {
                self.lanes.remove(&key);
            }
        }
        !policy.drop
    }

    /// Updates the traffic counts once per distinct port set that matches a frame. Ignores probes.
    fn count_frame(&mut self, lane: &LaneKey, add: impl Fn(&mut PolicyCounts)) {
        if lane.sender == Sender::Prober {
            return;
        }
        let ports = |&rule: &usize| self.rules[rule].policy.ports;
        for (at, selected) in lane.rules.iter().map(ports).enumerate() {
            if !lane.rules[..at]
                .iter()
                .map(ports)
                .any(|other| other == selected)
            {
                add(self.traffic.counts_for_mut(selected));
            }
        }
    }

    fn record_queued_frame(&mut self, lane: LaneKey, schedule: Schedule) {
        if !schedule.reordered {
            let lane = self.lanes.entry(lane).or_default();
            lane.held += 1;
            lane.last_due_ns = lane.last_due_ns.max(schedule.due_ns);
        }
    }

    /// The time at which a frame clears all matching bandwidth limits; `None` if a queue is full.
    fn apply_bandwidth_limits(&mut self, lane: &LaneKey, bytes: usize, now_ns: u64) -> Option<u64> {
        let queue = lane.sender as usize;
        if lane
            .rules
            .iter()
            .any(|&at| self.rules[at].idle_at_ns[queue] > now_ns + BACKLOG_NS_MAX)
        {
            return None;
        }
        let mut sent_ns = now_ns;
        for &at in &lane.rules {
            let rule = &mut self.rules[at];
            if let Some(rate) = rule.policy.bits_per_second {
                let idle_at_ns = &mut rule.idle_at_ns[queue];
                *idle_at_ns = now_ns.max(*idle_at_ns) + bytes as u64 * 8_000_000_000 / rate;
                sent_ns = sent_ns.max(*idle_at_ns);
            }
        }
        Some(sent_ns)
    }

    /// The lane of a frame, and the combined policy of its rules.
    fn match_rules(&self, frame: &[u8]) -> (LaneKey, LinkPolicy) {
        let ports = transport_ports(frame);
        let ends = ports.as_slice().as_flattened();
        let rules: Vec<usize> = (0..self.rules.len())
            .filter(|&at| self.rules[at].policy.ports.selects(ends))
            .collect();
        let policies = rules.iter().map(|&at| self.rules[at].policy);
        let policy = policies.reduce(|a, b| a.combined(&b)).unwrap_or_default();
        let sender = if is_probe(frame) {
            Sender::Prober
        } else {
            Sender::System
        };
        (LaneKey { sender, rules }, policy)
    }
}

/// Whether a frame is a datagram to an agent's probe port.
pub(super) fn is_probe(frame: &[u8]) -> bool {
    matches!(transport_ports(frame), Some([_, PROBE_PORT]))
        && i32::from(frame[ETHERNET_HEAD_BYTES + 9]) == libc::IPPROTO_UDP
}

/// The source and destination ports of TCP or UDP over IPv4. Only a first fragment has them.
pub(super) fn transport_ports(frame: &[u8]) -> Option<[u16; 2]> {
    let word = |at: usize| Some(u16::from_be_bytes(*frame.get(at..)?.first_chunk()?));
    let ip = ETHERNET_HEAD_BYTES;
    let (ether_type, fragment_offset) = (word(ip - 2)?, word(ip + 6)? & 0x1fff);
    let has_ports = matches!(
        i32::from(*frame.get(ip + 9)?),
        libc::IPPROTO_TCP | libc::IPPROTO_UDP
    );
    if i32::from(ether_type) != libc::ETH_P_IP || fragment_offset != 0 || !has_ports {
        return None;
    }
    let transport = ip + usize::from(frame[ip] & 0xf) * 4;
    Some([word(transport)?, word(transport + 2)?])
}

/// How long a frame is held: the delay, varied by up to the jitter in either direction.
fn delay_ns(policy: &LinkPolicy, generator: &mut Random) -> u64 {
    let delay_ns = policy.delay.as_nanos() as f64;
    let jitter_ns = policy.jitter.as_nanos() as f64;
    if jitter_ns == 0.0 {
        return policy.delay.as_nanos() as u64;
    }
    let varied = delay_ns + jitter_ns * (2.0 * generator.unit() - 1.0);
    varied.max(0.0) as u64
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;
    use std::time::Duration;

    use random::Seed;

    use super::*;

    use params::MS;

    /// A TCP frame of 1000 bits.
    fn tcp_frame(port: u16) -> [u8; 125] {
        let mut frame = [0; 125];
        (frame[12], frame[14], frame[23]) = (8, 0x45, 6);
        frame[36..38].copy_from_slice(&port.to_be_bytes());
        frame
    }

    fn admit_and_get_due_ms(link: &mut Link, port: u16) -> Option<u64> {
        let delivery = link.admit_frame(&tcp_frame(port), 0, || Seed::new(1).stream())?;
        Some(delivery.schedule.map_or(0, |schedule| schedule.due_ns / MS))
    }

    fn delay_policy(ms: u64, ports: &str) -> LinkPolicy {
        LinkPolicy {
            delay: Duration::from_millis(ms),
            ports: ports.parse().unwrap(),
            ..LinkPolicy::CLEAR
        }
    }

    #[test]
    fn overlapping_policies_add_up_only_on_their_ports() {
        let mut link = Link::default();
        let cut = LinkPolicy {
            drop: true,
            ..delay_policy(0, "82")
        };
        link.set_policies(vec![
            delay_policy(1, ""),
            delay_policy(10, "80,81"),
            delay_policy(100, "80"),
            cut,
        ]);
        let due = [80, 81, 82, 83].map(|port| admit_and_get_due_ms(&mut link, port));
        assert_eq!(due, [Some(111), Some(11), None, Some(1)]);
    }

    #[test]
    fn bandwidth_limit_is_shared_by_ports_and_survives_policy_changes() {
        let mut link = Link::default();
        let limit = LinkPolicy {
            bits_per_second: NonZeroU64::new(2500),
            ..LinkPolicy::CLEAR
        };
        link.set_policies(vec![limit]);
        assert_eq!(admit_and_get_due_ms(&mut link, 80), Some(400));
        link.set_policies(vec![limit, delay_policy(1, "80")]);
        let due = [80, 81, 81].map(|port| admit_and_get_due_ms(&mut link, port));
        assert_eq!(due, [Some(801), Some(1200), None]);
        link.set_policies(Vec::new());
        let mut queued = Schedule {
            due_ns: 1200 * MS,
            reordered: false,
        };
        link.reschedule_frame(&tcp_frame(81), &mut queued, MS);
        assert_eq!(queued.due_ns, MS);
        assert!(link.release_due_frame(&tcp_frame(81), queued) && link.is_passthrough());
    }

    #[test]
    fn probes_are_paced_on_a_saturated_link() {
        let mut link = Link::default();
        link.set_policies(vec![LinkPolicy {
            bits_per_second: NonZeroU64::new(2500),
            ..LinkPolicy::CLEAR
        }]);
        while admit_and_get_due_ms(&mut link, 80).is_some() {}
        let mut probe = tcp_frame(PROBE_PORT);
        probe[23] = 17;
        for expected_ms in [400, 800] {
            let delivery = link.admit_frame(&probe, 0, || Seed::new(1).stream());
            assert_eq!(delivery.unwrap().schedule.unwrap().due_ns, expected_ms * MS);
        }
    }

    #[test]
    fn probes_are_not_counted_and_a_partition_masks_a_delay() {
        let mut link = Link::default();
        let cut = |ports| LinkPolicy {
            drop: true,
            ..delay_policy(0, ports)
        };
        link.set_policies(vec![delay_policy(1, ""), cut("80"), cut("80"), cut("90")]);
        let mut probe = tcp_frame(PROBE_PORT);
        (probe[23], probe[35]) = (17, 90);
        assert!(
            link.admit_frame(&probe, 0, || Seed::new(1).stream())
                .is_none()
        );
        let due = [80, 80, 81].map(|port| admit_and_get_due_ms(&mut link, port));
        assert_eq!(due, [None, None, Some(1)]);
        let affected =
            [delay_policy(1, ""), cut("80"), cut("90")].map(|of| link.traffic.affected(&of));
        assert_eq!(affected, [1, 2, 0]);
    }

    #[test]
    fn loss_draws_one_random_number_per_frame() {
        let (mut link, mut stream) = (Link::default(), Seed::new(1).stream());
        link.set_policies(vec![LinkPolicy {
            loss: 0.3,
            ..LinkPolicy::CLEAR
        }]);
        for _ in 0..1000 {
            assert_eq!(
                admit_and_get_due_ms(&mut link, 80).is_none(),
                stream.chance(0.3)
            );
        }
    }

    #[test]
    fn jitter_stays_within_its_bounds() {
        let mut generator = Seed::new(1).stream();
        let policy = LinkPolicy {
            delay: Duration::from_millis(2),
            jitter: Duration::from_millis(3),
            ..LinkPolicy::CLEAR
        };
        let delays: Vec<u64> = (0..10_000)
            .map(|_| delay_ns(&policy, &mut generator))
            .collect();
        assert!(delays.iter().all(|&delay| delay <= 5_000_000));
        assert!(delays.contains(&0), "a fifth of them would be negative");
        assert!(delays.iter().any(|&delay| delay > 4_900_000));
    }
}
