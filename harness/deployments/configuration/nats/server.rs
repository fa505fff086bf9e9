//! The settings of one server.
//!
//! A block is a setting too, with the value `{}` or `[]`, and precedes its content. The block with
//! the empty key is a server's whole file.

use params::SpecError;

use super::{keys, syntax};
use crate::configuration::hosts::Address;
use crate::configuration::member::{Configured, Host};
use crate::configuration::{Setting, setting};

#[derive(Clone, Default)]
pub struct Server {
    pub host: Host,
    /// The lowest replica count among the streams of a running server.
    pub replicas_min: Option<usize>,
    pub settings: Vec<Setting>,
}

pub fn is_block(setting: &Setting) -> bool {
    !setting.quoted && matches!(setting.value.expose(), "{}" | "[]")
}

pub fn address(setting: &Setting) -> Result<Address, SpecError> {
    let text = match setting.value.parse::<u16>() {
        Ok(port) => format!(":{port}"),
        Err(_) => setting.value.expose().to_owned(),
    };
    Address::parse(&text)
        .filter(|address| !address.host.contains(['$', '<', ',', ' ']))
        .ok_or_else(|| {
            setting
                .error("expected one address")
                .help("write the host and the port; NATS expands no variable within a string")
        })
}

impl Server {
    pub fn of(member: &Configured) -> Server {
        Server {
            host: member.host.clone(),
            replicas_min: member.reported.replicas_min,
            settings: member.settings.clone(),
        }
    }

    pub fn all(members: &[Configured]) -> Vec<Server> {
        members.iter().map(Server::of).collect()
    }

    pub fn get(&self, key: &str) -> Option<&Setting> {
        setting::last(&self.settings, key)
    }

    pub fn value(&self, key: &str) -> Option<&str> {
        setting::value(&self.settings, key)
    }

    pub fn has(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// Whether the key is present, and does not switch its feature off.
    pub fn is_on(&self, key: &str) -> bool {
        self.value(key).is_some_and(|value| {
            !matches!(
                &*value.to_lowercase(),
                "false" | "no" | "off" | "disable" | "disabled"
            )
        })
    }

    pub fn has_jetstream(&self) -> bool {
        self.is_on("jetstream") && self.has("jetstream.enabled") == self.is_on("jetstream.enabled")
    }

    /// A number, with a suffix such as `K` (1000) or `KB` (1024).
    pub fn number(&self, key: &str) -> Option<u64> {
        let value = self.value(key)?.to_lowercase();
        let (digits, suffix) =
            value.split_at(value.find(char::is_alphabetic).unwrap_or(value.len()));
        let power = " kmgtpe".find(suffix.chars().next().unwrap_or(' '))?;
        let base: u64 = if suffix.len() > 1 { 1024 } else { 1000 };
        digits
            .parse::<u64>()
            .ok()?
            .checked_mul(base.pow(power as u32))
    }

    pub fn children(&self, block: &str) -> Vec<&Setting> {
        self.settings
            .iter()
            .filter(|child| child.is_under(block) && keys::parent(&child.key) == block)
            .collect()
    }

    pub fn routes(&self) -> Result<Vec<Address>, SpecError> {
        self.children("cluster.routes")
            .into_iter()
            .map(address)
            .collect()
    }

    /// The host and port of a listener. `block` is empty or ends with a dot.
    pub fn listener(&self, block: &str) -> Result<(String, Option<u16>), SpecError> {
        let listen = self
            .get(&format!("{block}listen"))
            .map(address)
            .transpose()?;
        let host = self
            .value(&format!("{block}host"))
            .or(listen.as_ref().map(|listen| &*listen.host));
        let port = self
            .value(&format!("{block}port"))
            .and_then(|port| port.parse().ok());
        Ok((
            host.unwrap_or_default().to_owned(),
            port.or(listen.and_then(|listen| listen.port)),
        ))
    }

    /// Sets a value, and creates the blocks around it. A number, a boolean and a block get no quotes.
    pub fn set(&mut self, key: &str, value: &str) -> &mut Setting {
        let index = self
            .settings
            .iter()
            .rposition(|old| old.key == key)
            .unwrap_or_else(|| {
                let parent = keys::parent(key);
                self.set(
                    parent,
                    if key[parent.len()..].starts_with('[') {
                        "[]"
                    } else {
                        "{}"
                    },
                );
                let last = self
                    .settings
                    .iter()
                    .rposition(|old| parent.is_empty() || old.is_under(parent));
                let index = last.map_or(0, |last| last + 1);
                self.settings.insert(index, Setting::new(key, ""));
                index
            });
        let setting = &mut self.settings[index];
        setting.quoted = !syntax::is_literal(value) && !matches!(value, "{}" | "[]");
        setting.value = value.into();
        setting
    }

    /// Removes a setting with its content.
    pub fn remove(&mut self, key: &str) {
        self.settings.retain(|setting| !setting.is_under(key));
    }
}
