//! A client of conclave's HTTP API.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use schism_client::{Client, Error, Nodes, Op, Value, json};

struct Conclave {
    nodes: Nodes,
    /// The request that releases each held lock, with its session and token.
    leases: HashMap<String, Value>,
}

impl Conclave {
    /// Sends a request once, on a connection of its own.
    fn ask(&self, op: &Op, path: &str, body: Value) -> Result<Value, Error> {
        let connected = TcpStream::connect_timeout(&self.nodes[&op.node].parse()?, op.timeout);
        let mut stream = connected.map_err(|why| Error::Fail(format!("unreachable: {why}")))?;
        stream.set_read_timeout(Some(op.timeout))?;
        let length = body.to_string().len();
        stream.write_all(
            format!("POST {path} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}").as_bytes(),
        )?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let answer: Value = response
            .split_once("\r\n\r\n")
            .ok_or("no response")?
            .1
            .parse()?;
        match answer["error"].as_str() {
            None => {
                // Reports then name the server that answered.
                op.served_by(Some(&op.node), None);
                Ok(answer)
            }
            Some("no-session" | "not-holder") if op.f != "acquire" => {
                Err(Error::Fail("not-held".into()))
            }
            Some(why) if answer["definite"] == true => Err(Error::Fail(why.into())),
            Some(why) => Err(why.into()),
        }
    }
}

impl Client for Conclave {
    fn invoke(&mut self, op: &Op) -> Result<Value, Error> {
        let (key, value) = (&op.key, &op.value);
        let lease = self.leases.get(key).ok_or(Error::Fail("not-held".into()));
        Ok(match op.f.as_str() {
            "read" => self.ask(op, "/kv/get", json!({"key": key}))?["value"].take(),
            "write" => {
                self.ask(op, "/kv/put", json!({"key": key, "value": value}))?;
                value.clone()
            }
            "cas" => {
                self.ask(
                    op,
                    "/kv/cas",
                    json!({"key": key, "old": value[0], "new": value[1]}),
                )?;
                value.clone()
            }
            "acquire" => {
                let opened = self.ask(op, "/session/open", json!({"ttl_ms": value["ttl_ms"]}))?;
                let mut lease = json!({"key": key, "session": opened["session"]});
                let grant = self.ask(op, "/lock/acquire", lease.clone())?;
                lease["token"] = grant["token"].clone();
                self.leases.insert(key.clone(), lease);
                json!({"token": grant["token"]})
            }
            "renew" => {
                self.ask(op, "/session/renew", json!({"session": lease?["session"]}))?;
                Value::Null
            }
            "release" => {
                self.ask(op, "/lock/release", lease?.clone())?;
                self.leases.remove(key);
                Value::Null
            }
            "status" => {
                let status = self.ask(op, "/status", json!({}))?;
                json!({"leader": status["leader"], "term": status["term"]})
            }
            "replica-state" => {
                let dump = self.ask(op, "/dump", json!({}))?;
                json!({"position": dump["applied"], "state": dump["kv"]})
            }
            other => return Err(Error::Fail(format!("unknown-function: {other}"))),
        })
    }
}

fn main() {
    let can = [
        "read",
        "write",
        "cas",
        "acquire",
        "renew",
        "release",
        "status",
        "replica-state",
    ];
    schism_client::serve(&can, &[], |nodes, _hello| {
        Ok(Conclave {
            nodes: nodes.clone(),
            leases: HashMap::new(),
        })
    })
}
