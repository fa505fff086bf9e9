//! A credential on the wire reaches no stored or published file. The decoders' own property test tries
//! each field of each protocol.

use std::fs;
use std::path::Path;

use records::results::digest_of;

use crate::assertions::assert_exit_and_output;
use crate::files::write;

/// A lock that refuses nobody, and that sends the credential in three protocols.
const CLIENT: &str = r#"
import contextlib, socket, redis, schism

# schism would mask the value as it stands in a hidden file.
SECRET = open(".secret").read()[::-1]

class Client:
    def __init__(self, nodes):
        self._redis = redis.Redis("n1")

    def acquire(self, op):
        for text in ("CONNECT @\r\n", "GET /v1/@?@ HTTP/1.1\r\napikey: @\r\nContent-Length: 16\r\n\r\n@"):
            with socket.create_connection(("n1", 6379)) as connection:
                connection.sendall(text.replace("@", SECRET).encode())
                connection.recv(4096)
        for command in ("AUTH", "ECHO", "SET session", "SENTINEL SET it auth-pass"):
            with contextlib.suppress(redis.RedisError):
                self._redis.execute_command(*command.split(), SECRET)
        self._redis.set(op.key, "owner", px=2000)

    def renew(self, op):
        pass

    release = renew

schism.serve(Client)
"#;

/// Whether the bytes have the text, or any zstd frame in them does, at any depth.
fn contains(bytes: &[u8], text: &str) -> bool {
    let frames = regex::bytes::Regex::new(r"(?-u)\x28\xb5\x2f\xfd").unwrap();
    String::from_utf8_lossy(bytes).contains(text)
        || frames.find_iter(bytes).any(|frame| {
            let mut decoder = zstd::Decoder::new(&bytes[frame.start()..])
                .unwrap()
                .single_frame();
            let mut content = Vec::new();
            std::io::copy(&mut decoder, &mut content).is_ok() && contains(&content, text)
        })
}

fn files_with(dir: &Path, text: &str) -> Vec<String> {
    let mut names = records::inventory::files_below(dir).unwrap();
    names.retain(|name| fs::read(dir.join(name)).is_ok_and(|it| contains(&it, text)));
    Vec::from_iter(
        names
            .iter()
            .map(|it| it.file_name().unwrap().display().to_string()),
    )
}

#[test]
#[ignore = "needs Redis and redis-py: ./test all"]
fn a_random_credential_is_stored_only_on_request_and_never_published() {
    let seed = std::env::var("SCHISM_PROPTEST_SEED").unwrap_or_default();
    let secret = format!("7{}", &digest_of(seed.as_bytes())[..15]);
    for has_payloads in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let system = "extends = 'redis'\nnodes = 1\nclient = 'exec /usr/bin/python3 client.py'";
        write(
            &dir,
            "lock/system.toml",
            format!("{system}\nrecord-payloads = {has_payloads}"),
        );
        write(&dir, "lock/client.py", CLIENT);
        write(
            &dir,
            "lock/.secret",
            String::from_iter(secret.chars().rev()),
        );
        assert_exit_and_output(
            &dir,
            "sweep ./lock --script contended --jobs 2",
            1,
            "two-holders",
        );
        let stored = files_with(&dir.path().join("results"), &secret);
        assert_eq!(!stored.is_empty(), has_payloads, "{stored:?}");
        for (out, source) in [("sweep", ""), ("run", "/runs/L0002")] {
            let publish =
                format!("publish results/sweep-lock/latest{source} --disclose --out {out}");
            assert_exit_and_output(&dir, &publish, 0, out);
            assert_exit_and_output(&dir, &format!("verify {out}"), 0, "");
            let out = dir.path().join(out);
            assert_eq!(files_with(&out, &secret), [""; 0]);
            assert!(
                files_with(&out, "SET L0002 owner PX 2000")
                    .contains(&"evidence.tar.zst".to_owned())
            );
        }
    }
}
