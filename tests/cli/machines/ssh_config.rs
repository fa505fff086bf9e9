//! Tests that schism honours the user's SSH configuration, or names the option that it does not
//! support.

use super::{SCHISM, SshHosts, run_tool};
use crate::assertions::assert_contains;
use crate::files::write;
use crate::support::{ProcessOutput, program_command, run_to_exit};

/// Runs `doctor` for the host `db` in a new home directory. The script `setup` first runs in
/// `.ssh`, with the test keys in `$LAB`. `config` is prepended to the SSH configuration.
fn run_doctor(lab: &SshHosts, config: &str, setup: &str) -> ProcessOutput {
    let home = tempfile::tempdir().unwrap();
    let ssh = home.path().join(".ssh");

    let config = config.replace("DIR", ssh.to_str().unwrap());
    let host = "\nHost db\nHostName 10.77.0.1\nUser ada\n";
    write(&ssh, "config", config + host);
    write(&ssh, "m.toml", "[[machine]]\nhost = 'db'");
    let script = format!(
        "cp \"$LAB/key\" id_ed25519; cp \"$LAB/.ssh/known_hosts\" .; KEY=$(cat \"$LAB/host.pub\")\n\
         {setup}\n'{SCHISM}' doctor --machines m.toml 2>&1"
    );
    let network = format!("--net=/proc/{}/ns/net", lab.machines.id());
    let mut command = program_command(&ssh, "nsenter", &[&network, "sh", "-ec", &script]);
    command.env("HOME", home.path()).env("LAB", &lab.home);
    run_to_exit(command.env_remove("SSH_AUTH_SOCK"))
}

#[test]
#[ignore = "needs root, sshd and nftables: ./test all"]
fn supported_options_take_effect() {
    let lab = SshHosts::new();
    for (config, setup) in [
        (
            "AddKeysToAgent confirm\nForwardAgent DIR/agent\nConnectTimeout 10s",
            "ssh-keygen -Hf known_hosts",
        ),
        (
            "Include DIR/more",
            "mv id_ed25519 ada-key; printf 'Match host x\\nUser eve\\nMatch host db\\nIdentityFile ~/.ssh/%%r-key\\n' >more",
        ),
        (
            "HostName 10.77.0.99\nHostKeyAlias db.lab\nUserKnownHostsFile \"DIR/lab hosts\"\n\
             ProxyCommand ssh -F none -i DIR/id_ed25519 -o UserKnownHostsFile=DIR/known_hosts -W 10.77.0.1:%p %r@10.77.0.2",
            "echo \"*.lab $KEY\" >'lab hosts'",
        ),
        (
            "IdentityAgent DIR/agent\nIdentitiesOnly yes\nIdentityFile ${LAB}/key.pub",
            "eval $(ssh-agent -s -a \"$PWD/agent\"); trap 'kill $SSH_AGENT_PID' EXIT; ssh-add id_ed25519; unset SSH_AUTH_SOCK",
        ),
        (
            "CertificateFile DIR/user-cert.pub",
            "cp \"$LAB/other\" id_ed25519; cp \"$LAB/other.pub\" user.pub; ssh-keygen -s \"$LAB/key\" -I test -n ada user.pub",
        ),
        (
            "StrictHostKeyChecking accept-new",
            "rm known_hosts; trap 'ssh-keygen -F 10.77.0.1 -f known_hosts || exit 9' EXIT",
        ),
    ] {
        let out = run_doctor(&lab, config, setup);
        assert_eq!(out.code, 0, "{config}\n{}{}", out.stdout, out.stderr);
    }
}

#[test]
#[ignore = "needs root, sshd and nftables: ./test all"]
fn revoked_keys_and_unsupported_options_are_reported() {
    let lab = SshHosts::new();
    run_tool(&lab.home, "ssh-keygen", &["-kf", "krl", "host.pub"]);
    for (config, setup, expected) in [
        ("", "echo \"@revoked * $KEY\" >>known_hosts", "is revoked"),
        ("RevokedHostKeys DIR/krl", "cp \"$LAB/krl\" .", "is revoked"),
        (
            "",
            "echo \"@cert-authority 10.77.* $KEY\" >known_hosts",
            "@cert-authority",
        ),
        (
            "KnownHostsCommand /bin/cat DIR/moved",
            "mv known_hosts moved",
            "KnownHostsCommand",
        ),
        (
            "PKCS11Provider DIR/token.so",
            "rm id_ed25519",
            "PKCS11Provider",
        ),
        (
            "ProxyCommand true\nProxyUseFdpass yes",
            "",
            "ProxyUseFdpass",
        ),
        ("ProxyCommand echo token-expired >&2", "", "token-expired"),
        ("MACs umac-64@openssh.com", "", "`MACs"),
        ("Prot 22", "", "line 1"),
    ] {
        let out = run_doctor(&lab, config, setup);
        assert_ne!(out.code, 0, "{expected}\n{}{}", out.stdout, out.stderr);
        assert_contains(&out.stdout, &[expected]);
    }
}
