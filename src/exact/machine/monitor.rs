//! A client for QEMU's monitor protocol.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde_json::{Value, json};

const RESPONSE_WITHIN: Duration = Duration::from_secs(120);

pub struct Monitor(BufReader<UnixStream>);

impl Monitor {
    pub fn connect(stream: UnixStream) -> io::Result<Monitor> {
        stream.set_read_timeout(Some(RESPONSE_WITHIN))?;
        let mut monitor = Monitor(BufReader::new(stream));
        monitor.execute("qmp_capabilities")?;
        // This keeps the image and the mailbox out of snapshots.
        let capabilities =
            json!({ "capabilities": [{ "capability": "x-ignore-shared", "state": true }] });
        monitor.call("migrate-set-capabilities", capabilities)?;
        Ok(monitor)
    }

    pub fn execute(&mut self, command: &str) -> io::Result<()> {
        self.call(command, json!({})).map(drop)
    }

    /// Runs a command of the human monitor that prints only errors.
    pub fn execute_line(&mut self, line: &str) -> io::Result<()> {
        let printed = self.call("human-monitor-command", json!({ "command-line": line }))?;
        match printed.as_str().unwrap_or_default().trim() {
            "" => Ok(()),
            error => Err(io::Error::other(format!("{line}: {error}"))),
        }
    }

    fn call(&mut self, command: &str, arguments: Value) -> io::Result<Value> {
        let request = format!(
            "{}\n",
            json!({ "execute": command, "arguments": arguments })
        );
        self.0.get_mut().write_all(request.as_bytes())?;
        for line in (&mut self.0).lines() {
            let mut reply: Value = serde_json::from_str(&line?)?;
            if let Some(error) = reply.get("error") {
                return Err(io::Error::other(format!("{command}: {}", error["desc"])));
            }
            if let Some(value) = reply.get_mut("return") {
                return Ok(value.take());
            }
        }
        Err(io::Error::other("it exited"))
    }
}
