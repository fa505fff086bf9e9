//! Turns a deployment into a system directory that extends a built-in system.
//!
//! Every input, be it collected files, a Compose file, manifests or a running cluster, becomes a list of
//! `Member`s. A `Product` reads each member into a flat list of [`Setting`]s. The copy is a pure
//! function of those lists, so that trying a remedy is an edit of them. Nothing in the files is executed.
//!
//! Their text is [`Private`]. Only what the [`Vocabulary`] knows to be harmless leaves this module.

mod certificates;
mod clusters;
mod condition;
mod containers;
mod data;
mod definition;
mod diff;
mod edit;
mod effective;
mod expiry;
mod files;
mod fork;
mod host_version;
mod hosts;
mod indirect;
mod input;
mod key_table;
mod limits;
mod live;
mod member;
mod nested;
pub(super) mod passwords;
pub mod patch;
mod private;
mod product;
mod products;
mod program;
mod reader;
mod remedy;
mod rewriter;
mod running;
mod saved;
mod setting;
mod shell;
mod source;
mod sources;
mod store;
mod system_copy;
mod template;
#[cfg(test)]
mod tests;
mod unit;
mod unknown;
mod version;

// The products.
mod etcd;
mod nats;
mod patroni;
mod sentinel;
mod zookeeper;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use crate::text::{NOT_UTF_8, UNDECODED};
use params::SpecError;

pub use condition::{Condition, Defect};
pub use containers::compose::stack::ComposeStack;
pub use containers::compose::store::ComposeStore;
pub use diff::ShownChange;
pub use effective::ExpectedSettings;
use input::Deployment;
pub use live::{commands as commands_that_read, is_address};
use member::Configured;
use privacy::vocabulary::Vocabulary;
pub use private::Private;
use product::Product;
use products::{PRODUCTS, product_of};
pub use remedy::{Remedy, Risk, Safeguard};
pub use saved::{SAVED_FILES, Saved};
pub use setting::{Change, Place, Setting};
use source::Source;
use sources::Sources;
pub use system_copy::{Layout, Note, NoteKind, Original, SupportingService, SystemCopy};

/// The settings of one deployment.
#[derive(Clone)]
pub struct Configuration {
    product: &'static dyn Product,
    sources: Sources,
    /// The members of the product, and then those of its store.
    members: Vec<Configured>,
    /// Notes that hold for every copy.
    notes: Vec<Note>,
    vocabulary: Vocabulary,
    /// The version that a copy runs unless the user names one. `None` is that of the host.
    version: Option<String>,
}

/// Prints no setting, because any may be a secret.
impl fmt::Debug for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Configuration({})", self.product())
    }
}

impl Configuration {
    /// Reads files and directories, or the addresses of a running cluster. Returns `None` if no product recognizes them.
    pub fn read(paths: &[PathBuf]) -> Result<Option<Configuration>, SpecError> {
        let texts = Vec::from_iter(paths.iter().map(|path| path.to_string_lossy().into_owned()));
        if texts.iter().any(|text| is_address(text)) {
            return Configuration::new(input::read_running(&texts)?).map(Some);
        }
        input::read_files(paths)?
            .map(Configuration::new)
            .transpose()
    }

    fn new(deployment: Deployment) -> Result<Configuration, SpecError> {
        let Deployment {
            product,
            members,
            sources,
            mut notes,
        } = deployment;
        for setting in members.iter().flat_map(|member| &member.settings) {
            if setting.key.contains(UNDECODED) || setting.value.expose().contains(UNDECODED) {
                return Err(setting.error(NOT_UTF_8));
            }
        }
        let now = records::results::wall_clock();
        notes.extend(expiry::warnings(&sources, &members, now));
        let products = Vec::from_iter(members.iter().map(|member| member.program.product()));
        let vocabulary = Vocabulary::new(&products, product.known_words());
        let mut configuration = Configuration {
            vocabulary: with_names(vocabulary, &members),
            product,
            sources,
            members,
            notes,
            version: None,
        };
        configuration.version = configuration.exact_version();
        Ok(configuration)
    }

    /// The members of the product itself.
    fn own_members(&self) -> &[Configured] {
        let is_own = |member: &&Configured| member.program.product() == self.product.name();
        &self.members[..self.members.iter().take_while(is_own).count()]
    }

    /// Reads files with these names and texts.
    #[cfg(test)]
    fn from_texts(files: &[(&str, &str)]) -> Result<Configuration, SpecError> {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        Ok(Configuration::read(&[dir.path().to_owned()])?.expect("a product recognizes the files"))
    }

    /// The name of the built-in system that the copy extends.
    pub fn product(&self) -> &'static str {
        self.product.name()
    }

    /// The number of hosts in each zone, the largest first. It is empty unless each of the copy's `servers` has
    /// a zone, and the loss of a zone differs from that of one server and of all.
    pub fn zone_sizes(&self, servers: usize) -> Vec<usize> {
        let mut hosts = BTreeMap::<&String, BTreeSet<&String>>::new();
        for member in self.own_members() {
            if let Some(zone) = &member.host.zone {
                hosts.entry(zone).or_default().insert(&member.name);
            }
        }
        let mut sizes = Vec::from_iter(hosts.values().map(BTreeSet::len));
        sizes.sort_unstable_by(|one, other| other.cmp(one));
        if sizes.iter().sum::<usize>() != servers || sizes.len() < 2 || sizes[0] == 1 {
            sizes.clear();
        }
        sizes
    }

    /// The copy with these changes. The same arguments give the same bytes.
    pub fn copy(&self, layout: &Layout, changes: &[Change]) -> Result<SystemCopy, SpecError> {
        let members = self.changed(changes);
        let layout = self.with_version(layout);
        let mut copy = self
            .product
            .copy(&members, &layout, &self.vocabulary_of(&members))?;
        limits::check_members(copy.members.len(), &members[0].settings)?;
        copy.notes.extend(self.note_on_images(&layout));
        copy.original.versions = self.installable_versions();
        let mut notes = Vec::new();
        for note in self.notes.iter().chain(&copy.notes) {
            if !notes.contains(note) {
                notes.push(note.clone());
            }
        }
        notes.sort_by_key(|note| note.kind);
        copy.notes = notes;
        Ok(copy)
    }

    /// The names of its hosts and members, which tell it from other clusters of the product.
    pub fn names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for member in self.own_members() {
            names.extend(self.product.names(member));
            // A container's address may be invented, or change with each start.
            names.extend(member.host.names.first().cloned());
        }
        names
    }

    /// The remedies that would change something, the likeliest first.
    pub fn remedies(&self, layout: &Layout) -> Vec<Remedy> {
        let mut remedies = self
            .product
            .remedies(self.own_members(), &self.with_version(layout));
        remedies.retain(|remedy| self.changed(&remedy.changes) != self.members);
        remedies
    }

    /// The deployment after these changes, whose remedies build on them.
    pub fn with_changes(&self, changes: &[Change]) -> Configuration {
        let members = self.changed(changes);
        Configuration {
            vocabulary: self.vocabulary_of(&members),
            members,
            ..self.clone()
        }
    }

    /// One change for each setting that can go back to its default. The default of a safeguard may be
    /// weaker, so only a remedy changes one.
    pub fn resets(&self) -> Vec<Change> {
        let mut resets = Vec::new();
        for setting in input::all_settings(self.own_members()) {
            let reset = Change::remove(&setting.key);
            if setting.place.is_some()
                && self.product.is_resettable(setting)
                && !self.product.is_safeguard(setting)
                && !resets.contains(&reset)
            {
                resets.push(reset);
            }
        }
        resets
    }

    /// The key of a change as the user's files have it.
    pub fn shown_key(&self, change: &Change) -> String {
        self.product.shown_key(&change.key)
    }

    /// Where the setting that a change edits is written, such as "etcd.env, line 13".
    pub fn place_of(&self, change: &Change) -> Option<String> {
        let after = self.changed(std::slice::from_ref(change));
        let mut edits = edit::between(self.product, &self.members, &after);
        edits.retain(|(_, edit)| !matches!(edit, edit::Edit::Insert(_)));
        edits.pop()?.0.place.as_ref().map(Place::to_string)
    }

    /// The vocabulary with the keys and names that a change has added.
    fn vocabulary_of(&self, changed: &[Configured]) -> Vocabulary {
        with_names(self.vocabulary.clone(), changed)
    }

    fn changed(&self, changes: &[Change]) -> Vec<Configured> {
        let mut members = self.members.clone();
        let own = self.own_members();
        for change in changes {
            for (index, member) in own.iter().enumerate() {
                let applies = match change.member {
                    Some(only) => only == index,
                    None => self.product.concerns(change, member, own),
                };
                if applies {
                    self.product.apply(&mut members[index].settings, change);
                }
            }
        }
        members
    }
}

fn with_names(mut vocabulary: Vocabulary, members: &[Configured]) -> Vocabulary {
    for member in members {
        let product = product_of(member.program);
        for setting in &member.settings {
            let key = product.shown_key(&setting.key);
            vocabulary.allow_word(&key);
            for name in nested::names(&key) {
                vocabulary.allow_word(&name);
            }
        }
        for name in product.names(member).iter().chain(&member.host.names) {
            vocabulary.allow_name(name);
        }
    }
    vocabulary
}

/// The known words of all products, for a Compose file whose images run.
pub(super) fn known_words_of_any_product() -> String {
    Vec::from_iter(PRODUCTS.iter().map(|product| product.known_words())).join("\n")
}
