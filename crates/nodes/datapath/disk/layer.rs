//! Mounts the disk layer and runs its two threads: one serves the kernel, the other executes the
//! agent's commands and releases delayed calls.
//!
//! The threads have their own descriptor table. The agent uses the mount too, and a thread that waits
//! for a FUSE reply survives SIGKILL. With a shared table it would keep `/dev/fuse` open, and so wait
//! forever. As it is, the device closes with the layer's threads and the kernel aborts every call.
//! No descriptor may therefore pass between the layer and the rest of the agent. That rules out
//! tokio's channels, which wake the runtime through one.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};

use fuser::{BackgroundSession, Config, Session, SessionACL};
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{getegid, geteuid};

use super::filesystem::PassthroughFs;
use super::held_calls::HeldCalls;
use super::inodes::Inodes;
use super::rules::{CallKind, Caller, ImpairmentRules};
use super::state::{CallOutcome, Command, LayerState};
use super::unsynced::WRITEBACK_AGE;
use super::{page_cache, sync_calls};
use crate::actions::disk::DEVICE;
use crate::blocking::run_blocking;
use crate::error::{Refusal, RefusalKind};
use crate::lock::lock;

/// The open file limit. The layer holds a descriptor for every file that the kernel has cached.
const DESCRIPTORS: u64 = 1 << 16;

/// A handle to the mounted FUSE layer, which lives as long as the agent.
#[derive(Clone)]
pub struct FuseLayer {
    commands: mpsc::Sender<Command>,
    device: u64,
    /// The error that prevented intercepting `sync` and `syncfs`, if any.
    sync_error: Option<String>,
}

impl FuseLayer {
    pub async fn mount(dir: PathBuf) -> Result<FuseLayer, Refusal> {
        let (commands, received) = mpsc::channel();
        let (report, mounted) = mpsc::channel();
        let (mountpoint, wake) = (dir.clone(), commands.clone());
        let run = move || match start_fuse_session(&mountpoint, wake) {
            Ok((state, _session)) => {
                let _ = report.send(Ok(()));
                serve_commands(&state, &received);
            }
            Err(refusal) => drop(report.send(Err(refusal))),
        };
        let thread = std::thread::Builder::new().name("disk-layer".to_owned());
        thread
            .spawn(run)
            .map_err(Refusal::io("start the disk layer"))?;
        run_blocking(move || mounted.recv().map_err(layer_stopped_error)?).await?;
        // Without the layer, the directory would be on its parent's file system.
        let underlying = device_id(dir.join("..")).await?;
        let mut layer = FuseLayer {
            commands,
            device: device_id(dir).await?,
            sync_error: None,
        };
        let intercepted =
            sync_calls::intercept_sync_calls(layer.clone(), [layer.device, underlying]);
        layer.sync_error = intercepted.err().map(|error| error.to_string());
        tokio::spawn(layer.clone().write_back_periodically());
        Ok(layer)
    }

    /// Fails unless `sync` and `syncfs` are intercepted, or a power loss would drop synced writes.
    pub fn require_sync_interception(&self) -> Result<(), Refusal> {
        self.sync_error.as_ref().map_or(Ok(()), |error| {
            let message = format!(
                "cannot intercept sync and syncfs with seccomp: {error}; run outside any sandbox that intercepts system calls itself"
            );
            Err(Refusal::unsupported( message))
        })
    }

    /// Runs a closure on the layer's thread. It must neither capture nor return a descriptor.
    pub async fn with_state<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut LayerState) -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        let layer = self.clone();
        run_blocking(move || layer.with_state_blocking(command)).await
    }

    /// Like [`FuseLayer::with_state`], but blocks.
    fn with_state_blocking<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut LayerState) -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        let (answer, answered) = mpsc::channel();
        let command: Command = Box::new(move |state| drop(answer.send(command(state))));
        self.commands.send(command).map_err(layer_stopped_error)?;
        answered.recv().map_err(layer_stopped_error)
    }

    /// Makes every write durable. Blocks.
    pub fn sync(&self) -> Result<(), Refusal> {
        let flushed = self.open_mmap_candidates()?.map(|file| file.sync_all());
        let errors: Vec<io::Error> = flushed.filter_map(Result::err).collect();
        self.with_state_blocking(|state| state.inodes.sync_all())?;
        let first = errors.into_iter().next();
        first.map_or(Ok(()), |error| Err(Refusal::io("sync a file")(error)))
    }

    /// Like [`FuseLayer::sync`], for a service's thread. Disk faults may fail or delay the call.
    pub fn sync_for_thread(&self, thread: u32) -> Result<(), Refusal> {
        let (admit, admitted) = mpsc::channel();
        self.with_state_blocking(move |state| {
            let complete = move |call: io::Result<&mut Inodes>| drop(admit.send(call.map(drop)));
            let submitted =
                state.submit_call(Some(thread), Caller::Service, CallKind::Sync, complete);
            if submitted == CallOutcome::Discarded {
                state.inodes.discard_all_unsynced();
            }
        })?;
        let admitted = admitted.recv().map_err(layer_stopped_error)?;
        admitted.map_err(Refusal::io("sync the data directory"))?;
        self.sync()
    }

    /// Opens the files that may be mapped, which makes the kernel send their dirty pages.
    fn open_mmap_candidates(&self) -> Result<impl Iterator<Item = File>, Refusal> {
        let paths = self.with_state_blocking(|state| state.inodes.mmap_candidate_paths())?;
        // A removed file needs no writeback.
        Ok(paths.into_iter().filter_map(|path| File::open(path).ok()))
    }

    /// Periodically makes all dirty mapped pages durable, because their ages are unknown.
    async fn write_back_periodically(self) -> Result<(), Refusal> {
        loop {
            tokio::time::sleep(WRITEBACK_AGE).await;
            let layer = self.clone();
            run_blocking(move || {
                layer.with_state_blocking(|state| state.is_writing_back = true)?;
                layer.open_mmap_candidates()?.for_each(drop);
                layer.with_state_blocking(|state| state.is_writing_back = false)
            })
            .await?;
        }
    }

    pub async fn require_mounted(&self, dir: PathBuf) -> Result<(), Refusal> {
        if device_id(dir).await? == self.device {
            Ok(())
        } else {
            Err(Refusal::not_verified(
                "the data directory is no longer on the disk layer",
            ))
        }
    }
}

fn layer_stopped_error<E>(_: E) -> Refusal {
    Refusal::new(RefusalKind::Io, "the disk layer has stopped")
}

async fn device_id(dir: PathBuf) -> Result<u64, Refusal> {
    let read = move || fs::metadata(dir).map_err(Refusal::io("read the data directory"));
    Ok(run_blocking(read).await?.dev())
}

fn start_fuse_session(
    dir: &Path,
    wake: mpsc::Sender<Command>,
) -> Result<(Arc<Mutex<LayerState>>, BackgroundSession), Refusal> {
    create_data_dir(dir).map_err(Refusal::io("create the data directory"))?;
    unshare_files_and_fs().map_err(Refusal::io("isolate the disk layer's thread"))?;
    let state = Arc::new(Mutex::new(LayerState {
        inodes: Inodes::new(dir).map_err(Refusal::io("open the data directory"))?,
        rules: ImpairmentRules::default(),
        held: HeldCalls::new(),
        used: false,
        is_writing_back: false,
        dropped: Vec::new(),
    }));
    let device = File::options().read(true).write(true).open(DEVICE).map_err(|error| {
        let remedy = match error.kind() {
            io::ErrorKind::PermissionDenied => "run as root or `chmod 666 /dev/fuse`",
            _ => "use the local, docker or ssh backend, and run `modprobe fuse` on the node's host",
        };
        Refusal::unsupported(format!(
            "cannot open {DEVICE}: {error}; {remedy} (a container needs `--device {DEVICE}`)"
        ))
    })?;
    let options = format!(
        "fd={},rootmode=40000,user_id={},group_id={},allow_other,default_permissions",
        device.as_raw_fd(),
        geteuid(),
        getegid()
    );
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOATIME;
    mount(Some("schism"), dir, Some("fuse"), flags, Some(&*options)).map_err(|error| {
        Refusal::unsupported(format!(
            "cannot mount FUSE: {error}; run as root, with CAP_SYS_ADMIN and a security profile that allows mounts"
        ))
    })?;
    let filesystem = PassthroughFs {
        state: Arc::clone(&state),
        wake,
        failed_writes: page_cache::start(&device).map_err(Refusal::io("clone the FUSE device"))?,
    };
    let session = Session::from_fd(
        filesystem,
        device.into(),
        SessionACL::All,
        Config::default(),
    )
    .and_then(Session::spawn)
    .map_err(Refusal::io("start the FUSE session"))?;
    Ok((state, session))
}

fn create_data_dir(dir: &Path) -> io::Result<()> {
    if dir.exists() {
        return Ok(());
    }
    dir.parent().map_or(Ok(()), fs::create_dir_all)?;
    // PostgreSQL and etcd require this mode.
    DirBuilder::new().mode(0o700).create(dir)?;
    // An inherited group may be unmapped in a user namespace, which makes a FUSE inode read-only.
    chown(dir, None, Some(getegid().as_raw()))
}

fn unshare_files_and_fs() -> io::Result<()> {
    unshare(CloneFlags::CLONE_FILES | CloneFlags::CLONE_FS)?;
    // SAFETY: this closes only the thread's private copies, and the thread owns no descriptor yet.
    Errno::result(unsafe { libc::close_range(3, u32::MAX, 0) })?;
    // The kernel has already applied the caller's mask to the modes that it sends.
    umask(Mode::empty());
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    Ok(setrlimit(
        Resource::RLIMIT_NOFILE,
        DESCRIPTORS.clamp(soft, hard),
        hard,
    )?)
}

fn serve_commands(state: &Mutex<LayerState>, commands: &mpsc::Receiver<Command>) {
    loop {
        let wait = lock(state).release_due_calls();
        match commands.recv_timeout(wait) {
            Ok(command) => command(&mut lock(state)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
