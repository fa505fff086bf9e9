//! Reads published reports as a visitor does: follows every link, and runs what every button copies.

use std::env;
use std::path::{Path, PathBuf};

use records::inventory::files_below;
use regex::Regex;
use serde_json::Value;

use crate::assertions::assert_exit_and_output;
use crate::files::{read, write};
use crate::support::{program_command, run_to_exit};

const SUITE: &str = "
name = 's'
[defaults]
workload = 'register'
time-limit = '2s'
nodes = 1
[[cell]]
id = 'conclave/a'
system = 'conclave'
[[cell]]
id = 'own/a'
system = './own'
";

fn pages(report: &Path) -> Vec<PathBuf> {
    let mut files = files_below(report).unwrap();
    files.retain(|file| file.extension().is_some_and(|it| it == "html"));
    files.iter().map(|file| report.join(file)).collect()
}

fn captures(pattern: &str, page: &Path) -> Vec<String> {
    let unescape = |text: &str| {
        let text = text.replace("&quot;", "\"").replace("&#39;", "'");
        text.replace("&amp;", "&")
    };
    let (pattern, html) = (Regex::new(pattern).unwrap(), read(page));
    pattern
        .captures_iter(&html)
        .map(|it| unescape(&it[1]))
        .collect()
}

fn assert_links_lead_somewhere(page: &Path) {
    for tag in captures("(<a[ >][^>]*)", page) {
        assert!(tag.contains("href="), "{}: {tag}", page.display());
    }
    for link in captures(r#"<a [^>]*?href="([^"]*)""#, page) {
        if link.starts_with("https:") || link.starts_with("data:") {
            continue;
        }
        let (path, id) = link.split_once('#').unwrap_or((&link, ""));
        let target = match path {
            "" => page.to_owned(),
            _ => page.with_file_name(path),
        };
        assert!(target.is_file(), "{}: {link}", page.display());
        // A text fragment is no id.
        if !id.is_empty() && !id.starts_with(":~:") {
            let has_id = read(&target).contains(&format!("id=\"{id}\""));
            assert!(has_id, "{}: {link}", page.display());
        }
    }
}

/// Returns the commands. One that repeats or checks a run may find that run's violation.
fn assert_commands_work(page: &Path) -> Vec<String> {
    let mut commands = captures("<code data-copy>([^<]*)</code>", page);
    // A plan is the content of a file.
    commands.retain(|text| text.parse::<toml::Table>().is_err());
    let programs = Path::new(env!("CARGO_BIN_EXE_schism")).parent().unwrap();
    let path = format!("{}:{}", programs.display(), env::var("PATH").unwrap());
    for command in &commands {
        let mut shell = program_command(page.parent().unwrap(), "sh", &["-c", command]);
        let ended = run_to_exit(shell.env("PATH", &path));
        let codes: &[i32] = if command.contains("verify") {
            &[0]
        } else {
            &[0, 1]
        };
        assert!(
            codes.contains(&ended.code),
            "{}: {command}\n{}{}",
            page.display(),
            ended.stdout,
            ended.stderr
        );
    }
    commands
}

fn visit(report: &Path) -> String {
    let pages = pages(report);
    pages
        .iter()
        .for_each(|page| assert_links_lead_somewhere(page));
    let commands = pages.iter().flat_map(|page| assert_commands_work(page));
    Vec::from_iter(commands).join("\n")
}

#[test]
fn the_pages_of_assessments_work_and_agree_with_their_runs() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write(dir, "own/system.toml", "extends = 'conclave'");
    let risky = "assess ./own --zones 2,1 --event zone-a --no-remedies";
    assert_exit_and_output(
        dir,
        risky,
        1,
        "cause: The servers that remained were too few",
    );
    let sound = "assess conclave --event leader-crash --repeat 2 --no-remedies";
    assert_exit_and_output(dir, sound, 0, "");
    let publish = "publish results/assess-own results/assess-conclave --disclose --out site";
    assert_exit_and_output(dir, publish, 0, "");

    let record = read(dir.join("site/conclave/assessment.json"));
    let record: Value = serde_json::from_str(&record).unwrap();
    let runs = record["events"][1]["runs"].as_array().unwrap().iter();
    let longest_ms = runs
        .map(|run| run["impact"]["outage"]["ms"].as_u64().unwrap())
        .max();
    let longest = report::impact::format_time(longest_ms.unwrap());
    let cell = captures(
        r##"#event-leader-crash"><span[^>]*>([^<]*)"##,
        &dir.join("site/index.html"),
    );
    assert!(cell[0].ends_with(&longest), "{cell:?} against {longest}");

    let commands = visit(&dir.join("site"));
    for expected in [
        "schism verify .",
        "schism check unpacked/runs/",
        "schism run unpacked/runs/",
    ] {
        assert!(commands.contains(expected), "{commands}");
    }
}

#[test]
fn the_pages_of_a_suite_with_several_systems_work() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write(dir, "own/system.toml", "extends = 'conclave'");
    write(dir, "s.toml", SUITE);
    assert_exit_and_output(dir, "run s.toml", 0, "");
    assert_exit_and_output(dir, "publish results/s/latest --out site", 0, "");
    let commands = visit(&dir.join("site"));
    assert!(commands.contains("schism verify ..\n"), "{commands}");
}
