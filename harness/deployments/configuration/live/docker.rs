//! Finds the running containers of a Compose project.

use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;

use params::SpecError;
use serde_json::Value;

use super::processes::words_in;
use super::session::{Target, output_of};
use crate::configuration::containers::version_in_tag;
use crate::configuration::files::{Files, Remote};
use crate::configuration::limits::FILE_BYTES_MAX;
use crate::configuration::member::{Host, Member};
use crate::configuration::program::Program;
use crate::configuration::setting::Setting;
use crate::configuration::source::{Source, path_error};

fn filters(project: &str) -> [String; 2] {
    [
        format!("label=com.docker.compose.project={project}"),
        format!("name=^/?{}$", regex::escape(project)),
    ]
}

pub fn commands(project: &str) -> String {
    let lists = filters(project)
        .map(|filter| params::shell::join(["docker", "ps", "--quiet", "--filter", &filter]));
    format!(
        "{}\ndocker inspect CONTAINER...\ndocker exec -i CONTAINER sh\n\
         # In place of the last, for an image without a shell:\n\
         docker cp --follow-link CONTAINER:FILE -\ndocker exec -i CONTAINER etcdctl member list ...\n",
        lists.join("\n")
    )
}

pub fn targets(address: &str, project: &str) -> Result<Vec<Target>, SpecError> {
    let mut ids = String::new();
    for filter in filters(project) {
        if ids.is_empty() {
            ids = String::from_utf8_lossy(&output_of(
                address,
                &["docker", "ps", "--quiet", "--filter", &filter],
            )?)
            .into_owned();
        }
    }
    if ids.is_empty() {
        return Err(path_error(
            Path::new(address),
            "no running container has this project or name",
        )
        .help("`docker compose ls` lists the projects, and `docker ps` the containers"));
    }
    let words = Vec::from_iter(
        ["docker", "inspect"]
            .into_iter()
            .chain(ids.split_whitespace()),
    );
    let mut containers: Vec<Value> =
        serde_json::from_slice(&output_of(address, &words)?).unwrap_or_default();
    containers.sort_by_key(|container| container["Name"].to_string());
    Ok(containers.iter().map(target_of).collect())
}

fn texts(list: &Value) -> impl Iterator<Item = String> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .map(str::to_owned)
}

fn host_of(container: &Value, name: &str) -> Host {
    let config = &container["Config"];
    let mut names = vec![name.to_owned()];
    let own = [
        &config["Labels"]["com.docker.compose.service"],
        &config["Hostname"],
    ];
    names.extend(own.into_iter().filter_map(Value::as_str).map(str::to_owned));
    let settings = &container["NetworkSettings"];
    for network in settings["Networks"]
        .as_object()
        .into_iter()
        .flat_map(|all| all.values())
    {
        names.extend(
            texts(&network["Aliases"]).chain(network["IPAddress"].as_str().map(str::to_owned)),
        );
    }
    let shares_network = container["HostConfig"]["NetworkMode"] == "host";
    if shares_network {
        names.extend(["localhost".to_owned(), "127.0.0.1".to_owned()]);
    }
    names.retain(|name| !name.is_empty());
    let bindings = settings["Ports"]
        .as_object()
        .into_iter()
        .flat_map(|all| all.values())
        .filter_map(Value::as_array)
        .flatten();
    Host {
        names,
        published: bindings
            .filter_map(|binding| binding["HostPort"].as_str()?.parse().ok())
            .collect(),
        shares_network,
        zone: None,
    }
}

fn target_of(container: &Value) -> Target {
    let name = container["Name"]
        .as_str()
        .unwrap_or_default()
        .trim_start_matches('/');
    let address = format!("docker://{name}");
    let config = &container["Config"];
    let image = config["Image"].as_str().unwrap_or_default();
    let command = container["Path"]
        .as_str()
        .map(str::to_owned)
        .into_iter()
        .chain(texts(&container["Args"]));
    let words = words_in(&address, "command line", command);
    let declared = Program::of(&words).map(|(program, arguments)| {
        let mut files = Files::remote(Arc::new(Archive(name.to_owned())));
        files.dir = files.absolute(config["WorkingDir"].as_str().unwrap_or_default());
        let variables = words_in(&address, "environment", texts(&config["Env"]));
        Member {
            image: Some(image.into()),
            version: version_in_tag(image),
            environment: variables
                .iter()
                .filter_map(Setting::as_assignment)
                .collect(),
            ..Member::new(program, arguments.to_vec(), files)
        }
    });
    Target {
        prefix: Vec::from(["docker", "exec", "-i", name].map(str::to_owned)),
        host: host_of(container, name),
        image: Some(image.into()),
        declared: Some(Vec::from_iter(declared)),
        shares_processes: false,
        address,
    }
}

/// The files of the container with this name, as its engine hands them out.
struct Archive(String);

impl Remote for Archive {
    fn find(&self, path: &Path) -> Result<Vec<Source>, SpecError> {
        let shown = format!("docker://{}{}", self.0, path.display());
        let original = format!("{}:{}", self.0, path.display());
        let bytes = match output_of(&shown, &["docker", "cp", "--follow-link", &original, "-"]) {
            Ok(bytes) => bytes,
            Err(error)
                if error.message.contains("Could not find")
                    || error.message.contains("No such") =>
            {
                return Ok(Vec::new());
            }
            Err(error) => return Err(error),
        };
        let mut content = Vec::new();
        let mut archive = tar::Archive::new(&bytes[..]);
        let entry = archive
            .entries()
            .ok()
            .and_then(|mut entries| entries.next()?.ok());
        let Some(entry) = entry.filter(|entry| entry.header().entry_type().is_file()) else {
            return Ok(Vec::new());
        };
        let read = entry.take(FILE_BYTES_MAX + 1).read_to_end(&mut content);
        read.map_err(|error| SpecError::unreadable(Path::new(&shown), &error))?;
        Ok(vec![
            Source::from_bytes(Path::new(&shown), &content)?.at(path),
        ])
    }
}
