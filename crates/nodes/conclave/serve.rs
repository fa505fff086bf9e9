//! `conclave serve`: a node's command line and startup.

use crate::error::Error;
use crate::faults::Switches;
use crate::handle::Input;
use crate::node::{Config, Node};
use crate::peers::{self, PeerConfig};
use crate::routes::Routes;
use crate::{trace, web};
use clap::Args;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tracing::info;

/// A node's name and one of its addresses, written `n1=10.9.0.1:7101`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's name.
    pub name: String,
    /// Host and port.
    pub address: String,
}

/// The error for text that is not a valid [`Member`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected NAME=HOST:PORT")]
pub struct NoMember;

impl FromStr for Member {
    type Err = NoMember;

    fn from_str(text: &str) -> Result<Member, NoMember> {
        let (name, address) = text.split_once('=').ok_or(NoMember)?;
        if name.is_empty() || !address.contains(':') {
            return Err(NoMember);
        }
        Ok(Member {
            name: name.to_owned(),
            address: address.to_owned(),
        })
    }
}

/// Run one node of a cluster.
#[derive(Args, Clone, Debug)]
pub struct ServeArgs {
    /// This node's name, which must appear in --peers
    #[arg(long)]
    pub name: String,
    /// Directory for the log and snapshots
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// The peer addresses of all nodes, this one included; the same on every node
    #[arg(
        long,
        value_name = "NAME=HOST:PORT",
        value_delimiter = ',',
        required = true
    )]
    pub peers: Vec<Member>,
    /// The client addresses of all nodes; those of other nodes are used only for leader hints
    #[arg(
        long,
        value_name = "NAME=HOST:PORT",
        value_delimiter = ',',
        required = true
    )]
    pub clients: Vec<Member>,
    /// The listen address for peers; defaults to this node's address in --peers
    #[arg(long, value_name = "HOST:PORT")]
    pub listen_peers: Option<String>,
    /// The listen address for clients; defaults to this node's address in --clients
    #[arg(long, value_name = "HOST:PORT")]
    pub listen_clients: Option<String>,
    /// Raft tick interval
    #[arg(long, value_name = "MS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub tick_ms: u64,
    /// Minimum time without a leader before a node campaigns; the maximum is twice this
    #[arg(long, value_name = "MS", default_value_t = 500)]
    pub election_timeout_ms: u64,
    /// Leader heartbeat interval
    #[arg(long, value_name = "MS", default_value_t = 100)]
    pub heartbeat_ms: u64,
    /// Timeout for requests that are waiting for a quorum
    #[arg(long, value_name = "MS", default_value_t = 5000)]
    pub request_timeout_ms: u64,
    /// How many log entries are applied between two snapshots
    #[arg(long, value_name = "ENTRIES", default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_every: u64,
    /// Seeded bugs to enable
    #[command(flatten)]
    pub switches: Switches,
}

/// The members of the cluster, as one node's arguments describe it.
struct Membership {
    me: u64,
    names: BTreeMap<u64, String>,
    peers: BTreeMap<u64, String>,
    clients: BTreeMap<u64, String>,
}

impl Membership {
    /// Assigns Raft ids in the sorted order of the names, so that all nodes agree on them.
    fn from_args(args: &ServeArgs) -> Result<Membership, Error> {
        let mut names: Vec<&str> = args.peers.iter().map(|member| &*member.name).collect();
        names.sort_unstable();
        if names.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(Error::Config("--peers names a node twice".to_owned()));
        }
        let id = |name: &str| {
            let at = names.binary_search(&name).map(|at| at as u64 + 1);
            at.map_err(|_| Error::Config(format!("{name} is not one of the nodes in --peers")))
        };
        let addresses = |members: &[Member]| {
            let addresses = members
                .iter()
                .map(|m| Ok((id(&m.name)?, m.address.clone())));
            addresses.collect::<Result<BTreeMap<u64, String>, Error>>()
        };
        Ok(Membership {
            me: id(&args.name)?,
            peers: addresses(&args.peers)?,
            clients: addresses(&args.clients)?,
            names: (1..)
                .zip(names.iter().map(|name| (*name).to_owned()))
                .collect(),
        })
    }

    /// A checksum of the node names, which identifies the cluster.
    fn digest(&self) -> u64 {
        let mut crc = crc32fast::Hasher::new();
        for name in self.names.values() {
            crc.update(name.as_bytes());
            crc.update(&[0]);
        }
        crc.finalize().into()
    }

    fn listen_address(
        &self,
        explicit: Option<&String>,
        known: &BTreeMap<u64, String>,
    ) -> Result<String, Error> {
        let address = explicit.or_else(|| known.get(&self.me)).cloned();
        address.ok_or_else(|| Error::Config("no client address is given for this node".to_owned()))
    }
}

fn validate_timeouts(args: &ServeArgs) -> Result<(), Error> {
    let (tick, heartbeat, election) = (args.tick_ms, args.heartbeat_ms, args.election_timeout_ms);
    if heartbeat < tick || election < 2 * heartbeat {
        let rule = "--heartbeat-ms must be at least --tick-ms, and --election-timeout-ms at least \
                    twice --heartbeat-ms";
        return Err(Error::Config(rule.to_owned()));
    }
    Ok(())
}

/// Runs a node until it is terminated, in a runtime of its own.
///
/// # Errors
/// The arguments contradict each other, an address cannot be bound, the data directory cannot be
/// used, or the disk fails later on.
pub fn serve(args: ServeArgs) -> Result<(), Error> {
    validate_timeouts(&args)?;
    let cluster = Membership::from_args(&args)?;
    web::single_thread_runtime()?.block_on(run_node(args, cluster))
}

async fn run_node(args: ServeArgs, cluster: Membership) -> Result<(), Error> {
    trace::start(&args.name);
    let clients =
        web::bind(&cluster.listen_address(args.listen_clients.as_ref(), &cluster.clients)?).await?;
    let peers =
        web::bind(&cluster.listen_address(args.listen_peers.as_ref(), &cluster.peers)?).await?;
    let (inputs, input_receiver) = mpsc::unbounded_channel();
    let others = cluster.peers.keys().copied().filter(|id| *id != cluster.me);
    let (outbox, queues) = peers::outbox(others, inputs.clone());
    let config = Config {
        id: cluster.me,
        voters: cluster.names.keys().copied().collect(),
        tick: Duration::from_millis(args.tick_ms),
        election_timeout: Duration::from_millis(args.election_timeout_ms),
        heartbeat: Duration::from_millis(args.heartbeat_ms),
        request_timeout: Duration::from_millis(args.request_timeout_ms),
        snapshot_every: args.snapshot_every,
        switches: args.switches,
    };
    let (node, handle) = Node::open(&args.data_dir, config, outbox, inputs.clone())?;
    let stopped = spawn_node(node, input_receiver)?;
    connect_peers(&args, &cluster, queues, peers, &inputs);
    let switches = args.switches.flags().join(",");
    info!(switches = %switches, "serves");
    let routes = Routes {
        handle,
        id: cluster.me,
        names: cluster.names,
        addresses: cluster.clients,
        watch_gap: args.switches.watch_gap,
    };
    tokio::select! {
        result = stopped => result.unwrap_or(Err(Error::Died("raft"))),
        () = web::serve(clients, routes) => Ok(()),
    }
}

/// Runs the node on its own thread, so that disk waits do not block network I/O.
fn spawn_node(
    node: Node,
    inputs: mpsc::UnboundedReceiver<Input>,
) -> Result<oneshot::Receiver<Result<(), Error>>, Error> {
    let start_error = Error::start_error_mapper("raft thread");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let runtime = runtime.map_err(&start_error)?;
    let (result_sender, result) = oneshot::channel();
    let thread = std::thread::Builder::new().name("raft".to_owned());
    // A panic drops the sender, which makes the process exit too.
    thread
        .spawn(move || result_sender.send(runtime.block_on(node.run(inputs))))
        .map_err(start_error)?;
    Ok(result)
}

fn connect_peers(
    args: &ServeArgs,
    cluster: &Membership,
    queues: peers::Queues,
    listener: TcpListener,
    inputs: &mpsc::UnboundedSender<Input>,
) {
    let election_timeout = Duration::from_millis(args.election_timeout_ms);
    let peer_config = PeerConfig {
        me: cluster.me,
        digest: cluster.digest(),
        election_timeout,
    };
    for (id, queue) in queues {
        let address = cluster.peers[&id].clone();
        tokio::spawn(peers::dial(id, address, peer_config, queue, inputs.clone()));
    }
    tokio::spawn(peers::accept(listener, peer_config, inputs.clone()));
}
