//! Reads the etcd containers of a Kubernetes manifest, such as kubeadm's static pod.

use std::sync::LazyLock;

use params::SpecError;
use regex::{Captures, Regex};

use super::super::shell::{self, Script};
use super::super::{Place, Setting, Source, nested, setting};
use super::files::arguments;
use super::member::IMAGE;

/// The environment and the command of each container that runs the server.
pub fn parse(source: &Source) -> Result<Vec<Script>, SpecError> {
    let mut scripts = Vec::new();
    for document in nested::documents(source)? {
        for image in &document {
            if let Some(container) = image.key.strip_suffix(".image")
                && container.contains("spec.containers[")
            {
                scripts.extend(parse_container(source, &document, container, image)?);
            }
        }
    }
    Ok(scripts)
}

fn parse_container(
    source: &Source,
    document: &[Setting],
    container: &str,
    image: &Setting,
) -> Result<Option<Script>, SpecError> {
    let items = |name: &str| {
        let prefix = format!("{container}.{name}[");
        document
            .iter()
            .filter(move |setting| setting.key.starts_with(&prefix))
    };
    let mut variables = vec![Setting {
        key: IMAGE.to_owned(),
        ..image.clone()
    }];
    for name in items("env") {
        let Some(entry) = name.key.strip_suffix("].name") else {
            continue;
        };
        let written = setting::last(document, &format!("{entry}].value"));
        let is_reference = items("env").any(|item| item.is_under(&format!("{entry}].valueFrom")));
        let value = match written {
            Some(written) => expand(written.value.expose(), &variables),
            None if is_reference => shell::unknown("valueFrom"),
            None => String::new(),
        };
        let end = written
            .and_then(|written| written.place.as_ref())
            .map_or(0, |place| place.last_line);
        let place = name.place.clone().map(|place| Place {
            last_line: place.last_line.max(end),
            ..place
        });
        variables.push(Setting {
            place,
            ..Setting::new(name.value.expose(), value)
        });
    }
    let mut words = Vec::from_iter(items("command").chain(items("args")).map(|word| Setting {
        value: expand(word.value.expose(), &variables).into(),
        ..word.clone()
    }));
    if items("command").next().is_none() && arguments(&words).is_none() {
        // The image's own entry point is taken to be the program that it is named after.
        let name = image
            .value
            .expose()
            .rsplit('/')
            .next()
            .and_then(|name| name.split([':', '@']).next());
        words.insert(0, Setting::new("", name.unwrap_or_default()));
    }
    let commands = match &words[..] {
        [program, .., script] if program.value.ends_with("sh") => {
            // The padding keeps the script on its lines of the manifest.
            let padding = "\n".repeat(
                script
                    .place
                    .as_ref()
                    .map_or(1, |place| place.line.max(2) - 1),
            );
            let inner = shell::parse(
                &Source::new(
                    &source.path,
                    &format!("#!{padding}{}", script.value.expose()),
                ),
                &variables,
            )?;
            variables.extend(inner.variables);
            inner.commands
        }
        _ => vec![words],
    };
    if commands.iter().all(|words| arguments(words).is_none()) {
        return Ok(None);
    }
    if let Some(reference) = items("envFrom").next() {
        return Err(reference
            .error("the container takes settings from another object")
            .help("list its variables under `env`"));
    }
    Ok(Some(Script {
        variables,
        commands,
    }))
}

/// Kubernetes replaces `$(NAME)` if the container has that variable.
fn expand(text: &str, variables: &[Setting]) -> String {
    static REFERENCE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\$\(([A-Za-z0-9_]+)\)").expect("a valid pattern"));
    let mut budget = 1usize << 16;
    let replace = |found: &Captures<'_>| {
        let value = setting::value(variables, &found[1]).unwrap_or(&found[0]);
        // Variables that repeat each other would grow exponentially.
        budget = budget.saturating_sub(value.len());
        if budget == 0 {
            shell::unknown("$(...)")
        } else {
            value.to_owned()
        }
    };
    REFERENCE.replace_all(text, replace).into_owned()
}
