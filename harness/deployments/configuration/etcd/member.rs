//! The settings of one member, by the names of etcd's flags, however its files spell them.

use params::SpecError;

use super::super::hosts::Address;
use super::super::member::Configured;
use super::super::{Private, Setting, setting};

/// How a setting reaches the server. A later one takes precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Syntax {
    Variable,
    Flag,
    Yaml,
}

impl Syntax {
    pub fn of(key: &str) -> Syntax {
        match key {
            _ if key.starts_with('-') => Syntax::Flag,
            _ if key.starts_with("ETCD_") || key.starts_with("GO") => Syntax::Variable,
            _ => Syntax::Yaml,
        }
    }
}

/// `peer-key-file` for `ETCD_PEER_KEY_FILE`, `--peer-key-file` and `peer-transport-security.key-file`.
pub fn flag_name(key: &str) -> String {
    let key = key.split('[').next().unwrap_or_default();
    match key.strip_prefix("ETCD_") {
        Some(name) => name.to_lowercase().replace('_', "-"),
        None => key
            .trim_start_matches('-')
            .replace("client-transport-security.", "")
            .replace("peer-transport-security.", "peer-"),
    }
}

pub fn parse_url(text: &str, setting: &Setting) -> Result<Address, SpecError> {
    let url = Address::parse(text).filter(|url| url.scheme.is_some() && url.port.is_some());
    url.map(|url| Address {
        credentials: None,
        ..url
    })
    .ok_or_else(|| {
        let help = if text.contains('#') {
            "in an environment file, move the comment after this value to a line of its own, because systemd keeps it"
        } else {
            "write each like `https://10.0.0.1:2380`, with commas between them"
        };
        setting
            .error("expected URLs with a scheme, a host and a port")
            .help(help)
    })
}

#[derive(Clone, Default)]
pub struct Member {
    pub settings: Vec<Setting>,
    pub image: Option<Private>,
    pub version: Option<String>,
    /// Whether the input lists every host.
    pub has_known_host: bool,
}

impl Member {
    pub fn of(member: &Configured) -> Member {
        Member {
            settings: member.settings.clone(),
            image: member.image.clone(),
            version: member.version.clone(),
            has_known_host: member.host.is_known(),
        }
    }

    pub fn all(members: &[Configured]) -> Vec<Member> {
        members.iter().map(Member::of).collect()
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.settings
            .iter()
            .rposition(|setting| flag_name(&setting.key) == name)
    }

    /// The setting that is in effect, unless it is empty.
    pub fn get(&self, name: &str) -> Option<&Setting> {
        Some(&self.settings[self.position(name)?]).filter(|setting| !setting.value.is_empty())
    }

    pub fn value(&self, name: &str) -> Option<&str> {
        self.get(name).map(|setting| setting.value.expose())
    }

    pub fn is_on(&self, name: &str) -> bool {
        let value = self.value(name).unwrap_or_default().to_lowercase();
        matches!(&*value, "true" | "t" | "1" | "yes" | "y" | "on")
    }

    pub fn number(&self, name: &str) -> Option<u64> {
        self.value(name)?.parse().ok()
    }

    pub fn election_timeout_ms(&self) -> u64 {
        self.number("election-timeout").unwrap_or(1000)
    }

    pub fn heartbeat_interval_ms(&self) -> u64 {
        self.number("heartbeat-interval").unwrap_or(100)
    }

    /// The URLs of a setting, except Unix sockets.
    pub fn urls(&self, name: &str) -> Result<Vec<Address>, SpecError> {
        let Some(setting) = self.get(name) else {
            return Ok(Vec::new());
        };
        let urls = setting
            .value
            .expose()
            .split(',')
            .filter(|url| !url.trim().starts_with("unix"));
        urls.map(|url| parse_url(url, setting)).collect()
    }

    /// The key that the member's files have, or would have, for a flag.
    pub fn key(&self, name: &str) -> String {
        if let Some(index) = self.position(name) {
            return self.settings[index].key.clone();
        }
        match self
            .settings
            .iter()
            .map(|setting| Syntax::of(&setting.key))
            .max()
        {
            Some(Syntax::Yaml) => name.to_owned(),
            Some(Syntax::Flag) => format!("--{name}"),
            _ => format!("ETCD_{}", name.to_uppercase().replace('-', "_")),
        }
    }

    pub fn set(&mut self, name: &str, value: &str) {
        match self.position(name) {
            Some(index) => self.settings[index].value = value.into(),
            None => self.settings.push(Setting::new(self.key(name), value)),
        }
    }

    /// Like [`Member::set`], for a string of which no overridden value may remain.
    pub fn replace(&mut self, name: &str, value: &str) {
        self.set(name, value);
        for setting in self
            .settings
            .iter_mut()
            .filter(|setting| flag_name(&setting.key) == name)
        {
            setting.value = value.into();
            setting.quoted = true;
        }
    }

    /// The keys of the variables that a flag sets too. etcd refuses those since 3.4.
    pub fn shadowed_variables(&self) -> Vec<String> {
        let keys = self.settings.iter().map(|setting| &setting.key);
        keys.filter(|key| {
            Syntax::of(key) == Syntax::Variable
                && Syntax::of(&self.key(&flag_name(key))) == Syntax::Flag
        })
        .cloned()
        .collect()
    }

    /// An error on the line of a setting, or else in the member's file.
    pub fn error(&self, name: &str, message: impl Into<String>) -> SpecError {
        match self.get(name) {
            Some(setting) => setting.error(message),
            None => setting::file_error(&self.settings, message),
        }
    }
}
