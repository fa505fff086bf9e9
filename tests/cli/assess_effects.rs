//! `schism assess --app`: services that are judged by what their stores accepted.

use std::path::Path;

use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits, split_args};
use crate::files::write;

const PRICE_SETTER: &str = include_str!("../programs/price_setter.py");
const TABLE: &str = "create table prices (id int primary key, amount int, token int); insert into prices values (7, 0, 0)";
const STALE: &str = "If a write arrives late, a stale write replaces its successor's value.";

/// Charges one invoice after another under a lock, and records that in a second step.
const BILLER: &str = r#"
import os, sys, time, urllib.request, redis
store = redis.Redis.from_url(os.environ["REDIS_URL"])
me = os.environ["SCHISM_COPY"]
while True:
    time.sleep(0.3)
    if store.set("lock", me, nx=True, px=2000) or store.get("lock") == me.encode() and store.pexpire("lock", 2000):
        invoice = int(store.zscore("progress", "paid") or 0) + 1
        headers = {"Idempotency-Key": str(invoice)} if "--key" in sys.argv else {}
        body = f"invoice=row-canary-{invoice}".encode()
        urllib.request.urlopen(urllib.request.Request(os.environ["API"] + "/charges", body, headers)).read()
        store.zadd("progress", {"paid": invoice}, gt=True)
"#;

fn assess(dir: &Path, options: &str, more: &[&str], code: i32) -> String {
    let arguments = [&["assess"][..], &split_args(options), more].concat();
    assert_exits(code, dir, &arguments).stdout
}

/// The broken program replaces its successor's price, and the store refuses that write of its twin.
fn assert_only_unfenced_is_accused(stores: &str, program: &str, setup: &str, write_name: &str) {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "prices.py", PRICE_SETTER);
    write(dir.path(), "table.sql", TABLE);
    let options = format!("{stores} --event app-late-write");
    let out = assess(
        dir.path(),
        &options,
        &["--setup", setup, "--app", program],
        1,
    );
    assert_contains(
        &out,
        &[STALE, &format!("harmful: {write_name}"), "stood for"],
    );
    let fenced = format!("{program} --fenced");
    let out = assess(
        dir.path(),
        &options,
        &["--setup", setup, "--app", &fenced],
        0,
    );
    assert_contains(&out, &["✓ a write arrives late", write_name]);
}

#[test]
#[ignore = "needs Redis"]
fn a_stale_write_to_redis_is_found_without_a_pattern() {
    assert_only_unfenced_is_accused(
        "redis",
        "/usr/bin/python3 prices.py redis",
        "true",
        "SET price",
    );
}

#[test]
#[ignore = "needs PostgreSQL and Redis"]
fn a_stale_write_to_postgres() {
    let program = "/usr/bin/python3 prices.py postgres";
    assert_only_unfenced_is_accused(
        "postgres redis",
        program,
        "psql -f table.sql",
        "UPDATE prices",
    );
}

#[test]
#[ignore = "needs PostgreSQL and Redis"]
fn a_stale_write_through_tls() {
    let setup = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db -keyout key -out cert &&
        psql -f table.sql -c \"copy (select '$(cat key cert | base64 -w0)') to program 'umask 077; base64 -d | tee server.key >server.crt'\" \
        -c 'alter system set ssl = on' -c 'select pg_reload_conf()'";
    let program = "PGSSLMODE=require /usr/bin/python3 prices.py postgres";
    assert_only_unfenced_is_accused("postgres redis", program, setup, "UPDATE prices");
}

#[test]
#[ignore = "needs Patroni and Redis"]
fn a_stale_write_to_patroni() {
    let program = "/usr/bin/python3 prices.py postgres";
    assert_only_unfenced_is_accused(
        "patroni redis",
        program,
        "psql -f table.sql",
        "UPDATE prices",
    );
}

#[test]
#[ignore = "needs MariaDB and Redis"]
fn a_stale_write_to_mysql() {
    let setup = "mariadb --no-defaults -u app app <table.sql";
    assert_only_unfenced_is_accused(
        "mysql redis",
        "/usr/bin/python3 prices.py mysql",
        setup,
        "UPDATE prices",
    );
}

#[test]
#[ignore = "needs etcd and Redis"]
fn a_stale_write_to_etcd() {
    let setup = "ETCDCTL_API=3 etcdctl put token 0";
    assert_only_unfenced_is_accused(
        "etcd redis",
        "/usr/bin/python3 prices.py etcd",
        setup,
        "PUT price",
    );
}

#[test]
#[ignore = "needs ZooKeeper and Redis"]
fn a_stale_write_to_zookeeper() {
    let program = "/usr/bin/python3 prices.py zookeeper";
    assert_only_unfenced_is_accused("zookeeper redis", program, "true", "setData /price");
}

#[test]
#[ignore = "needs Redis"]
fn a_stale_write_to_a_shared_file() {
    let program = "/usr/bin/python3 prices.py files";
    assert_only_unfenced_is_accused("redis", program, "true", "WRITE price");
}

#[test]
#[ignore = "needs micromamba and Redis"]
fn a_stale_write_to_kubernetes() {
    let dir = tempfile::tempdir().unwrap();
    assert_exit_and_output(dir.path(), "install kubernetes-lease@1.34.3", 0, "");
    let program = "/usr/bin/python3 prices.py kubernetes";
    assert_only_unfenced_is_accused(
        "kubernetes-lease@1.34.3 redis",
        program,
        "true",
        "update configmaps",
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_program_that_changes_only_its_lease_gets_no_tick_for_a_late_write() {
    let dir = tempfile::tempdir().unwrap();
    write(
        dir.path(),
        "ids.py",
        include_str!("../programs/id_generator.py"),
    );
    let setup = "psql -c 'create table leases (name text primary key, owner text, token bigint, expires timestamptz)'";
    let more = ["--setup", setup, "--app", "/usr/bin/python3 ids.py"];
    let out = assess(dir.path(), "postgres --event app-late-write", &more, 3);
    let expected = ["✓ a working copy's host is lost", "nothing but the lease"];
    assert_contains(&out, &expected);
}

#[test]
#[ignore = "needs Redis"]
fn a_crash_after_a_call_repeats_it_and_its_values_are_not_published() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "biller.py", BILLER);
    let options = "redis --mock API --event app-job-crash --app";
    let out = assess(dir.path(), options, &["/usr/bin/python3 biller.py"], 1);
    let expected = [
        "If a copy crashes within a job, work is done twice.",
        "POST /charges  │ invoice = row-canary-",
        "Idempotency-Key",
    ];
    assert_contains(&out, &expected);
    assert_exit_and_output(
        dir.path(),
        "publish results/assess-biller --out site",
        0,
        "",
    );
    assert_exit_and_output(dir.path(), "verify site", 0, "");
    for entry in walkdir::WalkDir::new(dir.path().join("site")) {
        let path = entry.unwrap().into_path();
        let bytes = std::fs::read(&path).unwrap_or_default();
        let bytes = zstd::decode_all(&bytes[..]).unwrap_or(bytes);
        assert!(
            !String::from_utf8_lossy(&bytes).contains("row-canary"),
            "{}",
            path.display()
        );
    }
}

#[test]
#[ignore = "needs Redis"]
fn an_idempotency_key_or_the_users_word_settles_a_repeat() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "biller.py", BILLER);
    let options = "redis --mock API --event app-job-crash,app-long-job --app";
    let out = assess(
        dir.path(),
        options,
        &["/usr/bin/python3 biller.py --key"],
        0,
    );
    assert_contains(
        &out,
        &[
            "✓ a copy crashes within a job",
            "✓ a job outlasts its lease",
        ],
    );
    let program = ["/usr/bin/python3 biller.py", "--harmless", "/charges,/typo"];
    let out = assess(dir.path(), options, &program, 0);
    assert_contains(&out, &["--harmless /typo had no effect"]);
}

#[test]
#[ignore = "needs Redis"]
fn a_copy_that_an_event_makes_exit_is_shown_beside_the_tick() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "biller.py", BILLER);
    let options = "redis --mock API --event shutdown --app";
    let out = assess(
        dir.path(),
        options,
        &["/usr/bin/python3 biller.py --key"],
        0,
    );
    assert_eq!(
        out.matches("a copy exited with an error").count(),
        1,
        "{out}"
    );
}

#[test]
#[ignore = "needs Redis"]
fn a_job_that_leaves_its_queue_before_it_is_done_is_lost_and_the_check_finds_it() {
    let dir = tempfile::tempdir().unwrap();
    let connect = "import itertools, os, time, redis\nstore = redis.Redis.from_url(os.environ['REDIS_URL'])\n";
    let load =
        "for job in itertools.count(1):\n store.rpush('jobs', job); print(job); time.sleep(0.3)";
    let worker =
        "while True:\n if job := store.lpop('jobs'): store.rpush('done', job)\n time.sleep(0.1)";
    let check = "done = set(map(int, store.lrange('done', 0, -1)))\nfor job in set(range(1, max(done) - 2)) - done: print('missing', job)";
    let mut arguments = Vec::new();
    for (flag, code) in [("load", load), ("app", worker), ("check", check)] {
        write(
            dir.path(),
            &format!("{flag}.py"),
            format!("{connect}{code}"),
        );
        arguments.push(format!("--{flag}=/usr/bin/python3 {flag}.py"));
    }
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    let out = assess(dir.path(), "redis --event app-job-crash", &arguments, 1);
    let expected = [
        "If a copy crashes within a job, work is lost.",
        "units of the load were not done within two minutes of the repair",
        "your check failed  │ missing",
    ];
    assert_contains(&out, &expected);
}

/// Keeps a job in a list while it works, and takes back one that has been there for 4 s. Its start has writes of its own.
const CLAIMER: &str = r#"
import os, time, redis
store = redis.Redis.from_url(os.environ["REDIS_URL"])
for step in range(5):
    store.sadd("declared", f"{os.getpid()} {os.environ['SCHISM_COPY']} {step}")
    time.sleep(0.4)
time.sleep(1)
seen = {}
while True:
    if job := store.lmove("jobs", "active"):
        store.rpush("done", job)
        store.lrem("active", 1, job)
    for job in store.lrange("active", 0, -1):
        if time.monotonic() > seen.setdefault(job, time.monotonic()) + 4 and store.lrem("active", 1, job):
            store.rpush("jobs", job)
    time.sleep(0.1)
"#;

fn assess_claimer(events: &str, code: i32) -> String {
    let dir = tempfile::tempdir().unwrap();
    let load =
        "import itertools, os, time, redis\nstore = redis.Redis.from_url(os.environ['REDIS_URL'])
for job in itertools.count(1001):\n store.rpush('jobs', job); print(job); time.sleep(0.3)";
    write(dir.path(), "load.py", load);
    write(dir.path(), "app.py", CLAIMER);
    // A package of the service may have the name of its store.
    std::fs::create_dir(dir.path().join("redis")).unwrap();
    write(dir.path(), "redis/client.go", "package redis\n");
    let commands = [
        "--app=/usr/bin/python3 app.py",
        "--load=/usr/bin/python3 load.py",
    ];
    assess(
        dir.path(),
        &format!("redis --event {events}"),
        &commands,
        code,
    )
}

#[test]
#[ignore = "needs Redis"]
fn a_late_write_waits_for_the_job_that_only_a_list_claims() {
    let out = assess_claimer("app-late-write", 1);
    assert_contains(&out, &["If a write arrives late, work is done twice."]);
    let mut harmful = out.lines().filter(|line| line.contains("harmful: "));
    assert!(harmful.any(|line| line.contains("RPUSH done")), "{out}");
}

#[test]
#[ignore = "needs Redis"]
fn a_clock_jump_of_the_store_does_not_move_the_work() {
    let out = assess_claimer("clock-jump", 0);
    assert_contains(&out, &["✓ redis has a clock jump"]);
}

#[test]
fn a_load_needs_a_program() {
    let dir = tempfile::tempdir().unwrap();
    assert_exit_and_output(dir.path(), "assess redis --load true", 2, "--app");
}
