//! `schism install`, with a stand-in for Maven that serves versions 1.0 and 2.0 of one program.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::assertions::assert_contains;
use crate::files::{read, write, write_executable};
use crate::support::{ProcessOutput, command, program_command, run_to_exit, suite_run_dir};

/// It counts its calls, and waits while the file `hold` exists.
const MAVEN: &str = r#"#!/bin/sh
here=$(dirname "$0")
version=$(sed 's|.*<artifactId>db</artifactId><version>\([^<]*\).*|\1|' pom.xml)
mkdir jars
echo "$version" >>"$here/calls"
while [ -e "$here/hold" ]; do sleep 0.05; done
case $version in
    1.0 | 2.0) echo "$version" >"jars/db-$version.jar" ;;
    *) echo "[ERROR] Could not find artifact org.example:db:jar:$version"; exit 1 ;;
esac
"#;

const SYSTEM: &str = r#"port = 7100
client = "{{schism}} client conclave"
version = "db-version"
start = '''
echo "started $(db-version)"
exec {{schism}} conclave serve --name n1 --data-dir data --clients n1={{ip}}:{{port}} --peers n1={{ip}}:7101
'''
[software]
version = "1.0"
maven = ["org.example:db:{{version}}"]
build = '''
printf '#!/bin/sh\ncat "$SOFTWARE"/jars/*\n' >db-version
chmod +x db-version
'''
"#;

fn project() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    write(&dir, "db/system.toml", SYSTEM);
    write_executable(dir.path(), "tools/mvn", MAVEN);
    dir
}

fn schism_in(dir: &TempDir, args: &str) -> Command {
    let mut command = command(dir, &Vec::from_iter(args.split(' ')));
    let path = format!("{}/tools:/usr/bin:/bin", dir.path().display());
    command
        .env("PATH", path)
        .env("XDG_CACHE_HOME", dir.path().join("cache"));
    command
}

#[track_caller]
fn exits(code: i32, dir: &TempDir, args: &str) -> ProcessOutput {
    let out = run_to_exit(&mut schism_in(dir, args));
    assert_eq!(out.code, code, "{args}: {}{}", out.stdout, out.stderr);
    out
}

#[expect(
    clippy::disallowed_methods,
    reason = "polls a file that another process writes"
)]
fn wait_for(file: &Path, text: &str) {
    for _ in 0..1200 {
        if fs::read_to_string(file).is_ok_and(|content| content.contains(text)) {
            return;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    panic!("{} never contained `{text}`", file.display());
}

#[test]
fn a_run_never_downloads_and_an_upgrade_uses_both_versions() {
    let dir = project();
    let suite = r#"name = "t"
        [[cell]]
        id = "up"
        system = "./db@1.0"
        nodes = 1
        workload = "register"
        faults = [{ at = "1s", fault = "upgrade", params = { to = "db@2.0" } }]"#;
    write(&dir, "s.toml", suite);
    let refused = exits(2, &dir, "run s.toml");
    assert_contains(
        &refused.stderr,
        &["db@1.0: not installed", "schism install ", "/db@2.0`"],
    );
    assert!(!dir.path().join("tools/calls").exists());
    assert_eq!(exits(0, &dir, "install s.toml").stdout.lines().count(), 2);
    exits(0, &dir, "install db ./db@2.0");
    assert_eq!(read(dir.path().join("tools/calls")), "1.0\n2.0\n");
    exits(0, &dir, "run s.toml");
    let run = suite_run_dir(&dir, "t").join("up");
    assert_contains(
        &read(run.join("nodes/n1/db.log")),
        &["started 1.0", "started 2.0"],
    );
    let result: serde_json::Value = serde_json::from_str(&read(run.join("result.json"))).unwrap();
    assert_eq!(result["system"]["version"], "1.0");
    assert_eq!(
        result["system"]["programs"]["db-1.0.jar"]
            .as_str()
            .map(str::len),
        Some(64)
    );
    // The run's copy of the system finds the same installations.
    let replay = format!("install {}", run.join("plan.toml").display());
    assert_eq!(exits(0, &dir, &replay).stderr, "");
}

#[test]
fn an_interrupted_installation_is_redone_once_by_those_that_follow() {
    let dir = project();
    let (hold, calls) = (
        dir.path().join("tools/hold"),
        dir.path().join("tools/calls"),
    );
    write(&dir, "tools/hold", "");
    let mut killed = schism_in(&dir, "install db")
        .process_group(0)
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    wait_for(&calls, "1.0\n");
    killpg(Pid::from_raw(killed.id().cast_signed()), Signal::SIGKILL).unwrap();
    killed.wait().unwrap();
    assert_contains(
        &exits(2, &dir, "run --system db --workload register").stderr,
        &["not installed"],
    );
    let mut first = schism_in(&dir, "install db").spawn().unwrap();
    wait_for(&calls, "1.0\n1.0\n");
    let log = dir.path().join("second.log");
    let mut second = schism_in(&dir, "install db")
        .stderr(fs::File::create(&log).unwrap())
        .spawn()
        .unwrap();
    wait_for(&log, "waiting for another");
    fs::remove_file(hold).unwrap();
    assert!(first.wait().unwrap().success() && second.wait().unwrap().success());
    assert_eq!(read(calls), "1.0\n1.0\n");
}

#[test]
fn bad_requests_name_their_remedy() {
    let dir = project();
    for (args, expected) in [
        (
            "install db@9.9",
            "Could not find artifact org.example:db:jar:9.9",
        ),
        ("install db@a;b", "is not a version"),
        ("install etcd", "write etcd@VERSION"),
        ("install conclave", "lacks `[software]`"),
        ("install kafak", "kafka"),
        (
            "run --system conclave@1 --workload register",
            "no versions to choose from",
        ),
        (
            "run --system db --workload register --fault upgrade:all:to=etcd@1",
            "expected db@VERSION",
        ),
        ("explore db --control etcd@1", "expected db@VERSION"),
    ] {
        assert_contains(&exits(2, &dir, args).stderr, &[expected]);
    }
    let without_tools = run_to_exit(schism_in(&dir, "install db").env("PATH", "/nowhere"));
    assert_contains(
        &without_tools.stderr,
        &["`mvn` is not on the PATH: install Maven"],
    );
    write(&dir, "db/system.toml", format!("{SYSTEM}sha256 = ['00']"));
    assert_contains(&exits(2, &dir, "install db").stderr, &["has the digest 00"]);
    write(
        &dir,
        "db/system.toml",
        SYSTEM.replace("\"db-version\"", "'echo 3.1'"),
    );
    exits(0, &dir, "install db");
    let mismatch = exits(2, &dir, "run --system db --workload register");
    assert_contains(
        &mismatch.stderr,
        &["version 1.0 is selected, but the system reports 3.1"],
    );
}

#[test]
fn a_build_needs_no_packages_and_leaves_hidden_files_alone() {
    let dir = project();
    let system = "client = 'true'\nstart = 'true'\n[software]\nversion = '1'\n";
    let build = "build = 'cp .npmrc used; echo built >.env'";
    write(&dir, "db/system.toml", format!("{system}{build}"));
    write(&dir, "db/.env", "mine");
    write(&dir, "db/.npmrc", "token");
    let built = Path::new(exits(0, &dir, "install ./db").stdout.trim()).join("build");
    assert_eq!(read(dir.path().join("db/.env")), "mine");
    assert_eq!(read(built.join("used")), "token");
    assert!(!built.join(".npmrc").exists());
}

#[test]
fn a_host_without_debian_sources_is_not_told_to_update() {
    let dir = project();
    let system = "client = 'true'\nstart = 'true'\n[software]\ndebian = ['db={{version}}']";
    write(&dir, "db/system.toml", system);
    write_executable(dir.path(), "tools/apt-get", "#!/bin/sh\n");
    for (listed, advice) in [
        ("db | 1.0-1 | noble", "install on Debian"),
        ("", "run `apt-get update`"),
    ] {
        let script = format!("#!/bin/sh\necho '{listed}'");
        write_executable(dir.path(), "tools/apt-cache", script);
        let out = run_to_exit(&mut schism_in(&dir, "install ./db@2.0"));
        assert_contains(&out.stderr, &[advice]);
    }
}

#[test]
fn a_cell_with_if_installed_is_skipped_unless_it_is_the_only_one() {
    let dir = project();
    let cell = |id: &str, keys: &str| {
        format!(
            "[[cell]]\nid = '{id}'\nworkload = 'register'\nnodes = 1\ntime-limit = '2s'\n{keys}\n"
        )
    };
    let optional = cell("missing", "system = './db'\nif-installed = true");
    let suite = format!(
        "name = 't'\n{}{optional}",
        cell("there", "system = 'conclave'")
    );
    write(&dir, "s.toml", suite);
    assert_contains(&exits(0, &dir, "run s.toml").stderr, &["skipping db@1.0"]);
    let refused = exits(2, &dir, "run s.toml --cell missing");
    assert_contains(&refused.stderr, &["schism install"]);
}

#[test]
#[ignore = "needs pip and Debian's Python: ./test all"]
fn pip_installs_for_the_clients_python_whatever_the_user_has_set() {
    let dir = project();
    let script = r"
        /usr/bin/python3 -m venv venv && ln -s ../venv/bin/pip tools/pip3
        printf '#!/bin/sh\ntouch %s/used\nexec /usr/bin/python3 \042$@\042' $PWD >tools/python-own
        chmod +x tools/python-own
        mkdir wheel && cd wheel && mkdir db-1.dist-info && touch db.py db-1.dist-info/RECORD
        printf 'Metadata-Version: 2.1\nName: db\nVersion: 1\n' >db-1.dist-info/METADATA
        printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\n' >db-1.dist-info/WHEEL
        /usr/bin/python3 -m zipfile -c db-1-py3-none-any.whl db.py db-1.dist-info";
    let prepared = run_to_exit(&mut program_command(&dir, "sh", &["-ec", script]));
    assert_eq!(prepared.code, 0, "{}", prepared.stderr);
    let system = format!(
        "client = '{}/tools/python-own client.py'\nstart = 'true'\n[software]\nversion = '1'\npypi = ['db==1']",
        dir.path().display()
    );
    write(&dir, "db/system.toml", system);
    let mut install = schism_in(&dir, "install ./db");
    install.envs(["PIP_USER", "PIP_REQUIRE_VIRTUALENV", "PIP_NO_INDEX"].map(|it| (it, "1")));
    let out = run_to_exit(install.env("PIP_FIND_LINKS", dir.path().join("wheel")));
    assert_eq!(out.code, 0, "{}", out.stderr);
    assert!(Path::new(out.stdout.trim()).join("python/db.py").exists());
    assert!(dir.path().join("used").exists());
}

#[test]
fn a_built_in_system_wins_over_a_plain_directory_of_its_name() {
    let dir = tempfile::tempdir().unwrap();
    crate::files::write(&dir, "conclave/notes", "");
    crate::assertions::assert_exit_and_output(
        &dir,
        "install conclave",
        2,
        "has nothing to install",
    );
}

#[test]
fn a_system_without_a_version_command_has_the_selected_version() {
    let dir = project();
    let system = SYSTEM.replace("version = \"db-version\"", "packages = ['no-such-package']");
    write(&dir, "db/system.toml", &system);
    let run = "run --system db --nodes 1 --workload register --time-limit 2s";
    for command in [run, "client-test db", "explore db"] {
        let said = exits(2, &dir, command).stderr;
        assert_eq!(
            said.matches("not installed: run `schism install").count(),
            1,
            "{said}"
        );
        assert!(
            !said.contains("apt install") && !said.contains("exit status"),
            "{said}"
        );
    }
    exits(0, &dir, "install db");
    write(
        &dir,
        "s.toml",
        "name = 's'\n[[cell]]\nid = 'a'\nsystem = './db'\nnodes = 1\nworkload = 'register'\ntime-limit = '2s'",
    );
    run_to_exit(&mut schism_in(&dir, "run s.toml"));
    assert_contains(
        &read(suite_run_dir(dir.path(), "s").join("a/report.html")),
        &["db 1.0"],
    );
}

#[test]
fn a_failed_build_names_the_go_version_that_its_modules_need() {
    let dir = project();
    write(
        &dir,
        "db/system.toml",
        SYSTEM.replace("chmod +x db-version", "go build"),
    );
    write(&dir, "db/go.mod", "module db\n\ngo 1.9\n");
    for (found, is_too_old) in [("1.19.8", true), ("1.24.0", false)] {
        let go = format!(
            "#!/bin/sh\ncase $1 in env) echo go{found};; list) echo 1.24;; *) exit 1;; esac"
        );
        write_executable(dir.path(), "tools/go", &go);
        let said = exits(2, &dir, "install db").stderr;
        assert_eq!(said.contains("need Go 1.24 or later"), is_too_old, "{said}");
    }
}

/// Serves the files of a directory until the test ends, and returns its URL.
fn serve(dir: &Path) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let dir = dir.to_owned();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let path = request[0].split(' ').nth(1).unwrap();
            let reply = match fs::read(dir.join(&path[1..])) {
                Ok(content) => [b"HTTP/1.0 200 OK\r\n\r\n".to_vec(), content].concat(),
                Err(_) => b"HTTP/1.0 404 Not Found\r\n\r\n".to_vec(),
            };
            stream.write_all(&reply).unwrap();
        }
    });
    url
}

#[test]
fn a_release_archive_is_installed_only_if_its_makers_list_its_digest() {
    let dir = tempfile::tempdir().unwrap();
    write_executable(dir.path(), "site/db-release/db-server", "#!/bin/sh\n");
    let publish = "for arch in amd64 arm64; do tar -czf db-1.0-$arch.tar.gz db-release; echo changed >db-2.0-$arch.tar.gz; done
        sha256sum db-1.0-* >SUMS; sha256sum db-1.0-* | sed s/1.0-a/2.0-a/ >>SUMS";
    let site = dir.path().join("site");
    assert_eq!(
        run_to_exit(&mut program_command(&site, "sh", &["-ec", publish])).code,
        0
    );
    let url = serve(&site);
    let system = format!(
        "port = 1\nclient = 'c'\nstart = 'db-server'\n[software]\narchive = '{url}/db-{{{{version}}}}-{{{{arch}}}}.tar.gz'\n"
    );
    write(&dir, "db/system.toml", &system);
    assert_contains(
        &exits(2, &dir, "install ./db@1.0").stderr,
        &["nothing verifies"],
    );
    write(
        &dir,
        "db/system.toml",
        format!("{system}checksums = '{url}/SUMS'\n"),
    );
    let install = |version| {
        let mut command = schism_in(&dir, &format!("install ./db@{version}"));
        run_to_exit(command.env("no_proxy", "127.0.0.1"))
    };
    let programs = || {
        let found = ["-L", "cache", "-path", "*/bin/db-server", "-type", "f"];
        run_to_exit(&mut program_command(&dir, "find", &found)).stdout
    };
    for (version, reason) in [("2.0", "its checksums do not list"), ("3.0", "404")] {
        let out = install(version);
        assert_ne!(out.code, 0);
        assert_contains(&out.stderr, &[reason]);
    }
    assert_eq!(programs(), "");
    assert_eq!(install("1.0").code, 0);
    assert_contains(&programs(), &["/db/1.0-"]);
}
