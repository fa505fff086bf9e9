//! `schism assess --app`: workers on several stores, and the checks of their copies and logs.

use std::path::Path;

use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits, split_args};
use crate::files::{read, write};

/// Takes a number from Redis for each job. The test's own lines follow `except`.
const WORKER: &str = r#"
import os, sys, time, redis
store = redis.Redis.from_url(os.environ["REDIS_URL"], socket_timeout=1, socket_connect_timeout=1)
copy, errors = os.environ["SCHISM_COPY"], 0
while True:
    time.sleep(0.2)
    try:
        print("did job", store.incr("jobs"))
        errors = 0
    except redis.RedisError as error:
        errors += 1
"#;
const WORKS: &str = r"did job (\d+)";
/// Redis would otherwise forget its numbers in a crash, which is another risk.
const DURABLE: &str = "redis --system-param appendonly=yes --system-param appendfsync=always";

fn assess(dir: &Path, options: &str, command: &str, code: i32) -> String {
    let program = ["--app", command, "--works", WORKS];
    let arguments = [&["assess"][..], &split_args(options), &program].concat();
    assert_exits(code, dir, &arguments).stdout
}

fn assess_worker(after_error: &str, events: &str, code: i32) -> String {
    let dir = tempfile::tempdir().unwrap();
    write(
        dir.path(),
        "worker.py",
        format!("{WORKER}        {after_error}\n"),
    );
    let options = format!("{DURABLE} --event {events}");
    assess(dir.path(), &options, "/usr/bin/python3 worker.py", code)
}

#[test]
#[ignore = "needs Redis, PostgreSQL and MariaDB"]
fn a_compose_file_gives_stores_with_their_names_logins_and_schemas() {
    let dir = tempfile::tempdir().unwrap();
    let compose = "
services:
  db:
    image: postgres
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: canary-of-postgres}
    volumes: [./schema.sql:/docker-entrypoint-initdb.d/schema.sql]
  ledger:
    image: mariadb
    environment: {MARIADB_USER: clerk, MARIADB_PASSWORD: canary-of-mysql, MARIADB_DATABASE: books}
  cache: {image: redis, command: redis-server --port 6400 --requirepass canary-of-redis}
  worker:
    build: .
    deploy: {replicas: 3}
    environment:
      ORDERS: postgres://shop:canary-of-postgres@db/shop
      PGHOST: db:5432
      QUEUE: redis://default:canary-of-redis@cache:6400
";
    let worker = r#"echo "$ORDERS $QUEUE"
set -e
psql "$ORDERS" -c 'insert into orders values (1)'
mariadb --no-defaults -h ledger -u clerk -p"$MYSQL_PASSWORD" books -e 'insert into entries values (1)'
curl -sf "$MAIL/send" | grep '"id"'
curl -sf "$FILES/schema.sql" | grep orders
while sleep 0.3; do echo "did job $(redis-cli --no-auth-warning -u "$QUEUE" incr jobs)"; done
"#;
    write(dir.path(), "compose.yml", compose);
    write(dir.path(), "schema.sql", "create table orders (id int)");
    write(dir.path(), "worker.sh", worker);
    let setup = "mariadb --no-defaults -u clerk books -e 'create table entries (id int)'";
    let options = [
        "--setup",
        setup,
        "--mock",
        "FILES=python3 -m http.server 9123",
    ];
    let program = ["--app", "sh worker.sh", "--works", WORKS];
    let command = split_args("assess compose.yml --mock MAIL --event app-loss");
    let out = assert_exits(0, dir.path(), &[&command[..], &options, &program].concat());
    assert_contains(
        &out.stdout,
        &["3 copies on postgres", ", mysql, redis: 0 risks"],
    );
    let run = dir.path().join("results/assess-worker/latest/runs/start-1");
    assert_contains(&read(run.join("nodes/mock/mock.log")), &["GET /send 200"]);
    for entry in walkdir::WalkDir::new(dir.path().join("results")) {
        let path = entry.unwrap().into_path();
        let text = String::from_utf8_lossy(&std::fs::read(&path).unwrap_or_default()).into_owned();
        assert!(!text.contains("canary-of"), "{}", path.display());
    }
    assert_exit_and_output(
        dir.path(),
        "publish results/assess-worker --out site",
        0,
        "",
    );
    assert_exit_and_output(dir.path(), "verify site", 0, "");
}

#[test]
#[ignore = "needs PostgreSQL and Redis"]
fn a_store_is_empty_and_a_failed_setup_shows_its_output() {
    let dir = tempfile::tempdir().unwrap();
    let tables = "psql -Atc \"select count(*) || ' tables, timeout ' || current_setting('idle_in_transaction_session_timeout') from pg_stat_user_tables\"";
    let setup = format!("{tables}; redis-cli -u $REDIS_URL config get appendonly | xargs; exit 7");
    // The words of the command itself are private, and would be hidden in its output.
    write(dir.path(), "setup.sh", setup);
    let command = split_args("assess redis postgres-lease --app true --works done --setup");
    let out = assert_exits(3, dir.path(), &[&command[..], &["sh setup.sh"]].concat());
    let expected = ["the setup command", "0 tables, timeout 0", "appendonly no"];
    assert_contains(&out.stdout, &expected);
}

#[test]
#[ignore = "needs Redis"]
fn a_worker_that_survives_every_error_passes_the_events_of_its_connections_and_store() {
    let events = "outage,shutdown,slow,demotion,app-reset,app-lost-reply";
    assert_contains(&assess_worker("pass", events, 0), &["0 risks in 7 events"]);
}

#[test]
#[ignore = "needs Redis"]
fn a_worker_that_gives_up_after_ten_seconds_or_a_refusal_is_at_risk() {
    let rule = "time.sleep(9999 if errors > 10 or isinstance(error, redis.ReadOnlyError) else 0.8)";
    let out = assess_worker(rule, "shutdown,demotion", 1);
    assert_contains(&out, &["✗ redis is stopped", "✗ redis refuses writes"]);
}

#[test]
#[ignore = "needs Redis"]
fn a_copy_that_stays_dead_beside_one_that_works_is_at_risk() {
    let out = assess_worker("time.sleep(9999 if copy == 'app2' else 0)", "demotion", 1);
    assert_contains(&out, &["✗ redis refuses writes", "app2 does no work"]);
}

#[test]
fn a_standby_that_never_works_is_not_blamed_on_an_event() {
    let dir = tempfile::tempdir().unwrap();
    let command = "[ $SCHISM_COPY = app1 ] || exec sleep 9999; while sleep 0.2; do echo did job $(date +%s%N); done";
    let out = assess(dir.path(), "conclave --event app-crash", command, 1);
    assert_contains(
        &out,
        &["Without any failure, app2 does no work", "1 risk in"],
    );
}

#[test]
fn a_copy_that_keeps_exiting_is_quoted_without_its_colours() {
    let dir = tempfile::tempdir().unwrap();
    let broken = r"printf '\033[1;33mduplicate\033[0m migration\n'; exit 1";
    let works = "while sleep 0.2; do echo did job $(date +%s%N); done";
    write(
        dir.path(),
        "w.sh",
        format!("[ $SCHISM_COPY = app1 ] || {{ {broken}; }}; {works}"),
    );
    let out = assess(dir.path(), "conclave", "sh w.sh", 3);
    assert_contains(&out, &["app2 keeps exiting", "duplicate migration"]);
}

#[test]
fn a_log_that_both_copies_print_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let works = "flock lock sh -c 'while sleep 0.2; do echo did job $(date +%s%N); done'";
    let script = format!("touch all.log; tail -n0 -F all.log & exec {works} >>all.log");
    write(dir.path(), "w.sh", script);
    let out = assess(dir.path(), "conclave", "sh w.sh", 3);
    assert_contains(&out, &["several copies print the file all.log"]);
}

#[test]
fn a_repeat_before_the_fault_is_not_blamed_on_it() {
    let dir = tempfile::tempdir().unwrap();
    // The path of a run ends with the name of its event. The restarted copy does not repeat the unit.
    let early = "! grep -q app-crash /proc/self/mountinfo || echo did job 0";
    let works = "while sleep 0.2; do echo did job $(date +%s%N); done";
    write(
        dir.path(),
        "w.sh",
        format!("[ -e $SCHISM_COPY ] || {{ touch $SCHISM_COPY; {early}; }}; {works}"),
    );
    let out = assess(dir.path(), "conclave --event app-crash", "sh w.sh", 1);
    let expected = [
        "Without any failure, work is done twice",
        "before the first fault",
    ];
    assert_contains(
        &out,
        &[&expected[..], &["✓ a working copy crashes"]].concat(),
    );
}

#[test]
fn a_single_copy_that_ignores_sigterm_survives_a_deployment() {
    let dir = tempfile::tempdir().unwrap();
    let script = "trap '' TERM; while sleep 0.2; do echo did job $(date +%s%N); done";
    write(dir.path(), "w.sh", script);
    let options = "conclave --copies 1 --event app-restart,app-crash";
    let out = assess(dir.path(), options, "sh w.sh", 0);
    assert_contains(&out, &["1 copy on conclave", "0 risks in 2 events"]);
}

#[test]
#[ignore = "needs Patroni and Redis"]
fn one_address_follows_the_primary_of_patroni() {
    let dir = tempfile::tempdir().unwrap();
    let write_one = r#"psql "$DATABASE_URL?connect_timeout=2" -qc 'insert into t values (1)'"#;
    let script = format!(
        "case $DATABASE_URL in *,*) exit 1; esac\n\
         while sleep 0.5; do {write_one} && echo did job $(redis-cli -u $REDIS_URL incr n); done"
    );
    write(dir.path(), "w.sh", script);
    write(dir.path(), "setup.sql", "create table t (v int)");
    let command = split_args("assess redis patroni --event switchover,leader-crash --setup");
    let rest = ["psql -f setup.sql", "--app", "sh w.sh", "--works", WORKS];
    let out = assert_exits(0, dir.path(), &[&command[..], &rest].concat());
    assert_contains(
        &out.stdout,
        &["✓ patroni's leader crashes", "0 risks in 3 events"],
    );
}

#[test]
fn a_runtime_is_readable_behind_a_link_and_behind_a_start_script() {
    let [dir, home] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let runtime = "#!/bin/sh\ncd \"$(dirname \"$(readlink -f \"$0\")\")/..\"\necho $(cat share/zones versions/3/name); exit 1";
    write(home.path(), "runtime/bin/python", runtime);
    write(home.path(), "runtime/share/zones", "has zones\n");
    write(home.path(), "elsewhere/3/name", "and a version");
    let link = |target: &str, path: &Path| {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::os::unix::fs::symlink(home.path().join(target), path).unwrap();
    };
    link("elsewhere/3", &home.path().join("runtime/versions/3"));
    link("runtime/bin/python", &dir.path().join(".venv/bin/python"));
    write(dir.path(), "run.sh", "exec sh .venv/bin/python");
    let out = assess(dir.path(), "conclave", "sh run.sh", 3);
    assert_contains(&out, &["has zones and a version"]);
}

#[test]
fn a_log_that_all_copies_print_is_no_risk() {
    let dir = tempfile::tempdir().unwrap();
    let worker = "touch all.log; tail -n0 -F all.log &
        flock all.lock sh -c 'while sleep 0.1; do echo did job $(date +%s%N); done' >>all.log";
    write(dir.path(), "worker.sh", worker);
    let out = assess(dir.path(), "conclave", "sh worker.sh", 3);
    assert_contains(&out, &["all.log"]);
    assert!(!out.contains('✗'), "{out}");
}

#[test]
fn a_bad_stack_is_refused_before_any_run() {
    let dir = tempfile::tempdir().unwrap();
    let two = "services:\n  db: {image: postgres}\n  web: {image: a, depends_on: [db]}\n  jobs: {image: a, depends_on: [db]}\n";
    write(dir.path(), "two.yml", two);
    write(dir.path(), "none.yml", "services:\n  web: {image: a}\n");
    for (arguments, message) in [
        (
            "two.yml",
            "several services could be your application: web, jobs",
        ),
        ("two.yml --service job", "choose from web, jobs"),
        ("none.yml", "found no Redis"),
        ("conclave --service web", "Compose file"),
        ("conclave postgress", "postgres"),
        ("conclave --mock $URL", "without `$`"),
        (
            "conclave --mock URL=https://example.com",
            "reaches no other host",
        ),
        ("conclave --mock URL --mock URL", "given twice"),
        ("conclave --copies 0", "--copies"),
    ] {
        let command = format!("assess {arguments} --app true --works done");
        assert_exit_and_output(dir.path(), &command, 2, message);
    }
    assert_exit_and_output(dir.path(), "assess redis postgres", 2, "with --app");
    assert!(!dir.path().join("results").exists());
}

#[test]
#[ignore = "needs Redis"]
fn a_brief_fault_hits_a_job_that_runs_rarely() {
    let dir = tempfile::tempdir().unwrap();
    // It connects for each job, and gives up at the first refusal.
    let worker = r#"
import os, time, redis
while True:
    time.sleep(25 - time.time() % 25)
    try:
        print("did job", redis.Redis.from_url(os.environ["REDIS_URL"]).incr("jobs"))
    except redis.ReadOnlyError:
        time.sleep(9999)
    except redis.RedisError:
        pass
"#;
    write(dir.path(), "worker.py", worker);
    let options = format!("{DURABLE} --event demotion");
    let out = assess(dir.path(), &options, "/usr/bin/python3 worker.py", 1);
    assert_contains(&out, &["✗ redis refuses writes", "1 risk in 2 events"]);
}

#[test]
fn a_virtual_environment_outside_the_directory_has_its_packages() {
    let [dir, venv] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    write(venv.path(), "pyvenv.cfg", "home = /usr/bin");
    write(venv.path(), "lib/package", "has its packages");
    write(venv.path(), "bin/activate", "");
    let python = venv.path().join("bin/python");
    std::os::unix::fs::symlink("/bin/sh", &python).unwrap();
    let package = venv.path().join("lib/package");
    write(
        dir.path(),
        "main",
        format!("cat {}; exit 1", package.display()),
    );
    let out = assess(
        dir.path(),
        "conclave",
        &format!("{} main", python.display()),
        3,
    );
    assert_contains(&out, &["has its packages"]);
}
