//! Every private option gets a canary, which the user's programs print. Some commands are killed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use random::Seed;

use super::search::{CANARY, search, search_below};
use crate::assertions::{assert_contains, wait_until};
use crate::files::{read, write};
use crate::support::{ProcessOutput, program_command, run_to_exit};

const OPTIONS: &str = include_str!("../../canaries/options.txt");

/// Its second service prints a parameter, a secret and a hidden file. A run fails unless it gets the real values.
const SYSTEM: &str = r#"
extends = "conclave"
[params]
token = ""
[secrets]
password = "cat .password"
[services.talker]
start = '''
echo {{token | quote}} "$PASSWORD"; cat {{folder | quote}}/.env
case {{token | quote}} in "" | c?nary*) exec sleep 1000 ;; esac
'''
"#;
const SUITE: &str = r#"
name = "own"
[[cell]]
id = "a"
system = "."
workload = "register"
time-limit = "2s"
system-params = { token = "canary-of-suite" }
checkers = { echo = "sh echo.sh canary-of-checker" }
"#;
const CHECKER: &str = r#"case $1 in c?nary*) echo "{\"verdict\": \"valid\", \"checked\": 1, \"message\": \"$1\"}" ;; esac"#;
/// It prints its settings, and a password from a visible file, which schism cannot know.
const SERVICE: &str = r#"
import fcntl, os, sys, time
assert os.environ["TOKEN"].startswith("can" + "ary") and os.environ["TOKEN"].endswith("it's {{x}}"), "wrong token"
unknown = open("settings.ini").read()
print(os.environ["TOKEN"], sys.argv, open(".env").read(), open("api/.env").read(), unknown)
lock = open("lock", "w")
fcntl.flock(lock, fcntl.LOCK_EX)
while True:
    print(unknown, "worked", time.time_ns(), "with", os.environ["TOKEN"])
    print("waiting", unknown)
    time.sleep(0.1)
"#;
const UNKNOWN: &str = "never-told-to-schism";
const COMPOSE: &str = "
services:
  nats:
    image: nats
    command: -js --user app --pass canary-of-option
    environment: {SIGNER: canary-of-variable, HSM_PIN: 9081726301, MAIL: '${UNSET:-canary-of-default}'}
";

// These are lines of a shell.
const PLAN: &str = "schism plan own/suite.toml --json --system-param token=canary-of-plan";
const INSTALL: &str = "schism install ./own --system-param token=canary-of-install";
const RENDER: [&str; 3] = [
    "schism render github --shards 2 -- assess conclave --app='TOKEN=canary-of-job python3 service.py' --works worked",
    "schism render github --shards 2 -- assess redis postgres --app 'python3 service.py' --setup 'echo canary-of-job-setup' \
        --load 'echo canary-of-job-load' --check='echo canary-of-job-check' --mock MAIL --mock 'API=echo canary-of-job-mock'",
    "schism render slurm --shards 2 -- explore ./own --system-param token=canary-of-job --control=token=canary-of-control",
];
const INIT: [&str; 3] = [
    "schism init ../out/service --from conclave --app 'TOKEN=canary-of-init python3 service.py' --works worked \
        --load 'echo canary-of-saved-load' --check 'echo canary-of-saved-check' \
        --setup 'echo canary-of-saved-setup' --mock 'API=KEY=canary-of-saved-mock python3 -m http.server'",
    "schism init ../out/file --from compose.yml",
    "cat compose.yml | schism init ../out/pipe --from /dev/stdin",
];
const CHECK: [&str; 2] = [
    "schism check history.jsonl --command 'sh own/echo.sh canary-of-check'",
    "schism check history.jsonl --model-command 'echo canary-of-model >&2; exit 1'",
];
const RUN: &str = "schism run --verbose --system ./own --system-param token=canary-of-run --time-limit 2s --results ../out/results \
    -- sh -c 'echo $0; cat .env; python3 connect.py $0' canary-of-command";
const RUN_SUITE: &str = "schism run own/suite.toml --results ../out/results";
const CLIENT_TEST: [&str; 2] = [
    "schism client-test ./own --workload register --system-param token=canary-of-test",
    "schism client-test --protocol-only -- sh -c 'echo $0; echo $0 >&2' canary-of-client",
];
const UP: &str = "schism up ./own --nodes 1 --system-param token=canary-of-up --dir ../out/up";
const ASSESS: &str = r#"schism assess ./own --system-param token=canary-of-assess --event app-loss --results ../out/results \
    --app "TOKEN=\"canary-of-app it's {{x}}\" python3 service.py --pin 9081726302" \
    --load 'echo canary-of-load >&2; sleep 9999' --check 'echo canary-of-own-check >&2' \
    --setup 'echo canary-of-setup' --mock 'API=echo canary-of-mock; exec python3 -m http.server' --works 'worked (\d+)'"#;
const EXPLORE: &str = "schism explore ./own --system-param token=canary-of-search --control token=canary-of-control \
    --workload register --nodes 3 --within 30s --results ../out/results";
const SWEEP: &str = "schism sweep ./own --system-param token=canary-of-sweep --control token=canary-of-control \
    --script contended --jobs 2 --results ../out/results";

/// The user's files are in `in`. All that schism writes is in `out`, `tmp` and `home`.
struct Project {
    dir: tempfile::TempDir,
    leaks: Vec<String>,
}

impl Project {
    fn new() -> Project {
        let dir = tempfile::tempdir().unwrap();
        let history = r#"{"schism":1,"kind":"history","workload":"register"}
{"i":0,"t":1,"p":0,"type":"invoke","f":"write","value":1}
{"i":1,"t":2,"p":0,"type":"ok","f":"write","value":1}
"#;
        let connect = "import os, socket, sys\nassert sys.argv[1].startswith('can' + 'ary')\n\
            socket.create_connection(os.environ['SCHISM_N1'].split(':'))";
        for (name, text) in [
            ("own/system.toml", SYSTEM),
            ("own/suite.toml", SUITE),
            ("own/echo.sh", CHECKER),
            ("own/.password", "canary-of-secrets"),
            ("own/.env", "A=canary-of-system\n"),
            ("service.py", SERVICE),
            ("connect.py", connect),
            ("settings.ini", UNKNOWN),
            (".env", "MAIL=canary-of-directory\nPIN=9081726303\n"),
            ("api/.env", "export KEY='canary-of-subdirectory'\r\n"),
            ("compose.yml", COMPOSE),
            ("history.jsonl", history),
        ] {
            write(dir.path().join("in"), name, text);
        }
        for name in ["out", "tmp", "home", "bin"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_schism"), dir.path().join("bin/schism"))
            .unwrap();
        let leaks = Vec::new();
        Project { dir, leaks }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = program_command(self.path("in"), "sh", &["-c", line]);
        let path = format!(
            "{}:{}",
            self.path("bin").display(),
            std::env::var("PATH").unwrap()
        );
        command.env("PATH", path).env("TMPDIR", self.path("tmp"));
        command
            .env("XDG_STATE_HOME", self.path("home"))
            .env_remove("SCHISM_KEY");
        command
    }

    #[track_caller]
    fn run(&mut self, line: &str, codes: &[i32]) -> String {
        let ProcessOutput {
            code,
            stdout,
            stderr,
        } = run_to_exit(&mut self.command(line));
        let output = stdout + &stderr;
        assert!(codes.contains(&code), "{line}: exit {code}\n{output}");
        let name = line.replace(CANARY, "").replace(char::is_numeric, "");
        search(&name, output.as_bytes(), &mut self.leaks);
        output
    }

    fn spawn(&self, line: &str) -> Child {
        let output = fs::File::create(self.path("out/terminal.txt")).unwrap();
        let mut command = self.command(&format!("exec {line}"));
        command
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output);
        command.spawn().unwrap()
    }

    /// Whether the files below a directory have a text. Those of a running command may vanish.
    fn has(&self, dir: &str, text: &str) -> bool {
        let mut grep = program_command(self.dir.path(), "grep", &["-rqsF", "--", text, dir]);
        grep.status().unwrap().success()
    }

    /// Kills a command at a random moment once its programs have printed a canary. The results must be clean
    /// at once, and the next command must remove the rest.
    #[expect(
        clippy::disallowed_methods,
        reason = "the moment of the kill is the test's input"
    )]
    fn kill(&mut self, line: &str, within_ms: u64) {
        let mut child = self.spawn(line);
        wait_until("a canary is logged", || self.has("tmp", "canary-of-system"));
        let seed = Seed::fresh();
        println!("the seed of the kill is {}", seed.number());
        std::thread::sleep(Duration::from_millis(seed.stream().below(within_ms)));
        child.kill().unwrap();
        child.wait().unwrap();
        search_below(&self.path("out"), &mut self.leaks);
        // Nodes may still write while they die.
        wait_until("the next command has removed what was left", || {
            self.run("schism list exit-codes", &[0]);
            !self.has("tmp", CANARY)
        });
    }

    fn publish_and_verify(&mut self, source: &str, options: &str) {
        self.run(
            &format!(
                "schism publish ../out/results/{source} --disclose --run-custom-checkers --out ../out/report {options}"
            ),
            &[0],
        );
        self.run("schism verify ../out/report --run-custom-checkers", &[0]);
    }

    #[track_caller]
    fn assert_clean(mut self) {
        for name in ["out", "tmp", "home"] {
            search_below(&self.path(name), &mut self.leaks);
        }
        assert!(self.leaks.is_empty(), "{}", self.leaks.join("\n"));
    }
}

fn unpacked(report: &Path) -> String {
    let archive = fs::read(report.join("evidence.tar.zst")).unwrap();
    String::from_utf8_lossy(&zstd::decode_all(&*archive).unwrap()).into_owned()
}

#[test]
fn every_private_option_gets_a_canary() {
    let single = [PLAN, INSTALL, RUN, UP, ASSESS, EXPLORE, SWEEP];
    let lines = [&single[..], &RENDER, &INIT, &CHECK, &CLIENT_TEST].concat();
    for row in OPTIONS
        .lines()
        .filter_map(|row| row.strip_prefix("private "))
    {
        let (command, options) = row.split_once(' ').unwrap();
        for option in options.split(' ') {
            let pattern = match option {
                "--from" => "--from compose.yml".to_owned(),
                _ if option.starts_with("--") => format!(r"{option}[ =]([^-]|-[^-])*{CANARY}"),
                _ => format!(" -- .*{CANARY}"),
            };
            let pattern = regex::Regex::new(&format!("(?s)schism {command} .*{pattern}")).unwrap();
            assert!(
                lines.iter().any(|line| pattern.is_match(line)),
                "{command} {option}"
            );
        }
    }
}

#[test]
fn commands_without_a_cluster_leak_no_argument() {
    let mut project = Project::new();
    for line in [&[PLAN][..], &RENDER, &INIT, &CHECK[..1]].concat() {
        project.run(line, &[0]);
    }
    project.run(INSTALL, &[0, 2]);
    project.run(CHECK[1], &[3, 4]);
    project.run(CLIENT_TEST[1], &[1]);
    project.assert_clean();
}

#[test]
fn a_run_keeps_its_arguments_private_and_replays_only_with_the_key() {
    let mut project = Project::new();
    project.run(RUN, &[0]);
    project.run(RUN_SUITE, &[0]);
    let run = "../out/results/own/latest/a";
    let log = read(project.path("in").join(run).join("nodes/n1/talker.log"));
    assert_contains(
        &log,
        &["*************** *****************\nA=****************\n"],
    );
    project.publish_and_verify("*/latest", "--logs");
    assert_contains(
        &unpacked(&project.path("out/report")),
        &["A=****************"],
    );

    let replay = format!("schism run {run}/plan.toml --results ../out/replay");
    let refusal = project.run(&format!("XDG_STATE_HOME=$PWD/../home/other {replay}"), &[2]);
    assert_contains(&refusal, &["parameter `token`", "SCHISM_KEY"]);
    project.run(
        &format!("SCHISM_KEY=$(cat ../home/schism/key) XDG_STATE_HOME=$PWD/../home/other {replay}"),
        &[0],
    );
    let refusal = project.run(
        &format!("{RUN_SUITE} --resume --system-param token=canary-edited"),
        &[2],
    );
    assert_contains(&refusal, &["withheld values have changed"]);
    project.assert_clean();
}

#[test]
fn a_killed_run_leaves_no_secret() {
    let mut project = Project::new();
    project.kill(RUN_SUITE, 3000);
    project.run(&format!("{RUN_SUITE} --resume"), &[0]);
    project.kill(UP, 1000);
    project.kill(CLIENT_TEST[0], 300);
    project.assert_clean();
}

#[test]
fn a_killed_assessment_of_a_service_resumes_and_is_published_without_its_log() {
    let mut project = Project::new();
    project.kill(ASSESS, 8000);
    let refusal = project.run(
        &format!("{} --resume", ASSESS.replace("of-app", "edited")),
        &[2],
    );
    assert_contains(&refusal, &["withheld values have changed"]);
    project.run(&format!("{ASSESS} --resume"), &[0]);
    assert!(project.has("out/results", &format!("waiting {UNKNOWN}")));
    project.publish_and_verify("assess-service", "");
    let report = project.path("out/report");
    assert!(!project.has("out/report", UNKNOWN) && !unpacked(&report).contains(UNKNOWN));
    assert_contains(&unpacked(&report), &[r#""v":"worked 1"#]);
    assert_contains(
        &read(report.join("summary.md")),
        &["TOKEN=", "python3 service.py --pin"],
    );
    project.publish_and_verify("assess-service", "--logs");
    assert!(unpacked(&report).contains(UNKNOWN));
    project.assert_clean();
}

#[test]
fn the_output_of_a_service_that_does_not_start_is_not_published() {
    let mut project = Project::new();
    let crashing = "print(open('settings.ini').read(), open('.env').read())\nraise OSError(open('settings.ini').read())";
    write(project.path("in"), "service.py", crashing);
    assert_contains(&project.run(ASSESS, &[1, 2, 3]), &[UNKNOWN]);
    project.run(
        "schism publish ../out/results/assess-service --out ../out/report",
        &[0],
    );
    assert!(!project.has("out/report", UNKNOWN));
    assert!(!unpacked(&project.path("out/report")).contains(UNKNOWN));
    project.assert_clean();
}

#[test]
fn strategies_leak_no_parameter_in_a_search() {
    let mut project = Project::new();
    project.kill(EXPLORE, 8000);
    project.run(&format!("{EXPLORE} --resume"), &[0, 3]);
    project.publish_and_verify("explore-own", "");
    assert!(!project.has("out/report", "A=****"));
    project.assert_clean();
}

#[test]
fn strategies_leak_no_parameter_in_a_sweep() {
    let mut project = Project::new();
    project.kill(SWEEP, 8000);
    project.run(&format!("{SWEEP} --resume"), &[0, 1, 3]);
    project.publish_and_verify("sweep-own", "");
    project.assert_clean();
}
