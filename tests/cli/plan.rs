//! Tests that `plan` rejects a workload that the client does not support, without starting a
//! cluster.

use std::fs;
use std::path::Path;

use crate::support::{Finished, schism};

fn plan(dir: &Path, system: &str, workload: &str, flags: &[&str]) -> Finished {
    let suite =
        format!("name = 't'\n[[cell]]\nid = 'a'\nsystem = '{system}'\nworkload = '{workload}'");
    fs::write(dir.join("s.toml"), suite).unwrap();
    schism(dir, &[&["plan", "s.toml"], flags].concat())
}

#[track_caller]
fn assert_stderr(out: &Finished, code: i32, texts: &[&str]) {
    assert_eq!(out.code, code, "{}", out.stderr);
    for text in texts {
        assert!(out.stderr.contains(text), "{text} in {}", out.stderr);
    }
}

#[test]
fn a_custom_client_is_queried_for_its_functions() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_eq!(schism(dir, &["init", "db"]).code, 0);
    let queue = |flags: &[&str]| plan(dir, "./db", "queue", flags);
    let refusal = ["does not support enqueue", "s.toml:5", "register (with"];
    assert_stderr(&queue(&[]), 2, &refusal);
    assert_stderr(&queue(&["--no-client"]), 0, &["cannot tell"]);

    let path = dir.join("db/system.toml");
    let definition = fs::read_to_string(&path).unwrap();
    let keys = "functions = ['read', 'write']\nsecrets.password = 'touch asked'";
    fs::write(&path, format!("{keys}\n{definition}")).unwrap();
    assert_stderr(&queue(&["--no-client"]), 2, &refusal);
    assert_stderr(&queue(&[]), 2, &["disagree about status", "system.toml:1"]);
    assert!(!dir.join("db/asked").exists());

    fs::write(&path, definition).unwrap();
    fs::write(dir.join("db/client.py"), "import not_installed").unwrap();
    assert_stderr(&queue(&[]), 0, &["cannot tell", "not_installed"]);
}

/// `plan` starts the client of a copied system and compares its functions with the declared ones.
/// Clients whose library is missing are skipped.
#[test]
fn built_in_systems_list_the_functions_of_their_clients() {
    let dir = tempfile::tempdir().unwrap();
    for system in ::systems::SYSTEMS
        .iter()
        .filter(|one| one.events().is_none())
    {
        let copy = dir.path().join(system.name());
        fs::create_dir(&copy).unwrap();
        system.folder().write_to(&copy).unwrap();
        let out = plan(dir.path(), &format!("./{}", system.name()), "ids", &[]);
        assert!(out.code == 0 || out.stderr.contains("does not support generate"));
        assert!(!out.stderr.contains("disagree"), "{}", out.stderr);
    }
}

#[test]
fn a_matrix_beyond_the_limit_is_refused_before_it_is_expanded() {
    let dir = tempfile::tempdir().unwrap();
    let entries: String = (0..10)
        .map(|number| format!("k{number} = {{}}\n"))
        .collect();
    let matrix = format!("[[matrix]]\n{entries}").repeat(30);
    fs::write(
        dir.path().join("big.toml"),
        format!("name = 'big'\n{matrix}"),
    )
    .unwrap();
    assert_stderr(
        &schism(dir.path(), &["plan", "big.toml"]),
        2,
        &["1000000 cells", "limit is 100000"],
    );
}
