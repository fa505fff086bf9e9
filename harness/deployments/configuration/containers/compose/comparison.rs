//! Generates Compose projects, and compares the containers that schism reads with `docker-compose config`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use proptest::test_runner::TestRng;
use serde_json::Value;

use super::{Project, Sources, projects};
use crate::configuration::tests::grammar::{self, Rules};

const PROJECTS: usize = 1000;
const RULES: &Rules = &[
    ("name", "QA|QB|QC"),
    ("text", "1|x|a b|0755|1.10|true|no|a#b|a #b|a=b|"),
    (
        "value",
        "<text>|<text>|${<name>}|$<name>-<text>|${<name>:-<value>}|${<name>-d}|${<name>:+<value>}|$$<name>",
    ),
    ("scalar", r#"<value>|"<value>"|'<value>'|null"#),
    (
        "line",
        r#"<name>=<value>|<name>=<value>|<name>="<value>"|<name>='<value>'|export <name>=<value>|<name>|<name>: <value>|# <name>=1|<name> = <value> # note"#,
    ),
    (
        "lines",
        "<line>\n|<line>\n<line>\n|<line>\r\n<line>\r\n<line>",
    ),
    ("tag", "|||||!override "),
    (
        "environment",
        "|environment: <tag>\n      QA: <scalar>\n      QB: <scalar>|environment: <tag>\n      - <name>=<value>\n      - <name>|environment:\n      <name>: !reset null|environment: !reset {}|environment:\n      <<: *shared\n      <name>: <scalar>",
    ),
    (
        "files",
        "||env_file: one.env|env_file: <tag>[one.env, two.env]|env_file: [two.env, one.env]|env_file: [{path: none.env, required: false}]|env_file: !reset []|env_file: [{path: one.env, format: raw}]",
    ),
    (
        "command",
        r#"||command: run <value>|command: [run, "<value>"]|command: run "a  b" 'c'|command: !reset null|command: []"#,
    ),
    (
        "rest",
        "|||profiles: [p]|profiles: <tag>[q]|deploy: {replicas: 0}|scale: 2",
    ),
    (
        "service",
        "    image: example\n    <environment>\n    <files>\n    <command>\n    <rest>\n",
    ),
    (
        "file",
        "x-shared: &shared {QA: <scalar>, QC: s}\nservices:\n  a:\n<service>  b:\n    image: example\n",
    ),
    (
        "choice",
        "|||COMPOSE_PROFILES=p\n|COMPOSE_PROFILES=q,p\n|COMPOSE_FILE=compose.yml:other.yml\n|COMPOSE_FILE=compose.yml\n",
    ),
    ("project", "<choice><lines>"),
];

/// The number of containers of the service `a`, their variables, and their command.
type Summary = (usize, BTreeMap<String, String>, Option<Vec<String>>);

fn write_project(dir: &Path, random: &mut TestRng) -> String {
    let mut all = String::new();
    let files = ["compose.yml", "compose.override.yml", "other.yml"].map(|name| (name, "file"));
    for (name, rule) in [
        (".env", "project"),
        ("one.env", "lines"),
        ("two.env", "lines"),
    ]
    .into_iter()
    .chain(files)
    {
        let text = grammar::generate(RULES, rule, random);
        fs::write(dir.join(name), &text).unwrap();
        all += &format!("--- {name}\n{text}\n");
    }
    all
}

fn read(dir: &Path) -> Option<Summary> {
    let mut sources = Sources::read(&[dir.to_owned()]).ok()?;
    let files = projects(sources.given(), &sources).ok()?.pop()?;
    let project = Project::read(&Vec::from_iter(&files), &mut sources).ok()?;
    let mut containers = project.containers(&mut sources).ok()?;
    containers.retain(|(container, _)| container.host.has_name("a"));
    let Some((first, _)) = containers.first() else {
        return Some(Summary::default());
    };
    let variables = first
        .environment
        .iter()
        .map(|it| (it.key.clone(), it.value.expose().to_owned()));
    let command = (first.command.as_ref()).map(|words| {
        words
            .iter()
            .map(|it| it.value.expose().to_owned())
            .collect()
    });
    Some((containers.len(), variables.collect(), command))
}

/// `None` if Compose refuses the project.
fn configured(dir: &Path) -> Option<Summary> {
    #[expect(clippy::disallowed_methods, reason = "Compose is the reference")]
    let mut compose = Command::new("docker-compose");
    let output = compose
        .args(["config", "--format", "json"])
        .current_dir(dir)
        .output()
        .unwrap();
    let config: Value = serde_json::from_slice(&output.stdout).ok()?;
    let service = &config["services"]["a"];
    let count = service["deploy"]["replicas"]
        .as_u64()
        .or(service["scale"].as_u64());
    if service.is_null() || count == Some(0) {
        return Some(Summary::default());
    }
    // Compose prints a dollar sign as it would have to be written.
    let text = |value: &Value| Some(value.as_str()?.replace("$$", "$"));
    let variables = service["environment"].as_object().into_iter().flatten();
    // It makes a variable without a name of an unfinished last line.
    let variables = variables.filter(|(name, _)| !name.is_empty());
    let variables = variables.filter_map(|(name, value)| Some((name.clone(), text(value)?)));
    let command = service["command"]
        .as_array()
        .map(|words| words.iter().filter_map(text).collect());
    Some((count.unwrap_or(1) as usize, variables.collect(), command))
}

#[test]
#[ignore = "needs docker-compose"]
fn a_generated_project_gives_the_containers_of_compose_or_is_declined() {
    let mut random = grammar::random();
    let (mut compared, mut declined, mut wrong) = (0, 0, Vec::new());
    while compared < PROJECTS && wrong.len() < 8 {
        let dir = tempfile::Builder::new()
            .prefix("project")
            .tempdir()
            .unwrap();
        let files = write_project(dir.path(), &mut random);
        let Some(real) = configured(dir.path()) else {
            continue;
        };
        compared += 1;
        match read(dir.path()) {
            None => declined += 1,
            Some(own) if own != real => {
                wrong.push(format!("{files}schism: {own:?}\nCompose: {real:?}\n"))
            }
            Some(_) => {}
        }
    }
    println!("{declined} of {compared} projects are declined");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(declined < PROJECTS / 2);
}
