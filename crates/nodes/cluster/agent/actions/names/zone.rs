//! The names of the cluster and the faults on their lookups, as one node's DNS server knows them. Does no I/O.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, RCODE, ResourceRecord};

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
        let mut found = record(&self.names, &self.addresses, &name);
        if let Some(fault) = self.faults.values_mut().next_back()
            && (found.is_ok() || fault.lookup == Lookup::Stale)
        {
            let impaired = match fault.lookup {
                Lookup::Stale => record(&self.names, &fault.former, &name),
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
            Ok(data) if question.qtype == data.type_code().into() => reply.answers.push(
                ResourceRecord::new(question.qname.clone(), CLASS::IN, TTL_S, data),
            ),
            Ok(_) => {}
            Err(code) => *reply.rcode_mut() = code,
        }
        reply.questions.push(question);
        reply.build_bytes_vec().ok().map(Answer::Now)
    }
}

/// The address of a node's name, or the node's name for the reverse name of its address.
fn record<'z>(
    names: &'z [String],
    addresses: &[Ipv4Addr],
    wanted: &str,
) -> Result<RData<'z>, RCODE> {
    for (name, &address) in names.iter().zip(addresses) {
        if wanted.eq_ignore_ascii_case(name) {
            return Ok(RData::A(address.into()));
        }
        let [a, b, c, d] = address.octets();
        if wanted.eq_ignore_ascii_case(&format!("{d}.{c}.{b}.{a}.in-addr.arpa")) {
            return Ok(RData::PTR(Name::new_unchecked(name).into()));
        }
    }
    Err(RCODE::NameError)
}

#[cfg(test)]
mod tests {
    use simple_dns::{Question, TYPE};

    use super::*;

    fn reverse(zone: &mut Zone, name: &str) -> String {
        let mut query = Packet::new_query(1);
        query.questions.push(Question::new(
            Name::new_unchecked(name),
            TYPE::PTR.into(),
            CLASS::IN.into(),
            false,
        ));
        let Some(Answer::Now(reply)) = zone.answer(&query.build_bytes_vec().unwrap(), false) else {
            return "no answer".to_owned();
        };
        let reply = Packet::parse(&reply).unwrap();
        match reply.answers.first().map(|it| &it.rdata) {
            Some(RData::PTR(name)) => name.0.to_string(),
            _ => format!("{:?}", reply.rcode()),
        }
    }

    #[test]
    fn reverse_lookups_follow_moves_and_faults() {
        for (lookup, expected) in [
            (None, ["NameError", "n1.cluster.test"]),
            (Some(Lookup::Stale), ["n1.cluster.test", "NameError"]),
            (Some(Lookup::Fail), ["NameError", "ServerFailure"]),
            (Some(Lookup::Hang), ["NameError", "no answer"]),
        ] {
            let mut zone = Zone::new(vec!["n1.cluster.test".to_owned()]);
            let former = std::mem::replace(&mut zone.addresses, vec![Ipv4Addr::new(10, 10, 1, 1)]);
            zone.faults.extend(lookup.map(|lookup| {
                (
                    1,
                    Impairment {
                        lookup,
                        former,
                        lookups: 0,
                    },
                )
            }));
            let names = ["1.0.10.10.in-addr.arpa", "1.1.10.10.IN-ADDR.ARPA"];
            assert_eq!(names.map(|it| reverse(&mut zone, it)), expected);
        }
    }
}
