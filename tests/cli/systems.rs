//! Custom systems: from `schism init` to a verdict, and errors in their definitions.

use std::fs;
use std::path::Path;

use crate::assertions::{assert_contains, assert_exits, split_args};
use crate::files::{dir_with_suite, read, write};
use crate::support::{program_command, run_to_exit, schism, suite_run_dir};

/// Creates a directory with a valid system and a suite with one short cell.
fn scaffold_system() -> tempfile::TempDir {
    let suite = r#"
name = "t"
[[cell]]
id = "a"
workload = "register"
workload-params = { cas-ratio = 0.0 }
system = "./db"
nodes = 1
start-within = "12s"
time-limit = "2s"
settle = "2s"
"#;
    let dir = dir_with_suite(suite);
    assert_exits(0, &dir, &["init", "db"]);
    dir
}

fn replace_in_file(path: &Path, from: &str, to: &str) {
    let text = read(path);
    assert!(text.contains(from), "{from} is not in {}", path.display());
    fs::write(path, text.replace(from, to)).unwrap();
}

#[test]
fn a_scaffolded_system_passes_client_test_runs_and_replays() {
    let dir = scaffold_system();
    let out = assert_exits(0, &dir, &["client-test", "db", "--workload", "register"]);
    assert_contains(&out.stdout, &["checks passed"]);
    assert_exits(0, &dir, &["run", "s.toml"]);
    let run = suite_run_dir(&dir, "t").join("a");
    assert!(run.join("db/client.py").exists(), "no copy was kept");
    // The stored plan is self-contained.
    fs::remove_dir_all(dir.path().join("db")).unwrap();
    assert_exits(0, &run, &["run", "plan.toml"]);
}

#[test]
fn errors_in_a_system_directory_are_refused_before_the_run() {
    for (file, from, to, expected_text) in [
        (
            "system.toml",
            "port ",
            "prot ",
            &["system.toml:3", "did you mean `port`?"][..],
        ),
        (
            "system.toml",
            "{{name}}",
            "{{nmae}}",
            &["unknown name", "system.toml"],
        ),
        (
            "system.toml",
            "--version",
            "--vresion",
            &["printed no version"],
        ),
        (
            "client.py",
            "def read",
            "def raed",
            &["does not support read"],
        ),
        (
            "client.py",
            "import json",
            "import jsom",
            &["No module named"],
        ),
        (
            "client.py",
            "schism.serve(Client)",
            "print('hello')",
            &["in the line `hello`"],
        ),
        (
            "client.py",
            "schism.serve(Client)",
            "import time; time.sleep(60)",
            &["timed out after 12s"],
        ),
    ] {
        let dir = scaffold_system();
        replace_in_file(&dir.path().join("db").join(file), from, to);
        let out = schism(&dir, &["run", "s.toml"]);
        assert_eq!(out.code, 2, "{to}: {}{}", out.stdout, out.stderr);
        assert_contains(&out.stderr, expected_text);
        assert!(
            !dir.path().join("results").exists(),
            "{to}: something was started"
        );
    }
}

#[test]
fn targeting_the_leader_requires_the_status_function() {
    let dir = scaffold_system();
    replace_in_file(
        &dir.path().join("db/client.py"),
        "def status",
        "def _status",
    );
    // A node is ready when its port accepts connections.
    assert_exits(0, &dir, &["run", "s.toml"]);
    let fault =
        "settle = \"2s\"\nfaults = [{ at = \"1s\", fault = \"freeze\", target = \"leader\" }]";
    replace_in_file(&dir.path().join("s.toml"), "settle = \"2s\"", fault);
    let out = assert_exits(2, &dir, &["run", "s.toml"]);
    assert_contains(&out.stderr, &["no `status`"]);
}

#[test]
fn a_node_failure_is_reported_with_its_log() {
    for (file, from, to, expected_text) in [
        (
            "system.toml",
            "exec {{schism | quote}}",
            "echo no disk >&2; exit 7; exec",
            "no disk",
        ),
        (
            "system.toml",
            "--clients",
            "--data-dir",
            "db exited (exit status 2, before it was ready)",
        ),
        (
            "system.toml",
            "exec {{schism | quote}}",
            "sleep 60; exec",
            "not ready within 12s",
        ),
        (
            "client.py",
            "return op.value",
            "print('{\"x\":\"ok\",\"id\":999999}', file=schism._output)\n        return op.value",
            "a response to id 999999, which is not pending",
        ),
    ] {
        let dir = scaffold_system();
        replace_in_file(&dir.path().join("db").join(file), from, to);
        let out = schism(&dir, &["run", "s.toml"]);
        assert_eq!(out.code, 4, "{to}: {}{}", out.stdout, out.stderr);
        assert_contains(&out.stderr, &[expected_text]);
    }
}

#[test]
fn client_test_detects_a_wrong_reply() {
    let dir = scaffold_system();
    let lie = "return op.value\n\n    def generate(self, op):\n        return 7";
    replace_in_file(&dir.path().join("db/client.py"), "return op.value", lie);
    let out = assert_exits(1, &dir, &["client-test", "db", "--workload", "ids"]);
    assert_contains(&out.stdout, &["another id"]);
}

#[test]
fn client_test_detects_a_failed_add_that_took_effect() {
    let dir = scaffold_system();
    let set = r#"    elements = set()

    def add(self, op):
        self.elements.add(op.value)
        try:
            return self.write(op)
        except OSError:
            raise schism.Fail("unavailable")

    def final_read(self, op):
        return sorted(self.elements)

    def read("#;
    replace_in_file(&dir.path().join("db/client.py"), "    def read(", set);
    let out = assert_exits(1, &dir, &["client-test", "db", "--workload", "set"]);
    assert_contains(
        &out.stdout,
        &["the update after a partition", "`fail`, but"],
    );
}

/// The service, the client and the client's error messages all print the password.
#[test]
fn secrets_are_masked_in_all_results_and_output() {
    const PASSWORD: &str = r#"Tr0ub4dor "and" 3"#;
    let dir = scaffold_system();
    write(&dir, "db/.password", format!("{PASSWORD}\n"));
    let description = dir.path().join("db/system.toml");
    replace_in_file(
        &description,
        "[params]",
        "[secrets]\nadmin-password = \"cat .password\"\n\n[params]",
    );
    replace_in_file(
        &description,
        "exec {{schism | quote}}",
        "echo \"user admin, $ADMIN_PASSWORD\" | tee note.log\nexec {{schism | quote}}",
    );
    let client = dir.path().join("db/client.py");
    replace_in_file(
        &client,
        "def read(self, op):\n",
        "def read(self, op):\n        import os, sys\n        print(os.environ['ADMIN_PASSWORD'], file=sys.stderr)\n        if op.process % 2: raise schism.Fail('wrong: ' + os.environ['ADMIN_PASSWORD'])\n",
    );
    let out = assert_exits(0, &dir, &["run", "s.toml", "--keep-data"]);
    let run = suite_run_dir(&dir, "t").join("a");
    let log = read(run.join("nodes/n1/note.log"));
    assert!(log.starts_with("user admin, *"), "{log}");
    let history = read(run.join("history.jsonl"));
    assert!(history.contains("wrong: ****"), "no client said it");
    let part = "4dor \"";
    let escaped = "4dor \\\"";
    let mut dirs = vec![dir.path().join("results")];
    let mut files = 0;
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let entry = entry.unwrap();
            let kind = entry.file_type().unwrap();
            if kind.is_dir() {
                dirs.push(entry.path());
            } else if entry.path().is_file() {
                files += 1;
                let bytes = fs::read(entry.path()).unwrap();
                let text = String::from_utf8_lossy(&bytes);
                assert!(!text.contains(part) && !text.contains(escaped), "{entry:?}");
            }
        }
    }
    assert!(files > 10, "{files} files");
    for printed in [&out.stdout, &out.stderr] {
        assert!(!printed.contains(part), "{printed}");
    }

    // No link leads to the password, and a replay still finds it.
    assert_exits(0, &dir, &["run", run.join("plan.toml").to_str().unwrap()]);

    // The secret is also masked in a startup error.
    replace_in_file(&description, "tee note.log\n", "cat; exit 7\n");
    let out = assert_exits(4, &dir, &["run", "s.toml"]);
    let printed = out.stdout + &out.stderr;
    assert!(
        printed.contains("user admin, ***") && !printed.contains(part),
        "{printed}"
    );
}

/// Runs a Python test module from `clients/tests` against the client programs.
fn run_python_tests(module: &str) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/tests");
    // The shipped clients use this interpreter, which sees Debian's libraries.
    let python = Some("/usr/bin/python3").filter(|path| Path::new(path).exists());
    let mut command = program_command(
        &dir,
        python.unwrap_or("python3"),
        &["-B", "-m", "unittest", "-v", module],
    );
    command.env("SCHISM", env!("CARGO_BIN_EXE_schism"));
    let out = run_to_exit(&mut command);
    eprintln!("{}", out.stderr);
    assert_eq!(out.code, 0);
}

#[test]
fn python_client_runtime_tests_pass() {
    run_python_tests("test_runtime");
}

#[test]
#[ignore = "needs pip: ./test all"]
fn the_package_for_python_conforms() {
    run_python_tests("test_conformance.Python");
}

#[test]
#[ignore = "needs go: ./test nightly clients"]
fn the_package_for_go_conforms() {
    run_python_tests("test_conformance.Go");
}

#[test]
#[ignore = "needs Maven: ./test nightly clients"]
fn the_package_for_java_conforms() {
    run_python_tests("test_conformance.Java");
}

#[test]
#[ignore = "needs npm: ./test nightly clients"]
fn the_package_for_node_conforms() {
    run_python_tests("test_conformance.Node");
}

#[test]
#[ignore = "needs crates.io: ./test nightly clients"]
fn the_package_for_rust_conforms() {
    run_python_tests("test_conformance.Rust");
}

#[test]
#[ignore = "needs Redis, ZooKeeper, their Python clients and openssl: ./test all"]
fn shipped_clients_work_against_real_servers() {
    run_python_tests("test_clients");
}

#[test]
#[ignore = "needs etcd: ./test all"]
fn the_election_queue_and_the_message_queue_of_etcd_share_no_keys() {
    let dir = tempfile::tempdir().unwrap();
    let line = "run --system etcd --nodes 1 --workload herd,queue --time-limit 6s";
    assert_exits(0, &dir, &split_args(line));
}

#[test]
fn a_suite_runs_the_cells_of_included_suites() {
    let dir = tempfile::tempdir().unwrap();
    let cell = |id: &str| {
        format!(
            "[[cell]]\nid = \"{id}\"\nworkload = \"register\"\nsystem = \"conclave\"\n\
             time-limit = \"1s\"\ncoverage = {{ min-ok = 1 }}\n"
        )
    };

    write(&dir, "one.toml", format!("name = \"one\"\n{}", cell("a")));
    write(
        &dir,
        "all.toml",
        format!("name = \"all\"\ninclude = [\"one.toml\"]\n{}", cell("b")),
    );
    assert_exits(0, &dir, &["run", "all.toml"]);
    let results = suite_run_dir(&dir, "all");
    assert!(results.join("a").is_dir() && results.join("b").is_dir());
    for (include, expected_text) in [
        (
            "[\"one.toml\", \"one.toml\"]",
            "cell `a`: duplicate cell id `a`",
        ),
        ("[\"itself.toml\"]", "includes cannot be nested"),
        ("[\"gone.toml\"]", "gone.toml"),
    ] {
        write(
            &dir,
            "itself.toml",
            format!("name = \"x\"\ninclude = {include}\n"),
        );
        let out = schism(&dir, &["run", "itself.toml"]);
        assert_eq!(out.code, 2, "{include}: {}", out.stderr);
        assert_contains(&out.stderr, &[expected_text]);
    }
}

/// The single client sends to one server only, so the leader may receive no requests.
#[test]
fn an_idle_leader_is_not_reported_as_an_outage() {
    let suite = r#"
name = "t"
[[cell]]
id = "a"
workload = "register"
workload-params = { clients = 1, processes = 1 }
system = "conclave"
time-limit = "4s"
coverage = { min-ok = 0 }
"#;
    let dir = dir_with_suite(suite);
    let out = schism(&dir, &["run", "s.toml", "--repeat", "3"]);
    assert_ne!(out.code, 1, "{}{}", out.stdout, out.stderr);
}

#[test]
fn a_client_is_tested_on_several_servers_that_start_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let system = r#"
port = [7100, 7110, 7120]
start-order = ["n2"]
client = "{{schism}} client conclave"
start = '''
{% if index == 2 %}sleep 0.5; : >../first{% else %}[ -e ../first ] || exit 9{% endif %}
exec {{schism}} conclave serve --name {{name}} --data-dir data \
    --peers {% for n in nodes %}{{n.name}}={{n.ip}}:7101{{ "," if not loop.last }}{% endfor %} \
    --clients {% for n in nodes %}{{n.name}}={{n.ip}}:{{n.port}}{{ "," if not loop.last }}{% endfor %}
'''"#;
    write(&dir, "own/system.toml", system);
    let line = "client-test own --workload register";
    let out = assert_exits(0, &dir, &split_args(line));
    assert_contains(&out.stdout, &["after a restart"]);
    let out = schism(&dir, &split_args(&format!("{line} --nodes 1")));
    assert_contains(&out.stderr, &["exit status 9"]);
}

#[test]
fn a_set_and_register_client_is_not_tested_as_a_counter_client() {
    let dir = tempfile::tempdir().unwrap();
    // It offers only these functions, and gives `add` and `read` their meanings of sets and registers.
    let client = r#"sed -u 's/"workload":"counter"/"workload":"set"/' | {{schism}} client conclave |
        sed -u 's/"can":[^]]*/"can":["add","final-read","read","write","status"/'"#;
    let system = format!(
        "port = 7100\nclient = '''{client}'''\nstart = 'exec {{{{schism}}}} conclave serve --name n1 \
         --data-dir data --peers n1={{{{ip}}}}:7101 --clients n1={{{{ip}}}}:7100'"
    );
    write(&dir, "own/system.toml", system);
    let out = assert_exits(0, &dir, &["client-test", "own"]);
    assert!(
        out.stdout.contains("set") && !out.stdout.contains("counter"),
        "{}",
        out.stdout
    );
    assert_exits(1, &dir, &["client-test", "own", "--workload", "counter"]);
}
