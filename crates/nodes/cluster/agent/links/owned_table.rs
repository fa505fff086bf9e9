//! An `nft` process that owns schism's table. The kernel deletes the table when the process exits,
//! so link faults end even if nothing is left to heal them. It needs Linux 5.12.

use std::io::{self, BufRead, BufReader, PipeReader, Write};
use std::process::{Child, Command, Stdio};

use crate::error::Refusal;

/// A command that changes nothing, and the start of its one line of output.
const MARKER: (&str, &str) = ("describe meta mark", "meta expression");

#[derive(Debug)]
pub(super) struct OwnedTable {
    nft: Child,
    output: BufReader<PipeReader>,
}

impl OwnedTable {
    pub fn start() -> Result<OwnedTable, Refusal> {
        let start = || -> io::Result<OwnedTable> {
            let (output, writer) = io::pipe()?;
            #[expect(clippy::disallowed_methods, reason = "it exits with the agent")]
            let mut command = Command::new("/usr/sbin/nft");
            command.arg("--interactive").stdin(Stdio::piped());
            let nft = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
            let output = BufReader::new(output);
            Ok(OwnedTable { nft, output })
        };
        start().map_err(Refusal::io("run nft"))
    }

    /// Runs a script that begins by adding the table, as one transaction.
    pub fn apply(&mut self, script: &str) -> Result<(), Refusal> {
        let script = script.replacen('\n', " { flags owner; }\n", 1);
        let line = Vec::from_iter(script.lines()).join("; ");
        let errors = self.run(&line).map_err(Refusal::io("run nft"))?;
        match errors.first() {
            Some(error) => Err(Refusal::unsupported(format!("nft: {error}"))),
            None => Ok(()),
        }
    }

    /// Runs one line, and returns the lines that it printed.
    fn run(&mut self, line: &str) -> io::Result<Vec<String>> {
        let input = self.nft.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        input.write_all(format!("{line}\n{}\n", MARKER.0).as_bytes())?;
        let mut printed = Vec::new();
        for line in (&mut self.output).lines() {
            match line? {
                line if line.starts_with(MARKER.1) => return Ok(printed),
                line => printed.extend(Some(line).filter(|line| !line.is_empty())),
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}
