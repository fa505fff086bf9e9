//! Reads the events of one node: from a file, from a command, or from a file through a command.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use cluster::{Node, Pipe, ServiceSpec};
use systems::hooks::EventSource;
use systems::lines::Lines;
use systems::secrets::Secrets;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::line::{self, Origin};
use super::{ObservedLog, POLL};
use crate::run::deploy::{self, EVENTS, NodeDefinition};
use crate::run::error::StageError;
use crate::run::exits::Exits;
use crate::suite::Cell;

/// The longest time between the system's readiness and the start of its sources.
const STARTUP_SLACK_NS: i64 = 60_000_000_000;
const CLOCK_SAMPLES: usize = 10;
const QUOTED_CHARS: usize = 200;

pub(super) struct Source {
    node: Node,
    file: Option<String>,
    command: Option<ServiceSpec>,
    exits: Exits,
    parser: Parser,
}

impl Source {
    pub async fn new(
        cell: &Cell,
        definition: &NodeDefinition,
        events: &EventSource,
        log: &ObservedLog,
        exits: &Exits,
    ) -> Result<Source, StageError> {
        let (node, secrets) = (definition.node.clone(), cell.system.secrets().clone());
        let script = events
            .run
            .as_ref()
            .map(|hook| definition.hook(hook, None))
            .transpose()?;
        let origin = Origin {
            node: node.name().to_owned(),
            has_peers: log.sources > 1,
            zero_ns: time_of_day_at_zero(&node, log)
                .await
                .map_err(StageError::node(&node))?,
            earliest_ns: -cell.start_within.cast_signed() - STARTUP_SLACK_NS,
        };
        let mut command = script.map(|script| deploy::shell(EVENTS, &script, &secrets));
        if let Some(command) = &mut command {
            command
                .env
                .push(("PYTHONUNBUFFERED".to_owned(), "1".to_owned()));
        }
        let parser = Parser {
            origin,
            log: log.clone(),
            secrets,
            lines: Lines::default(),
            count: 0,
        };
        Ok(Source {
            node,
            file: events.follow.clone(),
            command,
            exits: exits.clone(),
            parser,
        })
    }

    /// Reads until it is stopped and up to date, or fails.
    pub async fn run(mut self, stop: watch::Receiver<bool>) {
        let file = self.file.take().map(|path| FollowedFile {
            log: self.parser.log.clone(),
            node: self.node.clone(),
            path,
            offset: 0,
            partial: Vec::new(),
            end: None,
            stop: stop.clone(),
        });
        let result = match (self.command.take(), file) {
            (Some(command), file) => self.read_command(&command, file, &stop).await,
            (None, Some(file)) => self.read_file(file).await,
            (None, None) => Ok(()),
        };
        if let Err(error) = result {
            let log = deploy::log_tail(&self.node, EVENTS).await;
            self.parser
                .log
                .fail(format!("`[events]` on {}: {error}{log}", self.node.name()));
        }
    }

    async fn read_file(&mut self, mut file: FollowedFile) -> Result<(), String> {
        while let Some(lines) = file.next().await? {
            self.parser.take(&lines)?;
        }
        Ok(())
    }

    async fn read_command(
        &mut self,
        command: &ServiceSpec,
        file: Option<FollowedFile>,
        stop: &watch::Receiver<bool>,
    ) -> Result<(), String> {
        let Pipe {
            stdin, mut stdout, ..
        } = self
            .node
            .spawn(command)
            .await
            .map_err(|error| error.to_string())?;
        let (has_input, is_fed) = (file.is_some(), AtomicBool::new(false));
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
                self.parser.take(&bytes)?;
                if !has_input && *stop.borrow() {
                    return Ok(());
                }
            }
            let was_fed = is_fed.load(Ordering::Relaxed);
            self.parser.take(b"\n")?;
            loop {
                match self.exits.of(self.node.name(), EVENTS) {
                    Some(how) if was_fed && how == "exit status 0" => return Ok(()),
                    Some(how) => {
                        return Err(format!("`run` ended ({how}), so events may be missing"));
                    }
                    None => sleep(POLL).await,
                }
            }
        };
        tokio::try_join!(feed, read).map(drop)
    }
}

/// Measures the node's time of day against the log's clock, by the fastest of several round trips.
async fn time_of_day_at_zero(node: &Node, log: &ObservedLog) -> Result<i64, cluster::Error> {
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

/// A file that may not exist yet, and only grows.
struct FollowedFile {
    log: ObservedLog,
    node: Node,
    path: String,
    offset: u64,
    /// The beginning of a line that is still being written.
    partial: Vec<u8>,
    /// Its size when the run ended.
    end: Option<u64>,
    stop: watch::Receiver<bool>,
}

impl FollowedFile {
    /// The next complete lines; `None` when the run is over and all have been read.
    async fn next(&mut self) -> Result<Option<Bytes>, String> {
        loop {
            let (is_stopped, asked_ns) = (*self.stop.borrow(), self.log.now_ns());
            let sizes = self
                .node
                .sizes(&self.path)
                .await
                .map_err(|error| error.to_string())?;
            let size = sizes
                .iter()
                .find(|(path, _)| *path == self.path)
                .map_or(0, |(_, size)| *size);
            if size < self.offset {
                return Err(format!(
                    "{} was truncated or rotated, so events may be missing: only append to it, also after a restart",
                    self.path
                ));
            }
            if is_stopped && self.offset >= *self.end.get_or_insert(size) {
                return Ok(None);
            }
            if size == self.offset {
                let node = self.node.name().to_owned();
                self.log.state().read_until_ns.insert(node, asked_ns);
                let _ = timeout(2 * POLL, self.log.refresh.notified()).await;
                continue;
            }
            let bytes = self
                .node
                .fetch_from(&self.path, self.offset)
                .await
                .map_err(|error| error.to_string())?;
            self.log.state().has_input = true;
            self.offset += bytes.len() as u64;
            self.partial.extend_from_slice(&bytes);
            if let Some(last) = self.partial.iter().rposition(|&byte| byte == b'\n') {
                return Ok(Some(self.partial.drain(..=last).collect()));
            }
        }
    }
}

struct Parser {
    origin: Origin,
    log: ObservedLog,
    secrets: Secrets,
    lines: Lines,
    count: u64,
}

impl Parser {
    /// Adds the complete lines to the log, up to the first malformed one.
    fn take(&mut self, bytes: &[u8]) -> Result<(), String> {
        let mut result = Ok(());
        self.lines.take(bytes, |text| {
            if result.is_err() {
                return;
            }
            self.count += 1;
            result = text.map_err(|error| error.to_string()).and_then(|text| {
                let parsed = line::parse(text, &self.origin, self.log.now_ns());
                parsed
                    .and_then(|op| op.map_or(Ok(()), |op| self.log.add(op)))
                    .map_err(|error| {
                        let text = self
                            .secrets
                            .hide(String::from_utf8_lossy(text).into_owned());
                        format!("{error}\n  {text:.QUOTED_CHARS$}")
                    })
            });
        });
        result.map_err(|error| {
            format!(
                "line {} is malformed (see `schism docs applications`): {error}",
                self.count
            )
        })
    }
}
