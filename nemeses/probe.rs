//! Verifies network faults with datagrams between agents and the network's drop counters.
//!
//! Probes are sent on every affected link and on one healthy control link. A partition is verified
//! only if the network counted the probes as dropped, none arrived, and the control probes did.
//! Links are probed concurrently, which takes milliseconds. If the link matrix changes meanwhile
//! (another fault was injected or healed), the result is discarded and probing is repeated.
//!
//! A fault that is limited to ports is probed from each of them, and from the agent's own port,
//! which it must not affect. Links of a Kubernetes pod that is being replaced cannot be probed.
//!
//! Between pods, partitions are also probed on the system's own ports, and all faults only there if
//! a network policy drops the datagrams (`probe/connections.rs`).

mod bursts;
mod connections;

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::{Error, LinkPolicy, Ports, ProbeBurst};
use futures_util::future::{join_all, try_join_all};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

pub(crate) use self::bursts::Symptom;
use crate::evidence::{Evidence, Proof};
use crate::installed::{ClusterChanges, LinkSnapshot};
pub(crate) use crate::routes::PROBES;
use crate::routes::Routes;

type Link = (String, String);

/// The maximum number of probing rounds if the link matrix keeps changing.
const ROUNDS_MAX: usize = 5;
/// How long to wait for datagrams.
const ARRIVAL_TIMEOUT: Duration = Duration::from_millis(1500);
/// The interval between checks for arrivals.
const POLL_INTERVAL: Duration = Duration::from_millis(3);

/// One round of probes, during which the link policies must not change.
struct Round<'a> {
    installed: &'a ClusterChanges,
    /// The links of the fault.
    links: &'a BTreeSet<Link>,
    merged: &'a LinkSnapshot,
}

/// The probe results for one link.
#[derive(Debug, Clone)]
struct ProbeCounts {
    link: Link,
    sent: u32,
    received: u64,
    dropped: u64,
}

impl ProbeCounts {
    fn to_json(&self) -> Value {
        let (link, sent) = (link_name(&self.link), self.sent);
        json!({ "link": link, "sent": sent, "received": self.received, "dropped": self.dropped })
    }
}

fn format_count_and_noun(links: usize, what: &str) -> String {
    let plural = if links == 1 { "" } else { "s" };
    format!("{links} {what}{plural}")
}

fn link_name((from, to): &Link) -> String {
    format!("{from}>{to}")
}

/// The link state that probing must verify.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ExpectedState {
    /// All frames are dropped.
    Cut,
    /// Frames are lost with this probability.
    Lossy(f64),
    /// Frames are delayed by at least about this long.
    Slow(Duration),
    /// Bursts of probes are duplicated, reordered or rate-limited.
    Shows(Symptom),
    /// Bursts of probes arrive unimpaired. Links that another fault affects are skipped.
    Unaffected,
    /// Frames pass again. Links that another fault still affects are skipped.
    Healed,
}

impl ExpectedState {
    fn is_absence_of_fault(self) -> bool {
        matches!(self, ExpectedState::Healed | ExpectedState::Unaffected)
    }
}

/// Probes the links and ports of a fault with this policy for the expected state.
pub(crate) async fn verify_link_state(
    installed: &ClusterChanges,
    links: &BTreeSet<Link>,
    policy: &LinkPolicy,
    expected: ExpectedState,
) -> Proof {
    if policy.ports == Ports::ALL {
        return verify_links_on_port(installed, links, policy, None, expected).await;
    }
    let labelled = |port: Option<u16>, expected| async move {
        let label = port.map_or("other ports".to_owned(), |port| format!("port {port}"));
        let label = |observed: Evidence| {
            Evidence::new(
                format!("{label}: {}", observed.says),
                json!({ "port": port, "probes": observed.facts }),
            )
        };
        let proof = verify_links_on_port(installed, links, policy, port, expected).await;
        proof.map(label).map_err(label)
    };
    let ports = policy
        .ports
        .listed()
        .map(|port| labelled(Some(port), expected));
    let ports: Vec<_> = ports.collect();
    let mut observed = Vec::new();
    if policy.delay.is_zero() {
        // The ports of a link share its drop counter and its bandwidth.
        for port in ports {
            observed.push(port.await?);
        }
    } else {
        observed = try_join_all(ports).await?;
    }
    if !expected.is_absence_of_fault() {
        observed.push(labelled(None, ExpectedState::Unaffected).await?);
    }
    let (says, facts): (Vec<_>, Vec<_>) = observed
        .into_iter()
        .map(|observed| (observed.says, observed.facts))
        .unzip();
    Ok(Evidence::new(says.join("; "), json!({ "ports": facts })))
}

async fn verify_links_on_port(
    installed: &ClusterChanges,
    links: &BTreeSet<Link>,
    policy: &LinkPolicy,
    port: Option<u16>,
    expected: ExpectedState,
) -> Proof {
    let probe_error = |error: Error| Evidence::says(format!("cannot probe the links: {error}"));
    for _ in 0..ROUNDS_MAX {
        let mut merged = installed
            .snapshot_link_policies(port)
            .await
            .map_err(probe_error)?;
        let (absent, pod_generation) = installed.access.absent_nodes();
        let links = &without_absent_nodes(links, &absent, &mut merged).map_err(probe_error)?;
        if links.is_empty() && !absent.is_empty() && !expected.is_absence_of_fault() {
            let absent = absent.join(", ");
            return Err(format!("cut short: the pod of {absent} is being replaced").into());
        }
        let round = &Round {
            installed,
            links,
            merged: &merged,
        };
        let routes = installed.access.routes();
        let proof = match expected {
            _ if routes.is_some_and(Routes::blocks_datagrams) => {
                match connections::across(installed, links, port).await {
                    Ok(connections) => connections::verify(installed, connections, expected).await,
                    Err(error) => Err(error),
                }
            }
            ExpectedState::Cut => verify_links_partitioned(round).await,
            ExpectedState::Lossy(loss) => verify_packet_loss(round, loss).await,
            ExpectedState::Slow(least) => verify_added_latency(round, least).await,
            ExpectedState::Shows(symptom) => bursts::verify_symptom_on_links(round, symptom).await,
            ExpectedState::Unaffected => bursts::verify_links_unaffected(round, policy).await,
            ExpectedState::Healed => verify_links_healed(round).await,
        };
        let proof = match (proof, expected) {
            (Ok(Ok(evidence)), ExpectedState::Cut) => {
                verify_connections_blocked(installed, links, port, evidence).await
            }
            (proof, _) => proof,
        };
        if installed.access.absent_nodes().1 != pod_generation {
            continue;
        }
        let proof = proof.map_err(probe_error)?;
        let after = installed
            .snapshot_link_policies(port)
            .await
            .map_err(probe_error)?;
        if after.generation == merged.generation {
            return proof;
        }
    }
    Err(Evidence::says(
        "the links kept changing during probing".to_owned(),
    ))
}

/// The links between present nodes. All others are marked as cut, so that none is a control link.
fn without_absent_nodes(
    links: &BTreeSet<Link>,
    absent: &[String],
    merged: &mut LinkSnapshot,
) -> Result<BTreeSet<Link>, Error> {
    for node in absent {
        for other in merged
            .matrix
            .names()
            .to_vec()
            .iter()
            .filter(|other| *other != node)
        {
            merged.matrix.add(node, other, LinkPolicy::CUT)?;
            merged.matrix.add(other, node, LinkPolicy::CUT)?;
        }
    }
    let is_present = |(from, to): &&Link| !absent.contains(from) && !absent.contains(to);
    Ok(links.iter().filter(is_present).cloned().collect())
}

/// Verifies that no connection passes a cut link through a Kubernetes Service. A connection needs
/// both directions, so it must fail from either end. Returns how many were tried.
async fn verify_services_blocked(
    installed: &ClusterChanges,
    links: &BTreeSet<Link>,
) -> Result<usize, Evidence> {
    let pairs = BTreeSet::from_iter(links.iter().flat_map(|(from, to)| [(from, to), (to, from)]));
    let attempts = pairs.iter().map(async |&(from, to)| {
        let tried = installed.access.connect_through_services(from, to).await;
        match tried.iter().find(|(_, is_connected)| *is_connected) {
            Some((address, _)) => Err(format!(
                "{from} still reaches {to} at its Service {address}"
            )),
            None => Ok(tried.len()),
        }
    });
    Ok(try_join_all(attempts).await?.into_iter().sum())
}

async fn verify_links_partitioned(round: &Round<'_>) -> Result<Proof, Error> {
    let control = pick_unimpaired_control_link(round);
    let watched: Vec<Link> = round.links.iter().chain(&control).cloned().collect();
    let enough = |observed: &[ProbeCounts]| {
        let (cut, control) = observed.split_at(round.links.len());
        cut.iter()
            .all(|observed| observed.dropped >= u64::from(PROBES))
            && control.iter().all(|observed| observed.received > 0)
    };
    let observed = send_and_count_probes(round, &watched, PROBES, enough).await?;
    let (cut, control) = observed.split_at(round.links.len());
    Ok(check_partition_probe_counts(cut, control.first()))
}

/// Adds to the evidence of a partition that no connection passes it, directly or through a Service.
async fn verify_connections_blocked(
    installed: &ClusterChanges,
    links: &BTreeSet<Link>,
    port: Option<u16>,
    mut evidence: Evidence,
) -> Result<Proof, Error> {
    let is_probed = (installed.access.routes()).is_some_and(Routes::blocks_datagrams);
    let direct = connections::across(installed, links, port).await?;
    if !is_probed && !direct.is_empty() {
        match connections::verify(installed, direct, ExpectedState::Cut).await? {
            Ok(more) => evidence.says += &format!("; {}", more.says),
            failed => return Ok(failed),
        }
    }
    if port.is_some() {
        return Ok(Ok(evidence));
    }
    Ok(verify_services_blocked(installed, links)
        .await
        .map(|tried| {
            if tried > 0 {
                evidence.says += &format!("; 0 of {tried} connections through Services succeeded");
            }
            evidence
        }))
}

fn check_partition_probe_counts(cut: &[ProbeCounts], control: Option<&ProbeCounts>) -> Proof {
    let facts = json!({
        "links": cut.iter().map(ProbeCounts::to_json).collect::<Vec<_>>(),
        "control": control.map(ProbeCounts::to_json),
    });
    if let Some(observed) = cut.iter().find(|observed| observed.received > 0) {
        let (link, received, sent) = (link_name(&observed.link), observed.received, observed.sent);
        return Err(Evidence::new(
            format!("{received} of {sent} probes still passed {link}"),
            facts,
        ));
    }
    if let Some(observed) = cut
        .iter()
        .find(|observed| observed.dropped < u64::from(observed.sent))
    {
        let (link, dropped, sent) = (link_name(&observed.link), observed.dropped, observed.sent);
        let says = format!("the network dropped {dropped} frames on {link}, after {sent} probes");
        return Err(Evidence::new(says, facts));
    }
    let control = match control {
        None => "no control link was available".to_owned(),
        Some(observed) if observed.received > 0 => {
            let link = link_name(&observed.link);
            format!("{} of {} passed {link}", observed.received, observed.sent)
        }
        Some(observed) => {
            let link = link_name(&observed.link);
            let says = format!("no probe passed the control link {link}, which is not cut");
            return Err(Evidence::new(says, facts));
        }
    };
    let sent = cut.len() * PROBES as usize;
    let links = format_count_and_noun(cut.len(), "cut link");
    let says = format!("0 of {sent} probes passed {links}; {control}");
    Ok(Evidence::new(says, facts))
}

async fn verify_packet_loss(round: &Round<'_>, loss: f64) -> Result<Proof, Error> {
    // With so many probes the chance that none is lost is below 1 in 10^8.
    let count = (20.0 / loss.max(0.01)).ceil() as u32;
    let open = links_not_partitioned(round);
    let enough = |observed: &[ProbeCounts]| {
        observed
            .iter()
            .all(|observed| observed.received + observed.dropped >= u64::from(count))
    };
    let observed = send_and_count_probes(round, &open, count, enough).await?;
    let facts = json!({ "links": observed.iter().map(ProbeCounts::to_json).collect::<Vec<_>>() });
    // The drop counter alone is not enough: it includes what other faults drop on other ports.
    let is_lossless = |observed: &&ProbeCounts| {
        let policy = round.merged.matrix.get(&observed.link.0, &observed.link.1);
        let duplicates = policy.is_ok_and(|policy| policy.duplicate > 0.0);
        observed.dropped == 0 || (observed.received >= u64::from(count) && !duplicates)
    };
    if let Some(observed) = observed.iter().find(is_lossless) {
        let says = format!(
            "none of {count} probes was lost on {}",
            link_name(&observed.link)
        );
        return Ok(Err(Evidence::new(says, facts)));
    }
    let received: u64 = observed.iter().map(|observed| observed.received).sum();
    let sent = u64::from(count) * observed.len() as u64;
    let says = format!("{received} of {sent} probes passed");
    Ok(append_masked_link_count(round, Evidence::new(says, facts)))
}

async fn verify_added_latency(round: &Round<'_>, least: Duration) -> Result<Proof, Error> {
    let open = links_not_partitioned(round);
    let longest = open
        .iter()
        .filter_map(|(from, to)| round.merged.matrix.get(from, to).ok());
    let longest = longest
        .map(|policy| policy.delay + policy.jitter + policy.reorder_delay)
        .max()
        .unwrap_or_default();
    let lags = open
        .iter()
        .map(|link| measure_delay(round, link, least / 2, longest + ARRIVAL_TIMEOUT));
    let lags = try_join_all(lags).await?;
    let facts = open.iter().zip(&lags).map(|(link, lag)| {
        json!({ "link": link_name(link), "took_ms_min": lag.map(|lag| lag.as_secs_f64() * 1e3) })
    });
    let facts = json!({ "links": facts.collect::<Vec<_>>() });
    for (link, lag) in open.iter().zip(&lags) {
        let link = link_name(link);
        let says = match lag {
            None => format!("no probe passed {link}"),
            Some(lag) if *lag < least / 2 => {
                format!("no probe took at least {:?} on {link}", least / 2)
            }
            Some(_) => continue,
        };
        return Ok(Err(Evidence::new(says, facts)));
    }
    let fastest = lags.iter().flatten().min().map_or(0, Duration::as_millis);
    let says = format!("probes took more than {fastest} ms");
    Ok(append_masked_link_count(round, Evidence::new(says, facts)))
}

async fn verify_links_healed(round: &Round<'_>) -> Result<Proof, Error> {
    let clear = unimpaired_links(round);
    let enough = |observed: &[ProbeCounts]| observed.iter().all(|observed| observed.received > 0);
    let observed = send_and_count_probes(round, &clear, PROBES, enough).await?;
    let facts = json!({ "links": observed.iter().map(ProbeCounts::to_json).collect::<Vec<_>>() });
    if let Some(observed) = observed.iter().find(|observed| observed.received == 0) {
        let says = format!("0 of {PROBES} probes passed {}", link_name(&observed.link));
        return Ok(Err(Evidence::new(says, facts)));
    }
    let received: u64 = observed.iter().map(|observed| observed.received).sum();
    let sent = observed.len() * PROBES as usize;
    let mut says = format!("{received} of {sent} probes pass again");
    if clear.len() < round.links.len() {
        let others = round.links.len() - clear.len();
        says += &format!("; {others} links are still affected by other faults");
    }
    Ok(Ok(Evidence::new(says, facts)))
}

/// The links that no other fault cuts, on which probes can therefore arrive.
fn links_not_partitioned(round: &Round<'_>) -> Vec<Link> {
    let matrix = &round.merged.matrix;
    let open = |(from, to): &&Link| matrix.get(from, to).is_ok_and(|policy| !policy.drop);
    round.links.iter().filter(open).cloned().collect()
}

/// The links that no fault affects.
fn unimpaired_links(round: &Round<'_>) -> Vec<Link> {
    let is_clear = |link: &&Link| is_link_unimpaired(round.merged, link);
    round.links.iter().filter(is_clear).cloned().collect()
}

/// Appends to a summary the number of links that could not be probed because another fault cuts
/// them. Fails if no link could be probed.
fn append_masked_link_count(round: &Round<'_>, mut evidence: Evidence) -> Proof {
    let open = links_not_partitioned(round).len();
    if open == 0 {
        let says = "other faults cut all its links at the same time";
        return Err(Evidence::says(says.to_owned()));
    }
    let cut = round.links.len() - open;
    if cut > 0 {
        evidence.says += &format!("; {cut} more links are cut by other faults");
    }
    Ok(evidence)
}

fn is_link_unimpaired(merged: &LinkSnapshot, (from, to): &Link) -> bool {
    merged
        .matrix
        .get(from, to)
        .is_ok_and(|policy| *policy == LinkPolicy::CLEAR)
}

/// A control link without faults, preferably the reverse of a cut link or one with the same
/// receiver.
fn pick_unimpaired_control_link(round: &Round<'_>) -> Option<Link> {
    let names = round.merged.matrix.names();
    let (from, to) = round.links.first()?;
    let all = names
        .iter()
        .flat_map(|a| names.iter().map(move |b| (a.clone(), b.clone())));
    let clear = all.filter(|link| link.0 != link.1 && is_link_unimpaired(round.merged, link));
    clear.max_by_key(|link| {
        let back = link.0 == *to && link.1 == *from;
        // Break ties by name, so that the evidence is deterministic.
        (
            back,
            link.1 == *to,
            link.0 == *from,
            std::cmp::Reverse(link.clone()),
        )
    })
}

async fn send_probes_from_port(
    round: &Round<'_>,
    (from, to): &Link,
    nonce: u64,
    count: u32,
) -> Result<(), Error> {
    let access = &round.installed.access;
    let source_port = round.merged.port;
    if source_port.is_none() {
        return access.send_probes(from, to, nonce, count).await;
    }
    let burst = ProbeBurst {
        nonce,
        count,
        bytes: 0,
        source_port,
    };
    access.send_burst(from, to, burst).await
}

/// Sends probes on all links at once, and counts them until `enough` is satisfied or the timeout
/// expires.
async fn send_and_count_probes(
    round: &Round<'_>,
    links: &[Link],
    count: u32,
    enough: impl Fn(&[ProbeCounts]) -> bool,
) -> Result<Vec<ProbeCounts>, Error> {
    let access = &round.installed.access;
    let nodes = access.nodes();
    let at = |name: &str| {
        let unknown = || Error::UnknownNode(name.to_owned());
        nodes
            .iter()
            .position(|known| known == name)
            .ok_or_else(unknown)
    };
    let ends: Vec<(usize, usize)> = links
        .iter()
        .map(|(from, to)| Ok((at(from)?, at(to)?)))
        .collect::<Result<_, Error>>()?;
    let nonces: Vec<u64> = links.iter().map(|_| round.installed.next_nonce()).collect();
    let before = access.drops().await?;
    let probed = links.iter().zip(&nonces);
    let sends = probed
        .clone()
        .map(|(link, &nonce)| send_probes_from_port(round, link, nonce, count));
    let sent = join_all(sends).await;
    sent.into_iter().collect::<Result<Vec<()>, Error>>()?;
    let deadline = Instant::now() + ARRIVAL_TIMEOUT;
    loop {
        sleep(POLL_INTERVAL).await;
        let drops = access.drops().await?;
        let received = probed
            .clone()
            .map(|((_, to), &nonce)| access.probes_received(to, nonce));
        let received = try_join_all(received).await?;
        let observed: Vec<ProbeCounts> = links
            .iter()
            .zip(&ends)
            .zip(received)
            .map(|((link, &(from, to)), received)| ProbeCounts {
                link: link.clone(),
                sent: count,
                received,
                dropped: drops.at(from, to).saturating_sub(before.at(from, to)),
            })
            .collect();
        if enough(&observed) || Instant::now() >= deadline {
            return Ok(observed);
        }
    }
}

/// The maximum number of attempts to measure a link's delay. On a busy host, the first poll can come
/// after the delayed probes.
const DELAY_TRIES: usize = 6;
/// The number of datagrams per delay measurement; several, because another fault may drop some.
const DELAY_PROBES: u32 = 16;

/// A lower bound on a link's delay: the time of the last poll before a probe arrived. Retries until
/// the bound reaches `wanted`. `None` if no probe arrives.
async fn measure_delay(
    round: &Round<'_>,
    link: &Link,
    wanted: Duration,
    timeout: Duration,
) -> Result<Option<Duration>, Error> {
    let baseline = round.installed.access.baseline_latency(&link.0, &link.1);
    let mut longest = None;
    for _ in 0..DELAY_TRIES {
        let (wanted_in_total, timeout) = (wanted + baseline, timeout + baseline);
        let delay = measure_delay_once(round, link, wanted_in_total, timeout).await?;
        longest = longest.max(delay.map(|delay| delay.saturating_sub(baseline)));
        if longest.is_none_or(|longest| longest >= wanted) {
            break;
        }
    }
    Ok(longest)
}

/// Polls only a few times, because all links are measured at once. Frequent polls on hundreds of
/// links would starve the host, and with it the system under test.
async fn measure_delay_once(
    round: &Round<'_>,
    link: &Link,
    wanted: Duration,
    timeout: Duration,
) -> Result<Option<Duration>, Error> {
    let access = &round.installed.access;
    let nonce = round.installed.next_nonce();
    send_probes_from_port(round, link, nonce, DELAY_PROBES).await?;
    let sent = Instant::now();
    let mut missing = Duration::ZERO;
    sleep(wanted).await;
    while missing < timeout {
        let polled_at = sent.elapsed();
        if access.probes_received(&link.1, nonce).await? > 0 {
            return Ok(Some(missing));
        }
        missing = polled_at;
        sleep(POLL_INTERVAL.max(missing / 5)).await;
    }
    Ok(None)
}
