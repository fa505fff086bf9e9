//! Damage and restoration on a directory with links and preallocated space.

use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

use random::Seed;

use super::*;

const WAL_BYTES: usize = 1 << 20;

/// Applies `damage` to a directory in which `db/wal` has changed since the earlier snapshot.
fn damaged_directory(damage: &Damage) -> (tempfile::TempDir, DataDir, Snapshots) {
    let node = tempfile::tempdir().unwrap();
    let data = DataDir {
        dir: node.path().join("data"),
        scratch: node.path().to_owned(),
    };
    let wal = data.dir.join("db/wal");
    fs::create_dir_all(data.dir.join("db")).unwrap();
    fs::write(node.path().join("outside"), "intact").unwrap();
    symlink("../outside", data.dir.join("file-link")).unwrap();
    symlink("..", data.dir.join("dir-link")).unwrap();
    let file = File::create(&wal).unwrap();
    file.set_len(WAL_BYTES as u64).unwrap();
    file.set_permissions(PermissionsExt::from_mode(0o640))
        .unwrap();
    fs::hard_link(&wal, data.dir.join("alias")).unwrap();
    file.write_all_at(b"old", 0).unwrap();
    let mut copies = Snapshots {
        earlier: data.take_snapshot().ok(),
        undamaged: None,
    };
    file.write_all_at(b"new", 0).unwrap();
    data.apply_damage(damage, &mut copies, Seed::new(1).stream())
        .unwrap();
    (node, data, copies)
}

fn zero_padded(data: &[u8]) -> Vec<u8> {
    [data, &vec![0; WAL_BYTES - data.len()]].concat()
}

#[test]
fn damage_is_confined_to_data_dir_and_fails_verification_after_restore() {
    let corrupt = |files, change| Damage::corrupt(files, change).unwrap();
    for (damage, expected) in [
        (Damage::Wipe, None),
        (Damage::Rollback, Some(zero_padded(b"old"))),
        (
            corrupt("*", Corruption::Flip(99)),
            Some(zero_padded(&b"new".map(|byte| !byte))),
        ),
        (
            corrupt("wal", Corruption::Truncate(1)),
            Some(b"ne".to_vec()),
        ),
    ] {
        let (node, data, copies) = damaged_directory(&damage);
        let wal = data.dir.join("db/wal");
        assert!(fs::read(&wal).ok() == expected, "{damage:?}");
        data.verify_damage(&damage, &copies).unwrap();

        require_snapshot(&copies.undamaged)
            .unwrap()
            .restore(&data.dir)
            .unwrap();
        assert!(fs::read(&wal).unwrap() == zero_padded(b"new"), "{damage:?}");
        let file = fs::metadata(&wal).unwrap();
        assert_eq!((file.nlink(), file.mode() & 0o777), (2, 0o640));
        assert_eq!(fs::read(node.path().join("outside")).unwrap(), b"intact");
        data.verify_damage(&damage, &copies).unwrap_err();
        fs::write(data.dir.join("unrelated"), "change").unwrap();
        data.verify_damage(&damage, &copies).unwrap_err();
    }
}

#[test]
fn invalid_glob_patterns_are_rejected() {
    for files in ["", "/var/*", "../*", "[a"] {
        Damage::corrupt(files, Corruption::Flip(1)).unwrap_err();
    }
}
