//! Converts a Compose file into a system definition and a suite, for `schism init --from`.
//!
//! `service.rs` reads the services, `select.rs` groups them into servers and roles, `hosts.rs` renames
//! them, and `render.rs` writes the files. Whatever is not converted is listed in `Omissions`.

pub(super) mod error;
mod gate;
mod group;
mod hosts;
pub(super) mod model;
mod mounts;
mod product;
mod project;
mod references;
mod render;
mod script;
mod select;
mod sentinels;
mod service;
mod sidecars;
mod text;
pub(super) mod variables;
pub(super) mod yaml;

use std::path::Path;

use params::SpecError;
use systems::init::Language;

use error::{ComposeError, FLATTEN};
use group::ServiceGroup;
use project::{Omissions, Project};
use render::Conversion;
use service::Service;
use text::read_text;
use variables::Variables;

use params::error_text;

pub use variables::value_in_env_files;

/// Converts a file. `wanted` names the services that become servers, and `language` asks for a
/// client scaffold even if there is a built-in client.
pub fn convert(
    path: &Path,
    wanted: &[String],
    language: Option<&Language>,
) -> Result<Conversion, SpecError> {
    let source = read_text(path)?;
    convert_compose_text(path, &source, wanted, language)
        .map_err(|error| error.in_file(path, &source))
}

/// Whether the path is a Compose file whose own images must run: on request, or because its servers are those of
/// a product without a reader, which may have an etcd or a ZooKeeper beside it.
pub fn runs_images(path: &Path, is_requested: bool) -> bool {
    const READ_ELSEWHERE: [&str; 7] = [
        "etcd",
        "zookeeper",
        "nats",
        "patroni",
        "postgres",
        "redis",
        "redis-sentinel",
    ];
    let has_services = |text: String| {
        text.lines()
            .any(|line| line.starts_with("services") || line.contains("\"services\""))
    };
    let product = || convert(path, &[], None).ok()?.product;
    path.is_file()
        && read_text(path).is_ok_and(has_services)
        && (is_requested || product().is_some_and(|product| !READ_ELSEWHERE.contains(&product)))
}

fn convert_compose_text(
    path: &Path,
    source: &str,
    wanted: &[String],
    language: Option<&Language>,
) -> Result<Conversion, ComposeError> {
    let absolute = std::path::absolute(path).unwrap_or_default();
    let dir = absolute.parent().unwrap_or(Path::new("."));
    let name = dir
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    let mut variables =
        Variables::of_project(dir, &name).map_err(|why| ComposeError::new(0, error_text(why)))?;
    let mut root = yaml::parse(source, &mut |text| variables.expand(text))?;
    resolve_conversion_time_variables(&mut root, 0, &variables)?;
    let name = root
        .text_of("name")
        .map(str::to_owned)
        .or_else(|| variables.value_or_placeholder("COMPOSE_PROJECT_NAME"))
        .unwrap_or(name);
    let mut project = Project {
        dir,
        name,
        variables,
        omissions: Omissions::default(),
    };
    let mut groups = project.select_groups(&root, wanted)?;
    let has_sentinels = !sentinels::of(&groups).is_empty();
    if let Some(product) = groups[0].product {
        product.adapt_to_built_in_client(&mut groups[0].services, &mut project.omissions);
    }
    if has_sentinels {
        // The client of `redis` would not follow a failover.
        groups[0].product = product::KnownProduct::from_image_name("redis-sentinel");
        project
            .omissions
            .0
            .retain(|(what, _)| what != product::USES_ONLY_PRIMARY);
    }
    group::assign_role_and_node_names(&mut groups);
    let hosts = hosts::rename_hosts(&mut groups);
    project.note_project_level_omissions(path, &root, &groups);
    let references = &project.variables.references;
    let withheld = gate::withheld_of(path, &groups, &hosts);
    Ok(render::render_conversion(
        &groups,
        &hosts,
        references,
        language,
        project.omissions,
        withheld,
    ))
}

/// Replaces variable references with their values, except in a service's environment and command.
/// Images, ports and the like must be known at conversion time.
fn resolve_conversion_time_variables(
    node: &mut yaml::Node,
    depth: usize,
    variables: &Variables,
) -> Result<(), ComposeError> {
    const SERVICE_KEYS: usize = 2;
    match &mut node.value {
        yaml::Value::Map(entries) if depth <= SERVICE_KEYS => {
            let is_kept = |key: &str| {
                depth == SERVICE_KEYS && ["environment", "command", "entrypoint"].contains(&key)
            };
            let mut others = entries.iter_mut().filter(|(key, _)| !is_kept(key));
            others.try_for_each(|(_, node)| {
                resolve_conversion_time_variables(node, depth + 1, variables)
            })
        }
        _ => yaml::expand_values(node, &mut |text| {
            Ok(variables.references.substitute_values(text))
        }),
    }
}

impl Project<'_> {
    fn note_project_level_omissions(
        &mut self,
        path: &Path,
        root: &yaml::Node,
        groups: &[ServiceGroup],
    ) {
        for ServiceGroup { services, .. } in groups {
            let first = &services[0].image;
            for Service { name, image, .. } in services.iter().filter(|other| other.image != *first)
            {
                self.omissions.add(
                    name,
                    format!("`image` {image}: its whole role uses {first}"),
                );
            }
        }
        for (key, _) in root.entries() {
            if !matches!(key.as_str(), "services" | "name" | "version") && !key.starts_with("x-") {
                self.omissions
                    .add(&format!("`{key}`"), "top-level definitions");
            }
        }
        for name in &self.variables.unset {
            self.omissions
                .add(name, "not set in the environment or in .env");
        }
        for file in ["override.yml", "override.yaml"].map(|end| path.with_extension(end)) {
            if file.exists() {
                self.omissions
                    .add(&file.display().to_string(), format!("not read: {FLATTEN}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    const COMPOSE: &str = "
services:
  db:
    image: redis:7 # canary-comment
    ports: [6379]
    environment: {SIGNER: canary-variable, HSM_PIN: 48291738, MAIL: '${UNSET_IN_TESTS:-canary-default}', FROM: '${A}'}
    command: redis-server /etc/db.conf --requirepass 123456 --maxmemory 4096mb --save 3600 1 --x=canary-option
    volumes: ['./db.conf:/etc/db.conf', './plain.conf:/etc/plain.conf']
";

    #[test]
    fn a_converted_file_keeps_its_private_values_out_of_the_system() {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("db.conf", "appendonly yes\nmasterauth canary-line\n"),
            ("plain.conf", "# canary-note\nappendfsync always\n"),
            (".env", "PEM='first\nsecond'\nA=canary-reference\n"),
            ("compose.yml", COMPOSE),
        ] {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let converted = super::convert(&dir.path().join("compose.yml"), &[], None).unwrap();
        let stored = format!("{:?}{}", converted.files, converted.summary);
        let supplied = converted.withheld.reveal_as_json();
        let canaries = ["variable", "default", "reference", "option", "line"]
            .map(|end| format!("canary-{end}"));
        for private in canaries
            .iter()
            .map(String::as_str)
            .chain(["48291738", "123456"])
        {
            assert!(!stored.contains(private), "{private}: {stored}");
            assert!(
                supplied.contains(&format!("\"{private}\"")),
                "{private}: {supplied}"
            );
        }
        assert!(!stored.contains("canary"), "{stored}");
        for harmless in ["--maxmemory 4096mb", "--save 3600 1", "appendfsync always"] {
            assert!(stored.contains(harmless), "{harmless}: {stored}");
        }
    }
}
