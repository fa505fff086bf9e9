//! A patch must turn the user's files into those that were tested, with `git apply` and with `patch`.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use super::super::patch::check_destination;
use super::super::{Change, Configuration, Layout};
use super::{deployments, read, write};

const TOOLS: [&[&str]; 3] = [&["git", "apply"], &["patch", "-p1"], &["patch", "-p0"]];

#[expect(clippy::disallowed_methods, reason = "no node exists in this test")]
fn apply(tool: &[&str], patch: &Path, dir: &Path) {
    let output = Command::new(tool[0])
        .args(&tool[1..])
        .current_dir(dir)
        .stdin(File::open(patch).unwrap())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&fs::read(patch).unwrap()).into_owned();
    assert!(output.status.success(), "{tool:?}: {output:?}\n{text}");
}

/// The words of a copy with its withheld values. Their order differs if a patch inserts a setting.
fn sorted_words(configuration: &Configuration, changes: &[Change]) -> Vec<String> {
    let copy = configuration.copy(&Layout::default(), changes).unwrap();
    let text = copy
        .withheld
        .fill(&copy.files[0].1)
        .replace("%}", " ")
        .replace("\\\"", "");
    let words = text.split_whitespace();
    let mut words = Vec::from_iter(words.map(|word| word.replace(['"', '\''], "")));
    words.sort();
    words
}

#[test]
fn a_server_without_any_setting_is_named_beside_the_patch() {
    let compose = "services:
  primary: {image: redis}
  replica: {image: redis, command: redis-server --replicaof primary 6379}
  sentinel:
    image: redis
    command: redis-sentinel /etc/sentinel.conf
    volumes: ['./sentinel.conf:/etc/sentinel.conf']
";
    let dir = tempfile::tempdir().unwrap();
    write(
        dir.path(),
        "sentinel.conf",
        "sentinel monitor main primary 6379 1\n",
    );
    let path = write(dir.path(), "compose.yml", compose);
    let configuration = Configuration::read(&[path]).unwrap().unwrap();
    let changes = [Change::set("appendonly", "yes")];
    let patch = dir.path().join("fix.patch");
    let written = configuration.write_patch(&changes, &patch, dir.path());
    assert_eq!(
        written.unwrap().remarks.last().unwrap(),
        "primary has no settings yet: set appendonly there by hand"
    );
}

#[test]
fn the_patched_files_give_the_copy_that_was_tested() {
    let mut all = deployments("deployments");
    all.extend(deployments("canaries"));
    let mut patches = 0;
    let mut wrong = Vec::new();
    for deployment in all {
        let remedies = read(&deployment.files).unwrap().1.unwrap();
        for remedy in remedies.remedies(&Layout::default()) {
            let (dir, configuration) = read(&deployment.files).unwrap();
            let configuration = configuration.unwrap();
            let patch = dir.path().join("fix.patch");
            let written = configuration.write_patch(&remedy.changes, &patch, dir.path());
            let what = format!("{}: {}", deployment.name, remedy.about);
            if let [remark, ..] = &written.unwrap().remarks[..] {
                wrong.push(format!("{what}: {remark}"));
                continue;
            }
            apply(TOOLS[patches % TOOLS.len()], &patch, dir.path());
            let patched = Configuration::read(&[dir.path().to_owned()]);
            let patched = sorted_words(&patched.unwrap().unwrap(), &[]);
            let tested = sorted_words(&configuration, &remedy.changes);
            let text = fs::read_to_string(patch).unwrap();
            let difference = patched
                .iter()
                .zip(&tested)
                .find(|(one, other)| one != other);
            if patched != tested {
                wrong.push(format!("{what}: {difference:?}\n{text}"));
            }
            patches += 1;
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(patches > 30, "{patches}");
}

#[test]
fn a_patch_keeps_how_the_file_was_saved() {
    const START: &str = "# é\n\ntickTime=500\ninitLimit=10\nsyncLimit=4\ndataDir=/z\n";
    let variants: [fn(&str) -> Vec<u8>; 7] = [
        |text| text.into(),
        |text| text.replace('\n', "\r\n").into(),
        |text| text.replace('\n', "\r").into(),
        |text| text.trim_end().into(),
        |text| format!("\u{feff}{text}").into(),
        |text| text.chars().map(|c| c as u8).collect(),
        |text| {
            let text = format!("\u{feff}{text}");
            text.encode_utf16().flat_map(u16::to_le_bytes).collect()
        },
    ];
    let changes = [Change::remove("forceSync"), Change::set("snapCount", "9")];
    for (variant, save) in variants.iter().enumerate() {
        for tool in TOOLS {
            let dir = tempfile::tempdir().unwrap();
            let old = format!("{START}forceSync=no\nclientPort=2181\n");
            let file = write(dir.path(), "my conf/zoo.cfg", save(&old));
            let configuration = Configuration::read(std::slice::from_ref(&file));
            let patch = dir.path().join("fix.patch");
            let configuration = configuration.unwrap().unwrap();
            configuration
                .write_patch(&changes, &patch, dir.path())
                .unwrap();
            assert_eq!(
                patch.metadata().unwrap().permissions().mode() & 0o777,
                0o600
            );
            apply(tool, &patch, dir.path());
            let new = format!("{START}clientPort=2181\nsnapCount=9\n");
            assert_eq!(fs::read(file).unwrap(), save(&new), "{variant}, {tool:?}");
        }
    }
}

#[test]
fn a_patch_of_files_elsewhere_names_its_directory_and_replaces_only_a_patch() {
    let (dir, cwd) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let file = write(dir.path(), "zoo.cfg", "dataDir=/z\nclientPort=2181\n");
    let configuration = Configuration::read(std::slice::from_ref(&file));
    let configuration = configuration.unwrap().unwrap();
    let patch = cwd.path().join("fix.patch");
    let changes = [Change::set("tickTime", "9")];
    let written = configuration.write_patch(&changes, &patch, cwd.path());
    apply(TOOLS[0], &patch, &written.unwrap().dir.unwrap());
    assert!(fs::read_to_string(&file).unwrap().contains("tickTime=9"));
    assert!(check_destination(&patch).is_ok());
    for other in [&file, dir.path(), &cwd.path().join("missing/fix.patch")] {
        assert!(check_destination(other).is_err(), "{}", other.display());
    }
}
