//! Reads the events of one node: from a file, from a command, or from a file through a command.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, anyhow, bail};
use cluster::{Node, Pipe, ServiceSpec};
use regex::bytes::RegexSet;
use systems::hooks::EventSource;
use systems::lines::Lines;
use systems::secrets::Secrets;
use tokio::sync::watch;
use tokio::time::sleep;

use super::followed::FollowedFile;
use super::line::{self, SourceContext};
use super::log::{ObservedLog, POLL};
use super::matched::{MatchedLine, Patterns, is_claim};
use crate::definitions::suite::Cell;
use crate::run::deploy::{self, EVENTS, NodeDefinition};
use crate::run::error::error_in;
use crate::run::exits::Exits;
use support::error::error_text;

/// The longest time between the system's readiness and the start of its sources.
const STARTUP_SLACK_NS: i64 = 60_000_000_000;
const CLOCK_SAMPLES: usize = 10;
const QUOTED_CHARS: usize = 200;

pub(super) struct EventReader {
    node: Node,
    file: Option<String>,
    command: Option<ServiceSpec>,
    patterns: Option<Patterns>,
    exits: Exits,
    parser: EventParser,
}

impl EventReader {
    pub async fn new(
        cell: &Cell,
        definition: &NodeDefinition,
        events: &EventSource,
        log: &ObservedLog,
        exits: &Exits,
    ) -> anyhow::Result<EventReader> {
        let node = definition.node.clone();
        let secrets = cell.system.secrets().clone();
        let script = events
            .run
            .as_ref()
            .map(|hook| definition.render_hook(hook, None))
            .transpose()?;
        let origin = SourceContext {
            node: node.name().to_owned(),
            has_peers: log.sources > 1,
            zero_ns: wall_clock_offset_ns(&node, log)
                .await
                .map_err(error_in(node.name()))?,
            earliest_ns: -cell.times.start_within.cast_signed() - STARTUP_SLACK_NS,
            time_zone: events.time_zone,
        };
        let mut command = script.map(|script| deploy::shell_service(EVENTS, &script, &secrets));
        if let Some(command) = &mut command {
            command
                .env
                .push(("PYTHONUNBUFFERED".to_owned(), "1".to_owned()));
        }
        let parser = EventParser {
            origin,
            log: log.clone(),
            secrets,
            lines: Lines::default(),
            ignore: events.ignore.clone(),
            ends_with_return: false,
            count: 0,
        };
        Ok(EventReader {
            node,
            file: events.follow.clone(),
            command,
            patterns: Patterns::of(events),
            exits: exits.clone(),
            parser,
        })
    }

    /// Reads events until the source is stopped and up to date, or fails.
    pub async fn run(mut self, stop: watch::Receiver<bool>) {
        let log = self.parser.log.clone();
        let node = self.node.clone();
        let file = self
            .file
            .take()
            .map(|path| FollowedFile::new(log, node, path, stop.clone()));
        let result = match (self.command.take(), file) {
            (Some(command), file) => self.read_command_output(&command, file, &stop).await,
            (None, Some(file)) => match self.patterns.take() {
                Some(patterns) => self.match_file(file, &patterns).await,
                None => self.read_file(file).await,
            },
            (None, None) => Ok(()),
        };
        if let Err(error) = result {
            let log = deploy::log_tail(&self.node, EVENTS).await;
            self.parser.log.record_error(format!(
                "`[events]` on {}: {}{log}",
                self.node.name(),
                error_text(error)
            ));
        }
    }

    async fn read_file(&mut self, mut file: FollowedFile) -> anyhow::Result<()> {
        while let Some(lines) = file.next().await? {
            self.parser.feed(&lines)?;
        }
        Ok(())
    }

    async fn match_file(&self, mut file: FollowedFile, patterns: &Patterns) -> anyhow::Result<()> {
        let EventParser { log, ignore, .. } = &self.parser;
        while let Some(lines) = file.next().await? {
            if file.is_block_buffered() {
                bail!(
                    "the program keeps its output in a buffer, which hides when it worked: flush each line"
                );
            }
            let latest_ns = log.now_ns();
            let lines = lines.split(|byte| b"\r\n".contains(byte));
            for line in lines.filter(|line| !line.is_empty() && !ignore.is_match(line)) {
                let (text, meanings) = patterns.apply(line);
                let node = self.node.name().to_owned();
                if !meanings.is_empty() {
                    log.state().last_lines.remove(&node);
                } else if !text.is_empty() {
                    let mut state = log.state();
                    if is_claim(&text) {
                        state
                            .unmatched_claims
                            .entry(node.clone())
                            .or_insert(latest_ns);
                    }
                    state.last_lines.insert(node, text.clone());
                }
                for meaning in meanings {
                    log.add_line(MatchedLine {
                        node: self.node.name().to_owned(),
                        meaning,
                        text: text.clone(),
                        earliest_ns: file.unwritten_until_ns(),
                        latest_ns,
                    });
                }
            }
        }
        Ok(())
    }

    async fn read_command_output(
        &mut self,
        command: &ServiceSpec,
        file: Option<FollowedFile>,
        stop: &watch::Receiver<bool>,
    ) -> anyhow::Result<()> {
        let Pipe {
            stdin, mut stdout, ..
        } = self.node.spawn(command).await?;
        let has_input = file.is_some();
        let is_fed = AtomicBool::new(false);
        let feed = async {
            if let Some(mut file) = file {
                while let Some(lines) = file.next().await? {
                    // If the command has exited, the reader reports it.
                    let _ = stdin.write(lines).await;
                }
                is_fed.store(true, Ordering::Relaxed);
            }
            drop(stdin);
            Ok(())
        };
        let read = async {
            while let Some(bytes) = stdout.read().await {
                self.parser.feed(&bytes)?;
                if !has_input && *stop.borrow() {
                    return Ok(());
                }
            }
            let was_fed = is_fed.load(Ordering::Relaxed);
            self.parser.feed(b"\n")?;
            loop {
                match self.exits.exit_status(self.node.name(), EVENTS) {
                    Some(how) if was_fed && how == "exit status 0" => return Ok(()),
                    Some(how) => {
                        bail!("`run` ended ({how}), so events may be missing");
                    }
                    None => sleep(POLL).await,
                }
            }
        };
        tokio::try_join!(feed, read).map(drop)
    }
}

/// Measures the node's wall clock against the log's clock, using the fastest of several round
/// trips.
pub(super) async fn wall_clock_offset_ns(
    node: &Node,
    log: &ObservedLog,
) -> Result<i64, cluster::Error> {
    let mut best = (i64::MAX, 0);
    for _ in 0..CLOCK_SAMPLES {
        let asked_ns = log.now_ns();
        let wall_ns = node.wall_clock_ns().await?;
        let trip_ns = log.now_ns() - asked_ns;
        best = best.min((trip_ns, wall_ns - asked_ns - trip_ns / 2));
    }
    let mut state = log.state();
    state.clock_error_ns = state.clock_error_ns.max(best.0.unsigned_abs());
    Ok(best.1)
}

struct EventParser {
    origin: SourceContext,
    log: ObservedLog,
    secrets: Secrets,
    lines: Lines,
    ignore: RegexSet,
    /// Whether the last byte was a carriage return, which a line feed may follow.
    ends_with_return: bool,
    count: u64,
}

impl EventParser {
    /// Adds the complete lines to the log, up to the first malformed one.
    fn feed(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let mut result = Ok(());
        let bytes = normalize_newlines(bytes, &mut self.ends_with_return);
        self.lines.take(&bytes, |text| {
            if result.is_err() {
                return;
            }
            self.count += 1;
            result = text.map_err(anyhow::Error::new).and_then(|text| {
                let text = line::strip_bom_and_nuls(text)?;
                if self.ignore.is_match(text) {
                    return Ok(());
                }
                let parsed = line::parse(text, &self.origin, self.log.now_ns());
                parsed
                    .and_then(|op| op.map_or(Ok(()), |op| self.log.add_operation(op)))
                    .map_err(|error| {
                        let text = self
                            .secrets
                            .hide(String::from_utf8_lossy(text).into_owned());
                        anyhow!("{}\n  {text:.QUOTED_CHARS$}", error_text(error))
                    })
            });
        });
        result.with_context(|| {
            format!(
                "line {} is malformed (see `schism docs events`)",
                self.count
            )
        })
    }
}

/// Converts CRLF and CR to LF.
fn normalize_newlines(bytes: &[u8], after_return: &mut bool) -> Vec<u8> {
    let convert = |&byte: &u8| match (std::mem::replace(after_return, byte == b'\r'), byte) {
        (true, b'\n') => None,
        (_, b'\r') => Some(b'\n'),
        _ => Some(byte),
    };
    bytes.iter().filter_map(convert).collect()
}
