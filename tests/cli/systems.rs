//! Custom systems: from `schism init` to a verdict, and errors in their definitions.

use std::fs;
use std::path::Path;

use crate::support::{Finished, program, schism};

/// Writes a valid system directory, and a suite with one short cell.
fn scaffold_system(dir: &Path) {
    let out = schism(dir, &["init", "db"]);
    assert_eq!(out.code, 0, "{}", out.stderr);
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
    fs::write(dir.join("s.toml"), suite).unwrap();
}

fn replace_in_file(path: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(path).unwrap();
    assert!(text.contains(from), "{from} is not in {}", path.display());
    fs::write(path, text.replace(from, to)).unwrap();
}

#[test]
fn a_scaffolded_system_passes_client_test_runs_and_replays() {
    let dir = tempfile::tempdir().unwrap();
    scaffold_system(dir.path());
    let out = schism(dir.path(), &["client-test", "db"]);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    assert!(out.stdout.contains("checks passed"), "{}", out.stdout);
    let out = schism(dir.path(), &["run", "s.toml"]);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let run = crate::support::results(dir.path(), "t").join("a");
    assert!(run.join("db/client.py").exists(), "no copy was kept");
    // The stored plan is self-contained.
    fs::remove_dir_all(dir.path().join("db")).unwrap();
    let out = schism(&run, &["run", "plan.toml"]);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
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
        let dir = tempfile::tempdir().unwrap();
        scaffold_system(dir.path());
        replace_in_file(&dir.path().join("db").join(file), from, to);
        let out = schism(dir.path(), &["run", "s.toml"]);
        assert_eq!(out.code, 2, "{to}: {}{}", out.stdout, out.stderr);
        for expected_text in expected_text {
            assert!(
                out.stderr.contains(expected_text),
                "{to}: {expected_text} in {}",
                out.stderr
            );
        }
        assert!(
            !dir.path().join("results").exists(),
            "{to}: something was started"
        );
    }
}

#[test]
fn targeting_the_leader_requires_the_status_function() {
    let dir = tempfile::tempdir().unwrap();
    scaffold_system(dir.path());
    replace_in_file(
        &dir.path().join("db/client.py"),
        "def status",
        "def _status",
    );
    // A node is ready when its port accepts connections.
    let out = schism(dir.path(), &["run", "s.toml"]);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let fault =
        "settle = \"2s\"\nfaults = [{ at = \"1s\", fault = \"freeze\", target = \"leader\" }]";
    replace_in_file(&dir.path().join("s.toml"), "settle = \"2s\"", fault);
    let out = schism(dir.path(), &["run", "s.toml"]);
    assert_eq!(out.code, 2, "{}", out.stderr);
    assert!(out.stderr.contains("no `status`"), "{}", out.stderr);
}

#[test]
fn a_node_failure_is_reported_with_its_log() {
    for (file, from, to, expected_text) in [
        (
            "system.toml",
            "exec {{schism}}",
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
            "exec {{schism}}",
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
        let dir = tempfile::tempdir().unwrap();
        scaffold_system(dir.path());
        replace_in_file(&dir.path().join("db").join(file), from, to);
        let out = schism(dir.path(), &["run", "s.toml"]);
        assert_eq!(out.code, 4, "{to}: {}{}", out.stdout, out.stderr);
        assert!(out.stderr.contains(expected_text), "{to}: {}", out.stderr);
    }
}

#[test]
fn client_test_detects_a_wrong_reply() {
    let dir = tempfile::tempdir().unwrap();
    scaffold_system(dir.path());
    let lie = "return op.value\n\n    def generate(self, op):\n        return 7";
    replace_in_file(&dir.path().join("db/client.py"), "return op.value", lie);
    let out = schism(dir.path(), &["client-test", "db", "--workload", "ids"]);
    assert_eq!(out.code, 1, "{}{}", out.stdout, out.stderr);
    assert!(out.stdout.contains("another id"), "{}", out.stdout);
}

/// The service, the client and the client's error messages all print the password.
#[test]
fn secrets_are_masked_in_all_results_and_output() {
    const PASSWORD: &str = r#"Tr0ub4dor "and" 3"#;
    let dir = tempfile::tempdir().unwrap();
    scaffold_system(dir.path());
    fs::write(dir.path().join("db/.password"), format!("{PASSWORD}\n")).unwrap();
    let description = dir.path().join("db/system.toml");
    replace_in_file(
        &description,
        "[params]",
        "[secrets]\nadmin-password = \"cat .password\"\n\n[params]",
    );
    replace_in_file(
        &description,
        "exec {{schism}}",
        "echo \"user admin, $ADMIN_PASSWORD\" | tee note.log\nexec {{schism}}",
    );
    let client = dir.path().join("db/client.py");
    replace_in_file(
        &client,
        "def read(self, op):\n",
        "def read(self, op):\n        import os, sys\n        print(os.environ['ADMIN_PASSWORD'], file=sys.stderr)\n        if op.process % 2: raise schism.Fail('wrong: ' + os.environ['ADMIN_PASSWORD'])\n",
    );
    let out = schism(dir.path(), &["run", "s.toml", "--keep-data"]);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let run = crate::support::results(dir.path(), "t").join("a");
    let log = fs::read_to_string(run.join("nodes/n1/note.log")).unwrap();
    assert!(log.starts_with("user admin, *"), "{log}");
    let history = fs::read_to_string(run.join("history.jsonl")).unwrap();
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
            } else if kind.is_file() {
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

    // The secret is also masked in a startup error.
    replace_in_file(&description, "tee note.log\n", "cat; exit 7\n");
    let out = schism(dir.path(), &["run", "s.toml"]);
    assert_eq!(out.code, 4, "{}{}", out.stdout, out.stderr);
    let printed = out.stdout + &out.stderr;
    assert!(
        printed.contains("user admin, ***") && !printed.contains(part),
        "{printed}"
    );
}

/// The Go and Java clients that `init` writes build, pass `client-test` and run.
#[test]
#[ignore = "needs go and javac: ./test all"]
fn clients_in_go_and_java_work() {
    for language in ["go", "java"] {
        let dir = tempfile::tempdir().unwrap();
        let out = schism(dir.path(), &["init", "db", "--client", language]);
        assert_eq!(out.code, 0, "{}", out.stderr);
        let out = schism(dir.path(), &["client-test", "db"]);
        assert_eq!(out.code, 0, "{language}: {}{}", out.stdout, out.stderr);
        let suite = dir.path().join("db/suite.toml");
        replace_in_file(&suite, "time-limit = \"15s\"", "time-limit = \"10s\"");
        let out = schism(dir.path(), &["run", "db/suite.toml", "--cell", "killed"]);
        assert_eq!(out.code, 0, "{language}: {}{}", out.stdout, out.stderr);
    }
}

/// Runs a Python test module from `drivers/tests` against the client programs.
fn run_python_tests(module: &str) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/tests");
    // The shipped clients use this interpreter, which sees Debian's libraries.
    let python = Some("/usr/bin/python3").filter(|path| Path::new(path).exists());
    let mut command = program(
        &dir,
        python.unwrap_or("python3"),
        &["-B", "-m", "unittest", "-v", module],
    );
    command.env("SCHISM", env!("CARGO_BIN_EXE_schism"));
    let out = Finished::of(&command.output().unwrap());
    eprintln!("{}", out.stderr);
    assert_eq!(out.code, 0);
}

#[test]
fn python_client_runtime_tests_pass() {
    run_python_tests("test_runtime");
}

#[test]
#[ignore = "needs go and javac: ./test all"]
fn the_go_and_java_modules_match_the_python_module() {
    run_python_tests("test_modules");
}

#[test]
#[ignore = "needs Redis, ZooKeeper, their Python clients and openssl: ./test all"]
fn shipped_clients_agree_with_their_servers() {
    run_python_tests("test_clients");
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
    let write = |name: &str, text: String| fs::write(dir.path().join(name), text).unwrap();
    write("one.toml", format!("name = \"one\"\n{}", cell("a")));
    write(
        "all.toml",
        format!("name = \"all\"\ninclude = [\"one.toml\"]\n{}", cell("b")),
    );
    let out = schism(dir.path(), &["run", "all.toml"]);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let results = crate::support::results(dir.path(), "all");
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
            "itself.toml",
            format!("name = \"x\"\ninclude = {include}\n"),
        );
        let out = schism(dir.path(), &["run", "itself.toml"]);
        assert_eq!(out.code, 2, "{include}: {}", out.stderr);
        assert!(
            out.stderr.contains(expected_text),
            "{include}: {}",
            out.stderr
        );
    }
}

/// The single client sends to one server only, so the leader may receive no requests.
#[test]
fn an_idle_leader_is_not_reported_as_an_outage() {
    let dir = tempfile::tempdir().unwrap();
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
    fs::write(dir.path().join("s.toml"), suite).unwrap();
    let out = schism(dir.path(), &["run", "s.toml", "--repeat", "3"]);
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
    fs::create_dir(dir.path().join("own")).unwrap();
    fs::write(dir.path().join("own/system.toml"), system).unwrap();
    let test = |more: &[&str]| {
        schism(
            dir.path(),
            &[&["client-test", "own", "--workload", "register"], more].concat(),
        )
    };
    let out = test(&[]);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    assert!(out.stdout.contains("after a restart"), "{}", out.stdout);
    assert!(test(&["--nodes", "1"]).stderr.contains("exit status 9"));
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
    fs::create_dir(dir.path().join("own")).unwrap();
    fs::write(dir.path().join("own/system.toml"), system).unwrap();
    let out = schism(dir.path(), &["client-test", "own"]);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    assert!(
        out.stdout.contains("set") && !out.stdout.contains("counter"),
        "{}",
        out.stdout
    );
    assert_eq!(
        schism(dir.path(), &["client-test", "own", "--workload", "counter"]).code,
        1
    );
}
