//! Turns the converted Compose file of an application into a system that observes it.
//!
//! The conversion has the application's service as its servers, and each service that it uses as a role.

use anyhow::Context as _;
use params::shell;
use privacy::arguments::Arguments;
use toml_edit::{DocumentMut, Item, value};

use super::Program;
use super::definition::{MOCK_PORT, OWN_MOCK_PORT, PARAMS, literal_template};

/// The conversion's name for the service of its servers.
const SERVICE: &str = "server";
/// These describe a client, which an observed application does not have.
const OF_CLIENT: &str = "bad-log client functions packages port probe software status";

/// The line that runs a command of the user's in the image, as `docker compose run` does.
fn run_in_image(command: &str) -> anyhow::Result<String> {
    let spell = |part: &str| literal_template(&part.replace('\'', r"'\''"));
    let encrypted = Arguments::in_dir(".".as_ref()).encrypt_command_with(command, spell)?;
    let quoted = literal_template(&shell::quote(&encrypted));
    Ok(format!("exec entrypoint sh -c {quoted}\n"))
}

fn table(text: &str) -> anyhow::Result<Item> {
    Ok(text.parse::<DocumentMut>()?.into_item())
}

/// The text of `system.toml`, given that of the conversion.
///
/// # Errors
/// The application uses no other service of the file.
pub fn observe(converted: &str, program: &Program) -> anyhow::Result<String> {
    let mut system: DocumentMut = converted.parse()?;
    system.retain(|key, _| !OF_CLIENT.split(' ').any(|other| other == key));
    let start = system
        .get("services")
        .and_then(|all| all[SERVICE]["start"].as_str());
    let start = start.with_context(|| {
        format!(
            "{} refers to no other service of the file: list its stores in `depends_on`",
            program.name()
        )
    })?;
    let (preamble, launch) = start.split_at(start.rfind("\nexec ").map_or(0, |at| at + 1));
    let launch = launch.to_owned();
    let mut preamble = format!("{preamble}export SCHISM_COPY={{{{name}}}}\n");
    for (mock, letter) in program.mocks.iter().zip('a'..='z') {
        let role = format!("httpmock{letter}");
        preamble += &format!("export {}=http://{{{{{role}.ip}}}}\n", mock.variable);
        system["roles"][&role] = table(&format!("quorum = 0\nports = [{MOCK_PORT}]"))?;
        let mut starts = vec![(role.clone(), mock.server_script())];
        if let Some(command) = &mock.command {
            let start = format!("export PORT={OWN_MOCK_PORT}\n{}", run_in_image(command)?);
            starts.push((format!("own-{role}"), start));
        }
        for (name, start) in starts {
            system["services"][&name] = table(&format!("on = '{role}'"))?;
            system["services"][&name]["start"] = value(start);
        }
    }
    system["nodes"] = value(i64::try_from(program.copies)?);
    system["logs"] = value(toml_edit::Array::new());
    system["params"] = table(PARAMS)?["params"].clone();
    system["services"][SERVICE]["start"] = value(format!("{preamble}{launch}"));
    system["services"][SERVICE]["restart"] = value(toml_edit::Array::from_iter(["any"]));
    system["events"] = table(&format!("follow = '{SERVICE}.log'"))?;
    system["events"]["works"] = value(program.works.as_deref().unwrap_or_default());
    if let Some(leads) = &program.leads {
        system["events"]["leads"] = value(leads);
    }
    if let Some(command) = &program.setup {
        system["events"]["setup"] = value(preamble + &run_in_image(command)?);
    }
    Ok(system.to_string())
}
