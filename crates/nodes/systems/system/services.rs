//! The services of `system.toml`: where and when each starts, and which of its exits are expected.

use std::ops::Range;

use params::SpecError;
use toml::Spanned;

use super::System;
use super::schema::RawDefinition;
pub use super::schema::{ANY_EXIT, ServiceDefinition};
use super::shorthand::Shorthand;

/// The names of the harness's own programs on server nodes, whose exits and logs are ignored.
const RESERVED: &[&str] = &["observer", "version", "schism-events"];

/// Creates an error for a byte range of `system.toml`.
pub(super) type ErrorAt<'a> = &'a dyn Fn(Range<usize>, String) -> SpecError;

impl System {
    /// The services that run on a node, by name.
    pub fn services_on(&self, node: &str) -> impl Iterator<Item = (&str, &ServiceDefinition)> {
        let (system, node) = match self.embedded_on(node) {
            Some((embedded, name)) => (&**embedded, name),
            None => (self, node.to_owned()),
        };
        let here = system
            .services
            .iter()
            .filter(move |(_, service)| system.is_on(&service.on, &node));
        here.map(|(name, service)| (name.as_str(), service))
    }
}

/// Takes `[services]`, or the keys that define a single service named after the system.
pub(super) fn take_service_definitions(
    system: &str,
    raw: &mut RawDefinition,
    at: ErrorAt<'_>,
) -> Result<Vec<(String, ServiceDefinition)>, SpecError> {
    let mut services: Vec<_> = std::mem::take(&mut raw.services)
        .into_iter()
        .map(|(name, service)| {
            (
                name,
                Shorthand::expand_to_full_form(service, ServiceDefinition::from_script),
            )
        })
        .collect();
    match raw.start.take() {
        Some(start) if services.is_empty() => {
            let service = ServiceDefinition {
                restart: raw.restart.take(),
                after_start: raw.after_start.take(),
                ..ServiceDefinition::from_script(start)
            };
            services.push((system.to_owned(), service));
        }
        Some(start) => {
            let message =
                "cannot set both `start` and `services`: `start` is for a system with one service";
            return Err(at(start.span(), message.to_owned()));
        }
        None if services.is_empty() => {
            let error = at(0..0, "missing `start` or `services`".to_owned());
            return Err(error.help("add `start`, a shell script that ends with `exec ...`"));
        }
        None => {}
    }
    let after_start = raw.after_start.as_ref().map(|hook| hook.0.span());
    if let Some(span) = raw.restart.as_ref().map(Spanned::span).or(after_start) {
        return Err(at(span, "this key belongs to one service".to_owned())
            .help("move it to `[services.NAME]`, beside `start`"));
    }
    for (name, service) in &services {
        if name.contains('/') || RESERVED.contains(&name.as_str()) {
            let error = at(
                service.start.span(),
                format!("`{name}` cannot be a service name"),
            );
            return Err(error.help("give it another name, without `/`, under `[services]`"));
        }
        if service.after_setup && raw.setup.is_none() {
            return Err(at(
                service.start.span(),
                format!("`{name}` has `after-setup`, but there is no `setup` hook"),
            )
            .help("add `setup`, or remove `after-setup`"));
        }
        if let Some(exits) = &service.restart
            && let Some(exit) = exits
                .get_ref()
                .iter()
                .find(|exit| *exit != ANY_EXIT && !is_valid_exit_description(exit))
        {
            return Err(at(exits.span(), format!("`{exit}` is not an exit"))
                .help("write \"exit status 1\", \"signal 15\" or \"any\""));
        }
    }
    Ok(services)
}

fn is_valid_exit_description(text: &str) -> bool {
    let number = text
        .strip_prefix("exit status ")
        .or(text.strip_prefix("signal "));
    number.is_some_and(|number| {
        number
            .parse::<u8>()
            .is_ok_and(|parsed| parsed.to_string() == number)
    })
}
