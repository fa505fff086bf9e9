//! Copies of deployments with TLS and authentication. `tests/tls_and_auth.py` has all combinations.

use crate::support::{program_command, run_to_exit};

#[track_caller]
fn assert_clients_write_and_read(product: &str, combination: &str) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tls_and_auth.py");
    let args = [env!("CARGO_BIN_EXE_schism"), product, combination];
    let out = run_to_exit(&mut program_command(".", script, &args));
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
}

#[test]
#[ignore = "needs etcd: ./test all"]
fn etcd_may_have_tls_only_between_its_members() {
    assert_clients_write_and_read("etcd", "listeners=plain,peers=required");
}

#[test]
#[ignore = "needs NATS: ./test all"]
fn nats_servers_may_differ_in_tls_and_in_the_hash_of_a_password() {
    assert_clients_write_and_read("nats", "listener=on-one-server,clients=hashed-password");
}
