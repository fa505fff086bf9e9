//! Runs clusters of real processes for tests and injects faults into them.
//!
//! Each cluster has its own loopback address, so no outgoing connection can take a port that a
//! killed node needs on restart. Nodes connect through [`LinkProxy`]s, which a test can cut. Tests
//! always wait for an event, with a deadline that only a broken node misses.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener as StdListener};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

/// A timeout that a healthy cluster meets even on a loaded host.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// A program under test, killed when it is dropped.
pub struct ServerProcess {
    arguments: Vec<String>,
    log: PathBuf,
    child: Option<Child>,
}

impl ServerProcess {
    fn new(log: PathBuf, arguments: Vec<String>) -> ServerProcess {
        ServerProcess {
            arguments,
            log,
            child: None,
        }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "a test runs the program that it tests"
    )]
    pub fn start(&mut self) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(&self.log)
            .unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_conclave"));
        self.child = Some(command.args(&self.arguments).stderr(log).spawn().unwrap());
    }

    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    pub fn signal(&self, signal: Signal) {
        let pid = self.child.as_ref().unwrap().id();
        kill(Pid::from_raw(pid as i32), signal).unwrap();
    }

    fn read_proc_file(&self, file: &str) -> String {
        let id = self.child.as_ref().unwrap().id();
        std::fs::read_to_string(format!("/proc/{id}/{file}")).unwrap()
    }

    pub fn cpu_time(&self) -> Duration {
        let stat = self.read_proc_file("stat");
        let fields: Vec<&str> = stat
            .rsplit(')')
            .next()
            .unwrap()
            .split_whitespace()
            .collect();
        let ticks = fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap();
        Duration::from_millis(ticks * 10)
    }

    /// The process's resident memory and CPU time, formatted for display.
    pub fn resource_usage(&self) -> String {
        let status = self.read_proc_file("status");
        let resident = status
            .lines()
            .find_map(|line| line.strip_prefix("VmRSS:"))
            .unwrap();
        format!("{} resident, {:?} of CPU", resident.trim(), self.cpu_time())
    }

    /// The process's standard error so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.log.display(), self.log());
        }
    }
}

/// A TCP proxy from one node to another, which a test can partition.
struct LinkProxy {
    open: watch::Sender<bool>,
}

impl LinkProxy {
    fn new(listener: TcpListener, to: String) -> LinkProxy {
        let (open, opened) = watch::channel(true);
        tokio::spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                let (mut opened, to) = (opened.clone(), to.clone());
                tokio::spawn(async move {
                    if !*opened.borrow_and_update() {
                        return;
                    }
                    let Ok(mut far) = TcpStream::connect(to).await else {
                        return;
                    };
                    tokio::select! {
                        _ = copy_bidirectional(&mut near, &mut far) => {}
                        _ = opened.wait_for(|open| !open) => {}
                    }
                });
            }
        });
        LinkProxy { open }
    }
}

#[derive(Debug, Clone)]
pub struct Reply {
    pub status: u16,
    pub body: Value,
}

impl Reply {
    /// Returns the body; panics unless the status is 200.
    pub fn ok(&self) -> &Value {
        assert_eq!(self.status, 200, "{}", self.body);
        &self.body
    }

    /// An integer field of the body; panics unless the status is 200.
    pub fn int_field(&self, field: &str) -> u64 {
        self.ok()[field].as_u64().unwrap()
    }

    pub fn is_ok(&self) -> bool {
        self.status == 200
    }

    pub fn error(&self) -> &str {
        self.body["error"].as_str().unwrap_or_default()
    }
}

pub struct Connection {
    address: String,
    sender: http1::SendRequest<Full<Bytes>>,
}

impl Connection {
    pub async fn open(address: &str) -> Option<Connection> {
        let stream = TcpStream::connect(address).await.ok()?;
        stream.set_nodelay(true).ok()?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
        tokio::spawn(connection);
        Some(Connection {
            address: address.to_owned(),
            sender,
        })
    }

    /// Sends a request and returns the response without reading its body.
    pub async fn start_request(&mut self, path: &str, body: Value) -> Option<Response<Incoming>> {
        let body = Full::new(Bytes::from(body.to_string()));
        let request = Request::post(path)
            .header("host", &self.address)
            .body(body)
            .unwrap();
        self.sender.send_request(request).await.ok()
    }

    pub async fn call(&mut self, path: &str, body: Value) -> Option<Reply> {
        let response = self.start_request(path, body).await?;
        let status = response.status().as_u16();
        let bytes = response.into_body().collect().await.ok()?.to_bytes();
        Some(Reply {
            status,
            body: serde_json::from_slice(&bytes).ok()?,
        })
    }
}

/// Sends a request on a new connection; `None` on an error or timeout.
pub async fn try_call(address: &str, path: &str, body: Value, limit: Duration) -> Option<Reply> {
    let response = async { Connection::open(address).await?.call(path, body).await };
    timeout(limit, response).await.ok().flatten()
}

/// Polls until `poll` returns a value; panics after [`DEADLINE`].
pub async fn poll_until<T>(what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = poll().await {
            return found;
        }
        assert!(
            started.elapsed() < DEADLINE,
            "timed out waiting until {what}"
        );
        sleep(Duration::from_millis(10)).await;
    }
}

/// Reserves a free port on `ip` until the returned listener is dropped.
fn reserve_port(ip: Ipv4Addr) -> (StdListener, String) {
    let listener = StdListener::bind((ip, 0)).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// An address in 127.0.0.0/8 that no other test uses at the same time.
fn unique_loopback_address(directory: &TempDir) -> Ipv4Addr {
    let name = directory.path().to_string_lossy().into_owned();
    let hash = crc32fast::hash(format!("{name} {}", std::process::id()).as_bytes()).to_be_bytes();
    Ipv4Addr::new(127, hash[0] | 1, hash[1], hash[2].clamp(1, 254))
}

/// A cluster of nodes n1, n2, ..., which methods identify by zero-based index.
pub struct Cluster {
    pub nodes: Vec<ServerProcess>,
    pub clients: Vec<String>,
    links: BTreeMap<(usize, usize), LinkProxy>,
    directory: TempDir,
}

impl Cluster {
    /// Starts a cluster of `size` nodes with these additional flags.
    pub async fn start(size: usize, flags: &[&str]) -> Cluster {
        let directory = tempfile::tempdir().unwrap();
        let ip = unique_loopback_address(&directory);
        let reserved: Vec<_> = (0..size)
            .map(|_| (reserve_port(ip), reserve_port(ip)))
            .collect();
        let peers: Vec<String> = reserved.iter().map(|(peer, _)| peer.1.clone()).collect();
        let clients: Vec<String> = reserved
            .iter()
            .map(|(_, client)| client.1.clone())
            .collect();
        let mut cluster = Cluster {
            nodes: Vec::new(),
            clients,
            links: BTreeMap::new(),
            directory,
        };
        for from in 0..size {
            let mut peer_addresses = Vec::new();
            for (to, peer) in peers.iter().enumerate() {
                if from == to {
                    peer_addresses.push(peer.clone());
                    continue;
                }
                let listener = TcpListener::bind((ip, 0)).await.unwrap();
                peer_addresses.push(listener.local_addr().unwrap().to_string());
                cluster
                    .links
                    .insert((from, to), LinkProxy::new(listener, peer.clone()));
            }
            let program = cluster.node_program(from, &peer_addresses, flags);
            cluster.nodes.push(program);
        }
        drop(reserved);
        cluster.nodes.iter_mut().for_each(ServerProcess::start);
        cluster
    }

    fn node_program(&self, at: usize, peers: &[String], flags: &[&str]) -> ServerProcess {
        let list = |addresses: &[String]| {
            let members = (1..)
                .zip(addresses)
                .map(|(n, address)| format!("n{n}={address}"));
            members.collect::<Vec<_>>().join(",")
        };
        let name = format!("n{}", at + 1);
        let data = self.data_dir(at).to_string_lossy().into_owned();
        let mut arguments: Vec<String> = vec!["serve".into(), "--name".into(), name.clone()];
        arguments.extend(["--data-dir".into(), data, "--peers".into(), list(peers)]);
        arguments.extend(["--clients".into(), list(&self.clients)]);
        arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
        ServerProcess::new(self.directory.path().join(format!("{name}.log")), arguments)
    }

    pub fn data_dir(&self, node: usize) -> PathBuf {
        self.directory.path().join(format!("n{}", node + 1))
    }

    pub fn address(&self, node: usize) -> &str {
        &self.clients[node]
    }

    /// Partitions a node from all others in both directions, or heals the partition.
    pub fn isolate(&self, node: usize, is_blocked: bool) {
        for ((from, to), link) in &self.links {
            if *from == node || *to == node {
                link.open.send_replace(!is_blocked);
            }
        }
    }

    /// Partitions or heals the given directed links.
    pub fn set_links_blocked(&self, links: &[(usize, usize)], is_blocked: bool) {
        for link in links {
            self.links[link].open.send_replace(!is_blocked);
        }
    }

    /// Sends a request to a node; panics if there is no response.
    pub async fn call(&self, node: usize, path: &str, body: Value) -> Reply {
        let reply = try_call(&self.clients[node], path, body, DEADLINE).await;
        reply.unwrap_or_else(|| panic!("n{} did not answer {path}", node + 1))
    }

    /// Sends a request to a node; `None` if there is no response within a second.
    pub async fn try_call(&self, node: usize, path: &str, body: Value) -> Option<Reply> {
        try_call(&self.clients[node], path, body, Duration::from_secs(1)).await
    }

    /// Sends a request to the current leader, retrying on 421, 503 and timeouts.
    pub async fn call_leader(&self, path: &str, body: Value) -> Reply {
        poll_until("the leader answers", async || {
            let leader = self.await_leader().await;
            let limit = Duration::from_secs(10);
            let reply = try_call(&self.clients[leader], path, body.clone(), limit).await?;
            (reply.status != 421 && reply.status != 503).then_some(reply)
        })
        .await
    }

    pub fn spawn_call(&self, node: usize, path: &'static str, body: Value) -> JoinHandle<Reply> {
        let address = self.clients[node].clone();
        tokio::spawn(async move {
            let reply = try_call(&address, path, body, DEADLINE).await;
            reply.expect("the node responds")
        })
    }

    /// Has `writers` concurrent clients write `0..count` to a node, under `key(writer, value)`.
    pub async fn put_concurrently(
        &self,
        node: usize,
        writers: u64,
        count: u64,
        key: fn(u64, u64) -> String,
    ) {
        let mut tasks = JoinSet::new();
        for writer in 0..writers {
            let address = self.clients[node].clone();
            tasks.spawn(async move {
                for n in 0..count {
                    let put = json!({"key": key(writer, n), "value": n});
                    let reply = try_call(&address, "/kv/put", put, DEADLINE).await;
                    reply.unwrap().ok();
                }
            });
        }
        tasks.join_all().await;
    }

    /// Writes a register on the leader; panics unless that succeeds.
    pub async fn put(&self, key: &str, value: impl Into<Value>) {
        let put = json!({"key": key, "value": value.into()});
        self.call_leader("/kv/put", put).await.ok();
    }

    /// Writes a register on one node; panics unless that succeeds.
    pub async fn put_on_node(&self, node: usize, key: &str, value: &str) {
        let put = json!({"key": key, "value": value});
        self.call(node, "/kv/put", put).await.ok();
    }

    pub async fn get(&self, key: &str) -> Value {
        self.call_leader("/kv/get", json!({"key": key})).await.ok()["value"].clone()
    }

    pub async fn open_session(&self, ttl_ms: u64) -> u64 {
        let open = json!({"ttl_ms": ttl_ms});
        self.call_leader("/session/open", open)
            .await
            .int_field("session")
    }

    /// Sends a request about a session to the leader.
    pub async fn send_session_request(&self, path: &str, session: u64) -> Reply {
        self.call_leader(path, json!({"session": session})).await
    }

    pub async fn acquire(&self, key: &str, session: u64) -> Reply {
        let acquire = json!({"key": key, "session": session});
        self.call_leader("/lock/acquire", acquire).await
    }

    /// Asserts that the set `s` has all these elements in the local state of every node.
    pub async fn assert_set_contains(&self, elements: &[u64]) {
        for node in 0..self.nodes.len() {
            let read = json!({"key": "s", "local": true});
            let read = self.call(node, "/set/read", read).await;
            let values: BTreeSet<u64> =
                serde_json::from_value(read.ok()["values"].clone()).unwrap();
            let lost = elements.iter().filter(|v| !values.contains(v)).count();
            assert_eq!(lost, 0, "of {} lost on n{}", elements.len(), node + 1);
        }
    }

    pub async fn term(&self, node: usize) -> u64 {
        self.status(node).await.unwrap()["term"].as_u64().unwrap()
    }

    /// Kills the leader, and restarts it once another node leads.
    pub async fn fail_over(&mut self, leader: usize) {
        self.nodes[leader].kill();
        self.await_leader_among(&self.other_nodes(leader)).await;
        self.nodes[leader].start();
    }

    pub async fn status(&self, node: usize) -> Option<Value> {
        let reply = self.try_call(node, "/status", json!({})).await?;
        Some(reply.ok().clone())
    }

    /// Waits for a node that leads in the highest term and is followed by a majority.
    pub async fn await_leader(&self) -> usize {
        self.await_leader_among(&(0..self.nodes.len()).collect::<Vec<_>>())
            .await
    }

    /// Waits for a leader among `nodes`, which must be a majority.
    pub async fn await_leader_among(&self, nodes: &[usize]) -> usize {
        poll_until("there is a leader", async || {
            let mut reported = BTreeMap::new();
            for node in nodes {
                if let Some(status) = self.status(*node).await {
                    let named = (status["term"].as_u64(), status["leader"].to_string());
                    *reported.entry(named).or_insert(0) += 1;
                }
            }
            let ((_, name), votes) = reported.last_key_value()?;
            let number: usize = name.trim_matches('"').strip_prefix('n')?.parse().ok()?;
            (*votes * 2 > self.nodes.len() && nodes.contains(&(number - 1))).then_some(number - 1)
        })
        .await
    }

    /// Waits until all nodes have the same state, and returns its dump.
    pub async fn wait_until_converged(&self) -> Value {
        poll_until("all nodes have applied the same", async || {
            let mut dumps = Vec::new();
            for node in 0..self.nodes.len() {
                dumps.push(self.try_call(node, "/dump", json!({})).await?.ok().clone());
            }
            dumps
                .windows(2)
                .all(|pair| pair[0] == pair[1])
                .then(|| dumps[0].clone())
        })
        .await
    }

    pub fn other_nodes(&self, node: usize) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|other| *other != node)
            .collect()
    }
}

pub struct VaultServer {
    pub program: ServerProcess,
    pub address: String,
    _directory: TempDir,
}

impl VaultServer {
    pub async fn start(flags: &[&str]) -> VaultServer {
        let directory = tempfile::tempdir().unwrap();
        let (listener, address) = reserve_port(unique_loopback_address(&directory));
        let data = directory.path().join("data").to_string_lossy().into_owned();
        let mut arguments: Vec<String> = vec!["vault".into(), "--listen".into(), address.clone()];
        arguments.extend(["--data-dir".into(), data]);
        arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let mut program = ServerProcess::new(directory.path().join("vault.log"), arguments);
        drop(listener);
        program.start();
        let vault = VaultServer {
            program,
            address,
            _directory: directory,
        };
        vault.wait_until_ready().await;
        vault
    }

    pub async fn wait_until_ready(&self) {
        let limit = Duration::from_secs(1);
        poll_until("the vault answers", async || {
            try_call(&self.address, "/health", json!({}), limit).await
        })
        .await;
    }

    /// Sends a request to the protected resource; panics if there is no response.
    pub async fn call(&self, path: &str, body: Value) -> Reply {
        try_call(&self.address, path, body, DEADLINE)
            .await
            .expect("the vault answers")
    }
}
