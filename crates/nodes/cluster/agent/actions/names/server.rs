//! A node's DNS server. Each node has its own, so that a partition does not also fail lookups.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, Question, RCODE, TYPE};
use tokio::net::UdpSocket;

use super::zone::{Answer, Zone};
use crate::agent::mounted_files::MountedFiles;
use crate::lock::lock;

const ADDRESS: (Ipv4Addr, u16) = (Ipv4Addr::new(127, 0, 0, 53), 53);
/// The source of the agent's own lookups.
const PROBER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 54);
const WITHHELD_MAX: usize = 4096;

pub(crate) struct DnsServer {
    socket: UdpSocket,
    pub(super) zone: Mutex<Zone>,
    withheld: Mutex<Vec<(Vec<u8>, SocketAddr)>>,
}

impl DnsServer {
    /// Starts the server, and makes it the resolver in the node's mount namespace.
    pub(super) async fn start(zone: Zone, mounted: &MountedFiles) -> io::Result<Arc<DnsServer>> {
        let socket = UdpSocket::bind(ADDRESS).await?;
        let mut files = vec![("/etc/resolv.conf", format!("nameserver {}\n", ADDRESS.0))];
        // Another source, such as systemd-resolved, would ask the host's servers.
        if let Ok(sources) = fs::read_to_string("/etc/nsswitch.conf") {
            let others = sources.lines().filter(|line| !line.starts_with("hosts:"));
            files.push((
                "/etc/nsswitch.conf",
                Vec::from_iter(others.chain(["hosts: files dns\n"])).join("\n"),
            ));
        }
        for (path, content) in files {
            mounted.add(path, content.into_bytes())?;
        }
        let server = Arc::new(DnsServer {
            socket,
            zone: Mutex::new(zone),
            withheld: Mutex::default(),
        });
        tokio::spawn(server.clone().serve());
        Ok(server)
    }

    async fn serve(self: Arc<Self>) {
        let mut buffer = [0; 1500];
        while let Ok((length, from)) = self.socket.recv_from(&mut buffer).await {
            self.respond(&buffer[..length], from).await;
        }
    }

    async fn respond(&self, query: &[u8], from: SocketAddr) {
        let answer = lock(&self.zone).answer(query, from.ip() == PROBER);
        match answer {
            // A resolver repeats a query whose reply is lost.
            Some(Answer::Now(reply)) => drop(self.socket.send_to(&reply, from).await),
            Some(Answer::Withheld) => {
                let mut withheld = lock(&self.withheld);
                withheld.insert(0, (query.to_vec(), from));
                withheld.truncate(WITHHELD_MAX);
            }
            None => {}
        }
    }

    /// Answers the lookups that hang, which would otherwise outlast their fault.
    pub(super) async fn answer_withheld(&self) {
        let withheld = std::mem::take(&mut *lock(&self.withheld));
        for (query, from) in withheld {
            self.respond(&query, from).await;
        }
    }
}

/// Asks the node's server for an address; `None` if it does not answer in time.
pub(super) async fn probe(
    name: &str,
    within: Duration,
) -> io::Result<Option<Result<Ipv4Addr, RCODE>>> {
    let (socket, mut query, mut buffer) = (
        UdpSocket::bind((PROBER, 0)).await?,
        Packet::new_query(1),
        [0; 512],
    );
    query.questions.push(Question::new(
        Name::new_unchecked(name),
        TYPE::A.into(),
        CLASS::IN.into(),
        false,
    ));
    socket
        .send_to(&query.build_bytes_vec().map_err(io::Error::other)?, ADDRESS)
        .await?;
    let Ok(length) = tokio::time::timeout(within, socket.recv(&mut buffer)).await else {
        return Ok(None);
    };
    let reply = Packet::parse(&buffer[..length?]).map_err(io::Error::other)?;
    Ok(Some(match reply.answers.first().map(|it| &it.rdata) {
        Some(RData::A(record)) => Ok(record.address.into()),
        _ => Err(reply.rcode()),
    }))
}
