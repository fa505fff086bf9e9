//! The client for `schism bench drive`, which responds to every request immediately.

use std::io::{BufRead, Write};

use serde_json::Value;
use systems::protocol::{ClientHello, Reply, Request};

use super::error::BenchError;

pub fn respond_until_eof() -> Result<(), BenchError> {
    let mut input = std::io::BufReader::with_capacity(1 << 16, std::io::stdin().lock());
    let mut output = std::io::stdout().lock();
    let mut line = Vec::new();
    let mut responses = Vec::new();
    loop {
        line.clear();
        if input.read_until(b'\n', &mut line)? == 0 {
            return Ok(());
        }
        match Request::parse(line.trim_ascii_end())
            .map_err(|error| BenchError::Client(error.to_string()))?
        {
            Request::Hello(_) => {
                let can = ["read", "write", "cas"].map(str::to_owned).to_vec();
                let hello = ClientHello {
                    renews: None,
                    client: "echo".to_owned(),
                    can,
                    max_in_flight: 65_536,
                };
                Reply::Hello(hello).write(&mut responses);
            }
            Request::Invoke(invoke) => {
                let value = match invoke.f.as_ref() {
                    "read" => Value::from(1),
                    _ => invoke.value.into_owned(),
                };
                Reply::Ok {
                    id: invoke.id,
                    value,
                }
                .write(&mut responses);
            }
        }
        // Requests that arrived together get their responses in one write.
        if input.buffer().is_empty() || responses.len() > 1 << 16 {
            output.write_all(&responses)?;
            output.flush()?;
            responses.clear();
        }
    }
}
