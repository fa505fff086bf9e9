//! Applies a product's [`KeyTable`] to the settings of one copy, and says what that changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;

use super::definition::Definition;
use super::key_table::{KeyTable, Kind};
use super::passwords::Passwords;
use super::product::Product;
use super::{NoteKind, Setting};

pub struct Rewriter {
    product: &'static dyn Product,
    pub passwords: Passwords,
    /// The keys that were left out, by reason.
    omissions: BTreeMap<&'static str, BTreeSet<String>>,
}

impl Rewriter {
    pub fn new(product: &'static dyn Product) -> Rewriter {
        Rewriter {
            product,
            passwords: Passwords::default(),
            omissions: BTreeMap::new(),
        }
    }

    pub fn kind(&self, setting: &Setting) -> &'static Kind {
        let table: &'static KeyTable = self.product.keys();
        let name = self.product.name_in_table(&setting.key);
        table.kind(&name, setting.value.expose())
    }

    /// Records a key that the copy goes without. `reason` ends a sentence.
    pub fn leave_out(&mut self, key: &str, reason: &'static str) {
        static INDEX: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"\[[0-9]+\]").expect("a valid pattern"));
        let without_index = INDEX.replace_all(key, "");
        let keys = self.omissions.entry(reason).or_default();
        keys.insert(self.product.shown_key(&without_index));
    }

    /// The setting as the copy has it, if it does. Generated certificates are in `certificate_dir`.
    pub fn rewrite(&mut self, setting: &Setting, certificate_dir: &str) -> Option<Setting> {
        let original = setting.value.expose();
        let value = match self.kind(setting) {
            Kind::Derived => return None,
            Kind::LeftOut(reason) => {
                self.leave_out(&setting.key, reason);
                return None;
            }
            _ if matches!(original, "" | "[]" | "{}") => original.to_owned(),
            Kind::NotSecret => original.to_owned(),
            Kind::Certificate(file) => format!("{certificate_dir}/{file}"),
            Kind::Secret => self.passwords.replace(original),
            Kind::Tunable | Kind::Essential | Kind::Mapped => {
                self.passwords.replace_if_secret(&setting.key, original)
            }
        };
        Some(Setting {
            value: value.into(),
            ..setting.clone()
        })
    }

    pub fn add_notes(&self, definition: &mut Definition) {
        if !self.passwords.is_empty() {
            definition.note(
                NoteKind::Replaced,
                "Passwords and other secrets are generated. Equal ones stay equal.",
            );
        }
        for (reason, keys) in &self.omissions {
            let keys = Vec::from_iter(keys.iter().cloned());
            let text = format!("{}, because {reason}.", keys.join(", "));
            definition.note_about(NoteKind::LeftOut, keys, text);
        }
    }
}
