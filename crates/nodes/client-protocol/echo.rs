//! The client for `schism bench drive`, which responds to every request immediately.

use std::io::{self, BufRead, Write};

use serde_json::Value;

use crate::protocol::{ClientHello, Reply, Request};

/// Serves the requests on standard input.
///
/// # Errors
/// If a line is no request, or the output is closed.
pub fn respond_until_eof() -> io::Result<()> {
    let mut input = io::BufReader::with_capacity(1 << 16, io::stdin().lock());
    let mut output = io::stdout().lock();
    let mut line = Vec::new();
    let mut responses = Vec::new();
    loop {
        line.clear();
        if input.read_until(b'\n', &mut line)? == 0 {
            return Ok(());
        }
        match Request::parse(line.trim_ascii_end()).map_err(io::Error::other)? {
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
