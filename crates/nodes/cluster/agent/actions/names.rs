//! Starts a node's DNS server, impairs its lookups, and moves the addresses that its names stand for.

mod server;
mod zone;

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use nix::net::if_::if_nametoindex;
use serde_json::json;
use simple_dns::RCODE;
use tokio::sync::OnceCell;

pub(super) use self::server::DnsServer;
use self::zone::{Impairment, Zone};
use super::context::Context;
use crate::actions::names::{Lookup, Names};
use crate::actions::{ActionCall, ActionReport, Stage};
use crate::emulation::addresses::node_mac;
use crate::emulation::netlink::NetlinkBatch;
use crate::error::Refusal;
use crate::lock::lock;

const PREFIX_BITS: u8 = 16;
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// A lookup that has no answer after this time hangs.
const SILENCE: Duration = Duration::from_millis(50);

pub(super) async fn run_stage(
    action: &Names,
    node: &Context<'_>,
    call: &ActionCall,
    server: &OnceCell<Arc<DnsServer>>,
) -> Result<ActionReport, Refusal> {
    match (action, server.get()) {
        (Names::Serve(names), _) => server
            .get_or_try_init(|| start(node, names))
            .await
            .map(|_| ActionReport::default()),
        _ if call.stage == Stage::Prepare => Ok(ActionReport::default()),
        (_, None) => Err(Refusal::unsupported(
            "the cluster has no DNS: set the system parameter `by-name`",
        )),
        (Names::Impair(lookup), Some(server)) => impair(server, *lookup, call).await,
        (Names::Move { node: moved, heir }, Some(server)) => {
            move_address(&mut lock(&server.zone), node.name, moved, heir.as_deref())
        }
    }
}

fn index_of(zone: &Zone, node: &str) -> Result<usize, Refusal> {
    zone.index_of(node)
        .ok_or_else(|| Refusal::unsupported(format!("{node} has no host name")))
}

fn configure_device(change: impl FnOnce(&mut NetlinkBatch, u32)) -> Result<(), Refusal> {
    let configure = || {
        let mut batch = NetlinkBatch::default();
        change(&mut batch, if_nametoindex("eth0")?);
        batch.send_to_kernel()
    };
    configure().map_err(Refusal::io("change the node's addresses"))
}

async fn start(node: &Context<'_>, names: &[String]) -> Result<Arc<DnsServer>, Refusal> {
    // An attached agent shares its device and its mounts with a host. The controller refuses SSH hosts.
    if std::process::id() != 1 {
        return Err(Refusal::unsupported("names need the local backend"));
    }
    let zone = Zone::new(names.to_vec());
    let own = index_of(&zone, node.name)?;
    let address = zone.addresses[own];
    configure_device(|batch, device| {
        batch.add_address(device, address, PREFIX_BITS);
        for (peer, &address) in zone.addresses.iter().enumerate() {
            batch.add_neighbour(device, address, node_mac(peer));
        }
    })?;
    let server = DnsServer::start(zone, node.mounted)
        .await
        .map_err(Refusal::io("start the DNS server"))?;
    let found = tokio::net::lookup_host((names[own].as_str(), 0)).await;
    if found.is_ok_and(|mut all| all.any(|it| it.ip() == address)) {
        Ok(server)
    } else {
        Err(Refusal::unsupported(
            "the C library does not ask the cluster's DNS server; a cache on the host, such as nscd, may answer instead",
        ))
    }
}

async fn impair(
    server: &DnsServer,
    lookup: Lookup,
    call: &ActionCall,
) -> Result<ActionReport, Refusal> {
    if call.stage == Stage::Install {
        let mut zone = lock(&server.zone);
        let former = zone.addresses.clone();
        zone.faults.insert(
            call.fault,
            Impairment {
                lookup,
                former,
                lookups: 0,
            },
        );
    } else if call.stage == Stage::Heal {
        lock(&server.zone).faults.remove(&call.fault);
        server.answer_withheld().await;
    }
    let (name, deciding, lookups) = {
        let zone = lock(&server.zone);
        (
            zone.names[0].clone(),
            zone.faults.values().next_back().map(|it| it.lookup),
            zone.faults.get(&call.fault).map(|it| it.lookups),
        )
    };
    let within = if deciding == Some(Lookup::Hang) {
        SILENCE
    } else {
        ANSWER_WITHIN
    };
    let result = match (
        deciding,
        server::probe(&name, within)
            .await
            .map_err(Refusal::io("look a name up"))?,
    ) {
        (None | Some(Lookup::Stale), Some(Ok(address))) => address.to_string(),
        (Some(Lookup::NotFound), Some(Err(RCODE::NameError))) => "NXDOMAIN".to_owned(),
        (Some(Lookup::Fail), Some(Err(RCODE::ServerFailure))) => "SERVFAIL".to_owned(),
        (Some(Lookup::Hang), None) => "no answer".to_owned(),
        (_, other) => {
            return Err(Refusal::not_verified(format!(
                "a lookup of {name} unexpectedly gave {other:?}"
            )));
        }
    };
    Ok(ActionReport {
        summary: format!("a lookup of {name} gives {result}"),
        facts: json!({ "lookups": lookups }),
    })
}

/// Without an heir, packets to the old address still reach its former owner, which drops them.
fn move_address(
    zone: &mut Zone,
    own: &str,
    moved: &str,
    heir: Option<&str>,
) -> Result<ActionReport, Refusal> {
    let (index, receiver) = (
        index_of(zone, moved)?,
        index_of(zone, heir.unwrap_or(moved))?,
    );
    let old = zone.addresses[index];
    let [a, b, moves, last] = old.octets();
    let moves = moves.checked_add(1).ok_or_else(|| {
        Refusal::unsupported(format!("{moved} has used up its 255 new addresses"))
    })?;
    let new = Ipv4Addr::new(a, b, moves, last);
    configure_device(|batch, device| {
        if own == moved {
            batch.remove_address(device, old, PREFIX_BITS);
            batch.add_address(device, new, PREFIX_BITS);
        } else if Some(own) == heir {
            batch.add_address(device, old, 32);
        }
        batch.add_neighbour(device, new, node_mac(index));
        batch.add_neighbour(device, old, node_mac(receiver));
    })?;
    zone.addresses[index] = new;
    if [old, new].map(|it| UdpSocket::bind((it, 0)).is_ok()) != [Some(own) == heir, own == moved] {
        return Err(Refusal::not_verified(format!(
            "{old} or {new} is on the wrong node"
        )));
    }
    Ok(format!(
        "{} is {new}, and {old} belongs to {}",
        zone.names[index],
        heir.unwrap_or("no node")
    )
    .into())
}
