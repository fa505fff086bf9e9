//! Starts, monitors and signals a node's services and client processes. `shim.rs` tracks their
//! process trees and `freeze.rs` pauses them.

mod command;
mod terminal;

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use nix::fcntl::OFlag;
use nix::sys::signal::Signal;
use nix::unistd::pipe2;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::sync::watch;

use super::attached::AttachedService;
use super::blocking::run_blocking;
use super::shim::{self, Program, ServiceProcess, Stdio};
use super::{files, freeze, tree};
use crate::backends::containers::init::container::Container;
use crate::channel::{ChannelEnd, PipeReader, PipeWriter};
use crate::clock::monotonic_ns;
use crate::error::{Refusal, RefusalKind};
use crate::evidence::{FreezeEvidence, KillEvidence, ProcessState, ThawEvidence};
use crate::lock::lock;
use crate::protocol::{AgentEvent, Exit, NodeEventKind, ServiceSpec, service_and_program};

/// How long a tree may take to disappear after SIGKILL.
const KILL_LIMIT: Duration = Duration::from_secs(10);
/// How much is read from a client's standard output at once.
const READ_BYTES: usize = 64 << 10;

/// A started service, which may have exited, optionally narrowed to the processes of one program.
#[derive(Clone)]
pub(super) struct Service {
    shim: i32,
    gone: watch::Receiver<bool>,
    program: Option<String>,
    /// The main process, if it stops the others after SIGTERM.
    supervisor: Option<i32>,
    /// Whether its stdio is relayed to the controller, as for a client or an observer.
    is_relayed: bool,
    /// Set for a service that schism did not start, which has no shim.
    attached: Option<Arc<AttachedService>>,
}

enum Entry {
    /// The name is reserved while the service is launched.
    Starting,
    Started(Service),
}

/// All services of a node, by name.
pub(crate) struct ServiceTable {
    table: Mutex<HashMap<String, Entry>>,
    /// Shell commands that may still have processes.
    commands: Mutex<Vec<Service>>,
    wire: Arc<ChannelEnd>,
}

impl ServiceTable {
    pub(super) fn new(wire: Arc<ChannelEnd>) -> Self {
        Self {
            table: Mutex::default(),
            commands: Mutex::default(),
            wire,
        }
    }

    /// Starts a service; with a stream, its standard input and output are relayed.
    pub(super) async fn start(
        &self,
        dir: &Path,
        spec: ServiceSpec,
        stream: Option<u32>,
    ) -> Result<i32, Refusal> {
        let name = spec.name.clone();
        if let Some(attached) = self.find(&name).ok().and_then(|service| service.attached) {
            return run_blocking(move || attached.start()).await;
        }
        self.await_previous_exit(&name).await?;
        self.reserve_name(&name)?;
        // Open the stream before responding, so that its first data is not lost.
        let relay = stream.map(|id| self.wire.open_stream(id));
        let log = files::confined_path(dir, &spec.log);
        let stops_children = spec
            .env
            .iter()
            .any(|it| it.0 == ServiceSpec::STOPS_CHILDREN);
        let launched = run_blocking(move || launch_service(&spec, &log?, stream.is_some())).await;
        let (launched, ours) = match launched {
            Ok(launched) => launched,
            Err(refusal) => {
                lock(&self.table).remove(&name);
                return Err(refusal);
            }
        };
        if let (Some((writer, reader)), Some((stdin, stdout))) = (relay, ours) {
            tokio::spawn(relay_stdout(stdout, writer));
            tokio::spawn(relay_stdin(reader, stdin));
        }
        let (is_gone, gone) = watch::channel(false);
        let ServiceProcess { shim, pid, status } = launched;
        let service = Service {
            shim,
            gone,
            program: None,
            supervisor: stops_children.then_some(pid),
            is_relayed: stream.is_some(),
            attached: None,
        };
        lock(&self.table).insert(name.clone(), Entry::Started(service));
        tokio::spawn(report_service_exits(
            name,
            pid,
            status,
            is_gone,
            Arc::clone(&self.wire),
        ));
        Ok(pid)
    }

    /// If an earlier service of this name has no processes left, waits for its shim to exit, so
    /// that a caller who saw no processes can restart it.
    async fn await_previous_exit(&self, name: &str) -> Result<(), Refusal> {
        let Ok(mut service) = self.find(name) else {
            return Ok(());
        };
        let target = service.clone();
        if run_blocking(move || target.live_processes())
            .await?
            .is_empty()
        {
            // If the shim outlasts this wait, the start is refused.
            let _ = tokio::time::timeout(KILL_LIMIT, service.wait_until_gone()).await;
        }
        Ok(())
    }

    fn reserve_name(&self, name: &str) -> Result<(), Refusal> {
        if let (_, Some(_)) = service_and_program(name) {
            let message = format!("invalid service name `{name}`: must not contain a slash");
            return Err(Refusal::new(RefusalKind::BadRequest, message));
        }
        let mut table = lock(&self.table);
        let free = match table.get(name) {
            None => true,
            Some(Entry::Starting) => false,
            Some(Entry::Started(service)) => *service.gone.borrow(),
        };
        if !free {
            let message = format!("`{name}` is already running on this node");
            return Err(Refusal::new(RefusalKind::AlreadyRunning, message));
        }
        table.insert(name.to_owned(), Entry::Starting);
        Ok(())
    }

    /// Finds a service by name, or one of its programs, as in `db/patroni`.
    pub(super) fn find(&self, name: &str) -> Result<Service, Refusal> {
        let (name, program) = service_and_program(name);
        match lock(&self.table).get(name) {
            Some(Entry::Started(service)) => Ok(Service {
                program: program.map(str::to_owned),
                ..service.clone()
            }),
            _ => {
                let message = format!("no service `{name}` was started on this node");
                Err(Refusal::new(RefusalKind::NoSuchService, message))
            }
        }
    }

    /// The names of the client and observer programs.
    pub(super) fn client_names(&self) -> Vec<String> {
        let table = lock(&self.table);
        let relayed = table
            .iter()
            .filter(|(_, entry)| matches!(entry, Entry::Started(service) if service.is_relayed));
        relayed.map(|(name, _)| name.clone()).collect()
    }

    /// Registers a service that is already running.
    pub(super) fn register_attached(&self, attached: Arc<AttachedService>) -> Result<(), Refusal> {
        let name = attached.name().to_owned();
        self.reserve_name(&name)?;
        let service = Service {
            shim: 0,
            gone: watch::channel(false).1,
            program: None,
            supervisor: None,
            is_relayed: false,
            attached: Some(attached),
        };
        lock(&self.table).insert(name, Entry::Started(service));
        Ok(())
    }

    pub(super) fn attached_services(&self) -> Vec<Arc<AttachedService>> {
        self.started_services()
            .into_iter()
            .filter_map(|(_, service)| service.attached)
            .collect()
    }

    /// Every service that was ever started, by name.
    pub(super) fn started_services(&self) -> Vec<(String, Service)> {
        let table = lock(&self.table);
        let started = table.iter().filter_map(|(name, entry)| match entry {
            Entry::Started(service) => Some((name.clone(), service.clone())),
            Entry::Starting => None,
        });
        started.collect()
    }

    pub(super) async fn processes(&self, name: &str) -> Result<Vec<ProcessState>, Refusal> {
        let service = self.find(name)?;
        run_blocking(move || {
            if let Some(attached) = &service.attached {
                attached.detect_restart()?;
            }
            service.live_processes()
        })
        .await
    }

    pub(super) async fn freeze(&self, name: &str) -> Result<FreezeEvidence, Refusal> {
        let service = self.find(name)?;
        let name = name.to_owned();
        service.set_paused(true);
        run_blocking(move || {
            let resume_on_exit = || service.attached.iter().for_each(|it| it.resume_on_exit());
            resume_on_exit();
            // Some processes may be new.
            freeze::freeze(&name, &|| service.live_processes()).inspect(|_| resume_on_exit())
        })
        .await
    }

    pub(super) async fn thaw(&self, name: &str) -> Result<ThawEvidence, Refusal> {
        let service = self.find(name)?;
        let name = name.to_owned();
        service.set_paused(false);
        run_blocking(move || {
            let thawed = freeze::thaw(&name, &|| service.live_processes());
            thawed.inspect(|_| service.attached.iter().for_each(|it| it.forget_resumers()))
        })
        .await
    }

    pub(super) async fn kill(&self, name: &str, signal: i32) -> Result<KillEvidence, Refusal> {
        let Ok(signal) = Signal::try_from(signal) else {
            let message = format!("unknown signal {signal}");
            return Err(Refusal::new(RefusalKind::BadRequest, message));
        };
        let service = self.find(name)?;
        if let (Some(attached), None) = (service.attached.clone(), &service.program) {
            return run_blocking(move || attached.kill(signal)).await;
        }
        let target = service.clone();
        let evidence = run_blocking(move || target.signal(signal)).await?;
        if evidence.processes.is_empty() {
            let message = format!("`{name}` has no running process to signal");
            return Err(Refusal::new(RefusalKind::NotRunning, message));
        }
        if signal != Signal::SIGKILL {
            return Ok(evidence);
        }
        self.await_killed(name, service, evidence).await
    }

    pub(super) async fn stop(&self, name: &str, grace: Duration) -> Result<KillEvidence, Refusal> {
        let mut service = self.find(name)?;
        let target = service.clone();
        let owned = name.to_owned();
        let evidence = run_blocking(move || {
            let evidence = target.signal(Signal::SIGTERM)?;
            // A stopped process would only get the signal when it continues.
            freeze::thaw(&owned, &|| target.live_processes())?;
            Ok(evidence)
        })
        .await?;
        if tokio::time::timeout(grace, service.wait_until_gone())
            .await
            .is_ok()
        {
            return Ok(evidence.with_current_state(Signal::SIGTERM));
        }
        let target = service.clone();
        run_blocking(move || target.signal(Signal::SIGKILL)).await?;
        self.await_killed(name, service, evidence).await
    }

    /// Waits until a killed service has exited, and kills any processes that it forks meanwhile.
    /// For a single program, which the service may restart, it waits only for the signalled
    /// processes.
    async fn await_killed(
        &self,
        name: &str,
        mut service: Service,
        evidence: KillEvidence,
    ) -> Result<KillEvidence, Refusal> {
        let target = service.clone();
        let all_killed = async {
            if service.program.is_some() {
                let killed = evidence.clone();
                let until_ns = monotonic_ns() + KILL_LIMIT.as_nanos() as u64;
                return run_blocking(move || {
                    while killed.processes.iter().any(tree::exists) && monotonic_ns() < until_ns {
                        freeze::sleep_briefly();
                    }
                    Ok(())
                })
                .await;
            }
            while tokio::time::timeout(Duration::from_millis(2), service.wait_until_gone())
                .await
                .is_err()
            {
                let target = target.clone();
                run_blocking(move || target.signal(Signal::SIGKILL)).await?;
            }
            Ok::<_, Refusal>(())
        };
        match tokio::time::timeout(KILL_LIMIT, all_killed).await {
            Ok(result) => result.map(|()| evidence.with_current_state(Signal::SIGKILL)),
            Err(_) => {
                let message = format!("`{name}` is still running {KILL_LIMIT:?} after SIGKILL");
                Err(Refusal::not_verified(message))
            }
        }
    }

    /// Kills and resumes all processes that the agent started. Called when the controller is gone.
    pub(super) fn kill_all(&self) {
        let commands = std::mem::take(&mut *lock(&self.commands)).into_iter();
        let commands = commands.map(|command| ("command".to_owned(), command));
        let own = self
            .started_services()
            .into_iter()
            .filter(|(_, service)| service.attached.is_none());
        for (name, service) in commands.chain(own) {
            let killed = service.signal(Signal::SIGKILL);
            let thawed = freeze::thaw(&name, &|| service.live_processes());
            if let Some(refusal) = killed.err().or(thawed.err()) {
                eprintln!("agent: {refusal}");
            }
        }
    }
}

impl Service {
    /// The service's live processes; none once the shim has exited, as its pid may be reused.
    pub(super) fn live_processes(&self) -> Result<Vec<ProcessState>, Refusal> {
        if *self.gone.borrow() {
            return Ok(Vec::new());
        }
        let mut all = match &self.attached {
            Some(attached) => attached.live_processes()?,
            None => tree::descendants(self.shim).map_err(Refusal::io("read /proc"))?,
        };
        if let Some(program) = &self.program {
            all.retain(|process| process.runs(program));
        }
        Ok(all)
    }

    pub(super) fn is_attached(&self) -> bool {
        self.attached.is_some()
    }

    fn set_paused(&self, paused: bool) {
        if let Some(attached) = &self.attached {
            attached.set_paused(paused);
        }
    }

    fn signal(&self, signal: Signal) -> Result<KillEvidence, Refusal> {
        if self.attached.is_some() {
            return Err(Refusal::unsupported(
                "an attached service can only be killed as a whole",
            ));
        }
        let asked_ns = monotonic_ns();
        let processes = self.live_processes()?;
        let supervisor = processes.iter().find(|it| {
            signal == Signal::SIGTERM && Some(it.pid) == self.supervisor && !it.runs("sh")
        });
        for process in supervisor.map_or(&processes[..], std::slice::from_ref) {
            freeze::send_signal(process.pid, signal)?;
        }
        let evidence = KillEvidence {
            signal: signal as i32,
            asked_ns,
            at_ns: 0,
            processes,
            gone: false,
        };
        Ok(evidence.with_current_state(signal))
    }

    async fn wait_until_gone(&mut self) {
        // The sender is dropped only after it has sent `true`.
        let _ = self.gone.wait_for(|gone| *gone).await;
    }
}

impl KillEvidence {
    /// Updates the evidence with the current time and whether the signalled processes still exist.
    fn with_current_state(self, signal: Signal) -> Self {
        let gone = !self.processes.iter().any(tree::exists);
        Self {
            signal: signal as i32,
            at_ns: monotonic_ns(),
            gone,
            ..self
        }
    }
}

/// The agent's ends of the pipes to a client's standard input and output.
type StdioPipes = Option<(OwnedFd, OwnedFd)>;

fn launch_service(
    spec: &ServiceSpec,
    log: &Path,
    piped: bool,
) -> Result<(ServiceProcess, StdioPipes), Refusal> {
    let mut program = Program::new(&spec.argv, &spec.env)?;
    program.is_harness = piped;
    if let Some(container) = Container::current()
        && spec.name == ServiceSpec::EVENT_SOURCE
    {
        container
            .install_python_if_used(&spec.argv.join(" "))
            .map_err(Refusal::io("prepare the event source"))?;
    }
    files::create_parents(log)?;
    let log = OpenOptions::new()
        .append(true)
        .create(true)
        .open(log)
        .map_err(Refusal::io(format!("open the log of `{}`", spec.name)))?;
    let mut names = spec.env.iter().map(|(name, _)| name);
    let log: OwnedFd = if names.any(|name| name == ServiceSpec::USES_TERMINAL) {
        terminal::leading_to(log).map_err(Refusal::io("open a pseudoterminal"))?
    } else {
        log.into()
    };
    let pipe =
        || pipe2(OFlag::O_CLOEXEC).map_err(|error| Refusal::io("create a pipe")(error.into()));
    let (stdin, stdout, ends) = if piped {
        let ((stdin, to_stdin), (from_stdout, stdout)) = (pipe()?, pipe()?);
        (stdin, stdout, Some((to_stdin, from_stdout)))
    } else {
        let stdin = File::open("/dev/null").map_err(Refusal::io("open /dev/null"))?;
        let failed = Refusal::io("duplicate the log's descriptor");
        (stdin.into(), log.try_clone().map_err(failed)?, None)
    };
    let stdio = Stdio {
        stdin,
        stdout,
        stderr: log,
    };
    Ok((shim::launch(&program, stdio)?, ends))
}

/// Reports the exits of the main process and of the whole service, from the shim's status pipe.
async fn report_service_exits(
    service: String,
    pid: i32,
    status: OwnedFd,
    is_gone: watch::Sender<bool>,
    wire: Arc<ChannelEnd>,
) {
    if let Ok(mut status) = pipe::Receiver::from_owned_fd(status) {
        let mut word = [0; 4];
        if status.read_exact(&mut word).await.is_ok() {
            let exit = decode_exit(i32::from_ne_bytes(word));
            let at_ns = monotonic_ns();
            let service = service.clone();
            wire.send_event(&AgentEvent::Node(NodeEventKind::ServiceExit {
                service,
                pid,
                exit,
                at_ns,
            }));
        }
        let _ = status.read(&mut word).await;
    }
    is_gone.send_replace(true);
    wire.send_event(&AgentEvent::Node(NodeEventKind::ServiceGone { service }));
}

fn decode_exit(status: i32) -> Exit {
    if libc::WIFSIGNALED(status) {
        Exit::Signal(libc::WTERMSIG(status))
    } else {
        Exit::Code(libc::WEXITSTATUS(status))
    }
}

async fn relay_stdout(stdout: OwnedFd, writer: PipeWriter) {
    let Ok(mut stdout) = pipe::Receiver::from_owned_fd(stdout) else {
        return;
    };
    let mut buffer = BytesMut::new();
    loop {
        buffer.reserve(READ_BYTES);
        let Ok(1..) = stdout.read_buf(&mut buffer).await else {
            return;
        };
        if writer.write(buffer.split().freeze()).await.is_err() {
            return;
        }
    }
}

async fn relay_stdin(mut reader: PipeReader, stdin: OwnedFd) {
    let Ok(mut stdin) = pipe::Sender::from_owned_fd(stdin) else {
        return;
    };
    while let Some(first) = reader.read().await {
        // Batch small chunks that have already arrived into one write.
        let mut bytes: Bytes = first;
        if bytes.len() < READ_BYTES / 4 {
            let mut gathered = BytesMut::from(&bytes[..]);
            while gathered.len() < READ_BYTES
                && let Some(next) = reader.read_ready()
            {
                gathered.extend_from_slice(&next);
            }
            bytes = gathered.freeze();
        }
        if stdin.write_all(&bytes).await.is_err() {
            return;
        }
    }
}
