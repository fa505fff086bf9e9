//! The names of the cluster and the faults on their lookups, as one node's DNS server knows them. Does no I/O.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Packet, PacketFlag, RCODE, ResourceRecord, TYPE};

use crate::actions::names::Lookup;

/// A resolver that honours it sees a change within a second.
const TTL_S: u32 = 1;

pub(super) struct Zone {
    pub names: Vec<String>,
    pub addresses: Vec<Ipv4Addr>,
    /// By fault number. The highest decides.
    pub faults: BTreeMap<u64, Impairment>,
}

pub(super) struct Impairment {
    pub lookup: Lookup,
    /// The addresses when the fault began.
    pub former: Vec<Ipv4Addr>,
    /// The lookups whose result it has changed.
    pub lookups: u64,
}

pub(super) enum Answer {
    Now(Vec<u8>),
    Withheld,
}

impl Zone {
    /// The addresses are in a network of their own, so that a node's fixed address still serves the harness.
    pub fn new(names: Vec<String>) -> Zone {
        let addresses = (1..)
            .zip(&names)
            .map(|(node, _)| Ipv4Addr::new(10, 10, 0, node))
            .collect();
        Zone {
            names,
            addresses,
            faults: BTreeMap::new(),
        }
    }

    pub fn index_of(&self, node: &str) -> Option<usize> {
        self.names
            .iter()
            .position(|name| name.split('.').next() == Some(node))
    }

    /// `None` for a malformed query. A probe is not counted.
    pub fn answer(&mut self, query: &[u8], is_probe: bool) -> Option<Answer> {
        let query = Packet::parse(query).ok()?;
        let question = query.questions.first()?.clone();
        let name = question.qname.to_string();
        let index = self
            .names
            .iter()
            .position(|it| it.eq_ignore_ascii_case(&name));
        let mut found = index.map(|at| self.addresses[at]).ok_or(RCODE::NameError);
        if let Some((fault, at)) = self.faults.values_mut().next_back().zip(index) {
            let impaired = match fault.lookup {
                Lookup::Stale => Ok(fault.former[at]),
                Lookup::NotFound => Err(RCODE::NameError),
                Lookup::Fail | Lookup::Hang => Err(RCODE::ServerFailure),
            };
            fault.lookups += u64::from(!is_probe && impaired != found);
            found = impaired;
            if fault.lookup == Lookup::Hang {
                return Some(Answer::Withheld);
            }
        }
        let mut reply = Packet::new_reply(query.id());
        reply.set_flags(
            PacketFlag::AUTHORITATIVE_ANSWER
                | PacketFlag::RECURSION_DESIRED
                | PacketFlag::RECURSION_AVAILABLE,
        );
        match found {
            Ok(address) if question.qtype == TYPE::A.into() => {
                reply.answers.push(ResourceRecord::new(
                    question.qname.clone(),
                    CLASS::IN,
                    TTL_S,
                    RData::A(address.into()),
                ))
            }
            Ok(_) => {}
            Err(code) => *reply.rcode_mut() = code,
        }
        reply.questions.push(question);
        reply.build_bytes_vec().ok().map(Answer::Now)
    }
}
