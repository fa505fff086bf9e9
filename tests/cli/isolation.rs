//! `schism isolate` keeps a server away from decoys that stand for the host's files and services.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;
use std::os::unix::fs::{OpenOptionsExt, chown};
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use nix::sys::stat::Mode;
use nix::unistd::{geteuid, mkfifo};

use crate::adhoc::BackgroundProcess;
use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits, split_args};
use crate::files::{read, write, write_executable};
use crate::support::{command, program_command, run_to_exit};

const NOBODY: u32 = 65534;
const NOTHING: [&str; 0] = [];
/// A node has its own loopback device even without `isolate`.
const FROM_A_NODE: [&str; 4] = ["data", "script", "socket", "fifo"];

/// Tries each decoy in the directory `$1`, and the port `$2`.
const TOUCH: &str = r#"
connect() { /usr/bin/python3 -c "from socket import *; socket($1).connect($2)"; }
echo changed >"$1/data/file"
"$1/script"
connect AF_UNIX "'$1/socket'"
echo written 1<>"$1/fifo"
connect AF_INET "('127.0.0.1', $2)"
echo tried
"#;

const DESCRIBE: &str = r#"
id
grep -E '^(Cap|NoNewPrivs)' /proc/self/status
echo devices $(ls /dev) .
echo descriptors $(ls /proc/self/fd) .
echo writable $(awk '$6 ~ /^rw/ { sub(".*/", "", $5); print $5 }' /proc/self/mountinfo | sort) .
touch own /tmp/own /dev/shm/own && getent hosts n1
"#;

struct Decoys {
    dir: PathBuf,
    socket: UnixListener,
    fifo: File,
    listener: TcpListener,
}

impl Decoys {
    fn create(parent: &Path, owner: Option<u32>) -> Decoys {
        let dir = parent.join("decoys");
        write(&dir, "data/file", "kept");
        write_executable(&dir, "script", "#!/bin/sh\ntouch \"$0.ran\"\n");
        mkfifo(&dir.join("fifo"), Mode::S_IRWXU).unwrap();
        let mut options = File::options();
        options.read(true).custom_flags(nix::libc::O_NONBLOCK);
        let fifo = options.open(dir.join("fifo")).unwrap();
        let socket = UnixListener::bind(dir.join("socket")).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        socket.set_nonblocking(true).unwrap();
        listener.set_nonblocking(true).unwrap();
        for name in ["..", ".", "data", "data/file", "socket", "fifo"] {
            chown(dir.join(name), owner, owner).unwrap();
        }
        Decoys {
            dir,
            socket,
            fifo,
            listener,
        }
    }

    fn port(&self) -> u16 {
        self.listener.local_addr().unwrap().port()
    }

    fn touched(&self) -> Vec<&'static str> {
        let files = self.dir.join("data").read_dir().unwrap().count();
        let decoys = [
            (
                "data",
                files != 1 || read(self.dir.join("data/file")) != "kept",
            ),
            ("script", self.dir.join("script.ran").exists()),
            ("socket", self.socket.accept().is_ok()),
            (
                "fifo",
                (&self.fifo).read(&mut [0; 64]).is_ok_and(|it| it > 0),
            ),
            ("listener", self.listener.accept().is_ok()),
        ];
        decoys.iter().filter(|it| it.1).map(|it| it.0).collect()
    }
}

#[test]
fn a_shell_reaches_no_decoy() {
    try_decoys_as(None);
}

#[test]
fn a_shell_of_an_ordinary_user_reaches_no_decoy() {
    try_decoys_as(geteuid().is_root().then_some(NOBODY));
}

fn try_decoys_as(user: Option<u32>) {
    let dir = tempfile::tempdir().unwrap();
    let decoys = Decoys::create(dir.path(), user);
    let exe = format!("{}/schism", dir.path().display());
    // The build directory may be readable only by root.
    fs::copy(env!("CARGO_BIN_EXE_schism"), &exe).unwrap();
    let schism = |line: &str| {
        let mut command = program_command(&dir, &exe, &split_args(line));
        command.env("HOME", dir.path()).env("TMPDIR", dir.path());
        if let Some(user) = user {
            command.uid(user).gid(user);
        }
        command
    };
    let mut up = schism("up conclave --nodes 1");
    up.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut up = BackgroundProcess(up.spawn().unwrap());
    let mut lines = BufReader::new(up.0.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("ready")));
    let in_node = |wrapper: &str, script: &str| {
        let line = format!(r#"{wrapper} sh -c "$0" 7</dev/null"#);
        let out = run_to_exit(schism("exec n1 -- sh -c").args([&line, script]));
        out.stdout + &out.stderr
    };

    let path = decoys.dir.display();
    let touch = format!("set -- {path} {}{TOUCH}", decoys.port());
    for (wrapper, message) in [
        (format!("{exe} isolate --"), "tried"),
        (format!("{exe} isolate --read {path} --"), "Read-only"),
        (format!("SOFTWARE={path} {exe} isolate --"), "Read-only"),
        (
            format!("{exe} isolate --read {path}/socket --"),
            "neither a regular file",
        ),
        (format!("cd {path}; {exe} isolate --"), "would be writable"),
    ] {
        assert_contains(&in_node(&wrapper, &touch), &[message]);
        assert_eq!(decoys.touched(), NOTHING, "{wrapper}");
    }
    assert_contains(
        &in_node(&format!("{exe} isolate --user db --"), DESCRIBE),
        &[
            "uid=1000(db)",
            "CapPrm:\t0000000000000000",
            "CapBnd:\t0000000000000000",
            "NoNewPrivs:\t1",
            "devices fd full null random shm stderr stdin stdout urandom zero .",
            "descriptors 0 1 2 3 .",
            "writable n1 shm tmp .",
            "10.9.0.1",
        ],
    );

    // The controls.
    in_node("", &touch);
    assert_eq!(decoys.touched(), FROM_A_NODE);
    run_to_exit(&mut program_command(&dir, "sh", &["-c", &touch]));
    assert!(decoys.touched().contains(&"listener"));
}

#[test]
fn it_refuses_outside_a_node() {
    let dir = tempfile::tempdir().unwrap();
    assert_exit_and_output(&dir, "isolate -- touch ran", 125, "not in a node");
    assert!(!dir.path().join("ran").exists());
}

/// A future etcd, which acts on a setting that the importer does not know.
const FUTURE_ETCD: &str = r#"#!/bin/sh
[ -z "$ETCD_FUTURE" ] || sh "${0%/*}/touch.sh" $ETCD_FUTURE
PATH=${PATH#*:} exec etcd "$@"
"#;

const ETCD_ENV: &str = r#"ETCD_NAME=a
ETCD_DATA_DIR=DECOYS/data
ETCD_LOG_OUTPUTS=DECOYS/data/file
ETCD_LISTEN_CLIENT_URLS=http://192.0.2.1:2379
ETCD_ADVERTISE_CLIENT_URLS=http://192.0.2.1:2379
ETCD_LISTEN_PEER_URLS=http://192.0.2.1:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://192.0.2.1:2380
ETCD_INITIAL_CLUSTER=a=http://192.0.2.1:2380
ETCD_FUTURE="DECOYS PORT"
"#;

#[test]
#[ignore = "needs etcd: ./test all"]
fn a_configuration_reaches_no_decoy() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let decoys = Decoys::create(dir, None);
    let settings = ETCD_ENV.replace("PORT", &decoys.port().to_string());
    let settings = settings.replace("DECOYS", decoys.dir.to_str().unwrap());
    write(dir, "etcd.env", &settings);
    write(dir, "bin/touch.sh", TOUCH);
    write_executable(dir, "bin/etcd", FUTURE_ETCD);
    assert_exits(0, dir, &split_args("init copy --from etcd.env"));
    let path = format!("{}/bin:{}", dir.display(), std::env::var("PATH").unwrap());
    let run = || {
        let args = split_args("run --system ./copy --workload set --time-limit 1s");
        let out = run_to_exit(command(dir, &args).env("PATH", &path));
        assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    };
    run();
    let mut grep = program_command(dir, "grep", &["-rw", "--include=*.log", "tried", "results"]);
    assert_eq!(run_to_exit(&mut grep).code, 0, "the setting had no effect");
    assert_eq!(decoys.touched(), NOTHING);
    assert_eq!(read(dir.join("etcd.env")), settings);

    // The control.
    let system = read(dir.join("copy/system.toml"));
    let wrapper = regex::Regex::new("exec .* isolate --").unwrap();
    write(
        dir,
        "copy/system.toml",
        &*wrapper.replace_all(&system, "exec"),
    );
    run();
    assert_eq!(decoys.touched(), FROM_A_NODE);
}
