//! Patroni: the files of one member or of all, and the dynamic configuration in the DCS.
//!
//! The settings of a member's own file keep their keys. Those of other files have one of the prefixes in [`keys`].

mod access;
mod copy;
mod dcs;
mod dynamic;
mod environment;
mod files;
mod keys;
mod member_file;
mod members;
mod postgresql_files;
mod postgresql_version;
mod remedies;
mod running;
mod stand_in;
#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use params::SpecError;

use super::key_table::KeyTable;
use super::member::{Configured, Member, Membership};
use super::product::{Collected, Product};
use super::program::Program;
use super::reader::Reader;
use super::{Change, Layout, Private, Remedy, Setting, Source, SystemCopy, setting};
use dynamic::Dynamic;
use keys::{
    AUTO_FILE, BASE_FILE, HBA_FILE, INITIAL, PARAMETERS, STORED, boolean, is_on, items, names,
    nest, section, string,
};
use privacy::vocabulary::Vocabulary;

pub struct Patroni;

impl Product for Patroni {
    fn name(&self) -> &'static str {
        "patroni"
    }

    fn recognizes(&self, source: &Source) -> bool {
        files::is_local(source) || files::is_dynamic(source)
    }

    fn members_in(&self, collected: &mut Collected<'_>) -> Result<Vec<Member>, SpecError> {
        files::members(collected)
    }

    fn read(&self, reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
        files::read(reader)
    }

    fn store(&self, members: &[Configured]) -> Option<Program> {
        match dcs::kind(&members[0].settings)? {
            "etcd" | "etcd3" => Some(Program::Etcd),
            "zookeeper" => Some(Program::ZooKeeper),
            _ => None,
        }
    }

    fn copy(
        &self,
        members: &[Configured],
        layout: &Layout,
        vocabulary: &Vocabulary,
    ) -> Result<SystemCopy, SpecError> {
        copy::build(members, layout, vocabulary)
    }

    fn membership(&self, member: &Configured) -> Membership {
        let mut membership = Membership::default();
        let value = |key| setting::value(&member.settings, key);
        if let Some(scope) = value("scope") {
            let group = value("citus.group").unwrap_or_default();
            let namespace = value("namespace").unwrap_or("service").trim_matches('/');
            membership
                .ties
                .insert(format!("{namespace}/{scope}/{group}"));
        }
        let ports =
            ["postgresql.listen", "restapi.listen"].map(|key| value(key)?.rsplit(':').next());
        let labels = ports.into_iter().chain([value("name")]).flatten();
        membership.labels.extend(labels.map(str::to_owned));
        membership
    }

    fn known_words(&self) -> &'static str {
        include_str!("patroni/words.txt")
    }

    fn names(&self, member: &Configured) -> Vec<String> {
        let mut names = Vec::new();
        for setting in &member.settings {
            if setting.key == "name" {
                names.push(setting.value.expose().to_owned());
            } else if setting.key.ends_with(".connect_address") {
                let addresses = members::addresses(setting).unwrap_or_default();
                names.extend(addresses.into_iter().map(|address| address.host));
            }
        }
        names
    }

    fn shown_key(&self, key: &str) -> String {
        let within = |file: &&str| key.strip_prefix(file)?.strip_prefix('.');
        let relative = [STORED, BASE_FILE, AUTO_FILE].iter().find_map(within);
        relative.unwrap_or(key).replace(r"\.", ".")
    }

    fn data_dir(&self, member: &Configured) -> Option<Private> {
        setting::value(&member.settings, "postgresql.data_dir").map(Private::from)
    }

    /// A running cluster ignores `bootstrap.dcs`, so editing that changes only new clusters.
    fn command_that_sets(&self, key: &str, value: Option<&str>) -> Option<String> {
        let within = |parent: &&str| key.strip_prefix(parent)?.strip_prefix('.');
        let key = [STORED, INITIAL].iter().find_map(within)?;
        let assignment = params::shell::quote(&format!("{key}={}", value.unwrap_or("null")));
        Some(format!("patronictl edit-config --set {assignment}"))
    }

    fn remedies(&self, members: &[Configured], layout: &Layout) -> Vec<Remedy> {
        remedies::all(members, layout)
    }

    fn keys(&self) -> &'static KeyTable {
        static KEYS: LazyLock<KeyTable> =
            LazyLock::new(|| KeyTable::parse(include_str!("patroni/keys.toml")));
        &KEYS
    }

    fn name_in_table(&self, key: &str) -> String {
        names(key).join(".")
    }

    fn name_of_whole_setting(&self, setting: &Setting) -> Option<String> {
        let within = |parent| setting.key.strip_prefix(&format!("{parent}."));
        let key = match (
            within(STORED).or(within(INITIAL)),
            within(BASE_FILE).or(within(AUTO_FILE)),
        ) {
            (Some(key), _) => key.to_owned(),
            (_, Some(name)) => format!("{PARAMETERS}.{name}"),
            _ if setting.is_under("tags") || setting.is_under("postgresql") => setting.key.clone(),
            _ => return None,
        };
        let is_item_of_list = key.contains('[');
        (!is_item_of_list).then(|| self.name_in_table(&key))
    }

    fn line(&self, setting: &Setting, _: &Source) -> String {
        match &names(&setting.key)[..] {
            [_, name] => format!("{name} = '{}'", setting.value.expose().replace('\'', "''")),
            _ => setting.value.expose().to_owned(),
        }
    }

    fn nested_key(&self, setting: &Setting) -> Option<String> {
        let is_flat = [HBA_FILE, BASE_FILE, AUTO_FILE]
            .iter()
            .any(|file| setting.is_under(file));
        let stored = setting.key.strip_prefix(&format!("{STORED}."));
        (!is_flat).then(|| stored.unwrap_or(&setting.key).to_owned())
    }

    /// A change goes into the file of every member that has its section.
    fn concerns(&self, change: &Change, member: &Configured, all: &[Configured]) -> bool {
        let section = change.key.split(['.', '[']).next().unwrap_or_default();
        let has_section = |member: &Configured| {
            member
                .settings
                .iter()
                .any(|setting| setting.is_under(section))
        };
        has_section(member) || !all.iter().any(has_section)
    }

    fn has_password(&self, setting: &Setting) -> bool {
        let key = &setting.key;
        key.ends_with(".auth") || key.contains("_extra_headers.") || key.contains(".auth_data.")
    }

    fn apply(&self, settings: &mut Vec<Setting>, change: &Change) {
        change.apply(settings);
        for setting in settings.iter_mut().filter(|it| it.key == change.key) {
            setting.value = change.value.clone().unwrap_or_default();
        }
    }
}
