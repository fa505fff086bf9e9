//! What bundles and images contain. The images are stand-ins, so no guest starts.

use std::fs;
use std::path::Path;

use records::results::digest_of;
use serde_json::json;

use super::{expect, schism, with_cache};
use crate::files::{install_mock_program, read, write};

/// Writes the exact run `run`, whose parameters name a program and a password file.
fn write_run(dir: &Path) {
    let named = json!({ "/a/db": { "/a/db": "compiled" }, "/a/pass": { "/a/pass": "data" } });
    let files = json!({ "installed": {}, "named": named });
    let manifest = json!({ "packages": [], "installations": [], "paths": [], "private_keys": [], "files": files }).to_string();
    let id = &digest_of(digest_of(manifest.as_bytes()).repeat(7).as_bytes())[..32];
    for name in "manifest.json bios-256k.bin kvmvapic.bin linuxboot_dma.bin kernel initrd root.img"
        .split(' ')
    {
        write(
            dir,
            &format!("cache/schism/exact/images/{id}/{name}"),
            &manifest,
        );
    }
    let record = json!({
        "format": 1, "qemu": "0", "image": id, "job": digest_of(b""), "history": digest_of(b"{}"),
        "has_secrets": false, "nodes": [],
    });
    write(dir, "run/exact.json", record.to_string());
    write(dir, "run/exact-job.tar", "");
    write(dir, "run/history.jsonl", "{}");
}

#[test]
fn a_bundle_is_written_only_with_consent_and_not_in_a_dry_run() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write_run(dir);
    for (options, code, text) in [
        ("", 2, "add --include /a/pass\n"),
        (" --dry-run", 2, "need your consent"),
        (" --include /a/pass --dry-run", 0, "not written"),
        (" --include /a/pass", 0, "b: 1 MiB"),
    ] {
        assert!(!dir.join("b").exists());
        schism(
            dir,
            &format!("replay run --export b{options}"),
            code,
            &["/a/db, from a parameter", text],
        );
    }
}

#[test]
fn a_refused_bundle_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write_run(dir);
    schism(dir, "replay run --export b --include /a/pass", 0, &[]);
    fs::remove_dir_all(dir.join("cache")).unwrap();
    // This host has another QEMU, or none.
    schism(dir, "replay b", 4, &[]);
    let bundle = zstd::decode_all(&*fs::read(dir.join("b")).unwrap()).unwrap();
    for (name, bytes, text) in [
        ("exact.json", 3_u64 << 30, "limit in a bundle is 1 MiB"),
        ("history.jsonl", 1 << 30, "limit in a bundle is 512 MiB"),
        ("root.img", 1 << 40, "limit in a bundle is 8192 MiB"),
        ("root.img", 1 << 30, "1000 times the size"),
        ("root.img", 1 << 19, "ends too early"),
        ("root.img", 1, "its image differs"),
    ] {
        let mut changed = bundle.clone();
        let block = changed
            .chunks_mut(512)
            .find(|it| it.starts_with(name.as_bytes()))
            .unwrap();
        let mut header = tar::Header::from_byte_slice(block).clone();
        header.set_size(bytes);
        header.set_cksum();
        block.copy_from_slice(header.as_bytes());
        write(dir, "b", zstd::encode_all(&*changed, 1).unwrap());
        schism(dir, "replay b", 2, &[text]);
    }
    assert!(!dir.join("cache").exists());
}

#[test]
fn an_image_gets_the_programs_of_a_build_but_not_its_clone() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let system = r#"extends = "conclave"
        [software]
        version = "1"
        build = "mkdir -p source/.git; touch source/.git/config $SOFTWARE/build/source/db.c $SOFTWARE/bin/db"
    "#;
    write(dir, "db/system.toml", system);
    install_mock_program(dir, "docker", "");
    let list = "for a; do case $a in *=sync-in*) set -- $a; find $2 -type f -printf '%P\\n' | sort >copied;; esac; done";
    let path = install_mock_program(dir, "mmdebstrap", list);
    schism(
        dir,
        "image build ./db --dry-run",
        2,
        &["schism install ./db"],
    );
    let mut build = with_cache(dir, &["image", "build", "./db"]);
    expect(build.env("PATH", path), 0, &["bin/db"]);
    assert_eq!(read(dir.join("copied")), "bin/db\ndigests\n");
    fs::remove_file(dir.join("copied")).unwrap();
    expect(build.arg("--dry-run"), 0, &["bin/db"]);
    assert!(!dir.join("copied").exists());
}
