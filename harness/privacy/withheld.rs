//! The values that a copy's servers get, but that its files do not store.
//!
//! The copy has a placeholder for each, and a hidden script that prints the values when a run starts.
//! Results never include a hidden file, and `systems::withheld` masks the values in the logs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::OpenOptions;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Component, Path};
use std::sync::LazyLock;

use params::shell;
use systems::encryption;
use systems::withheld::{PREFIX, Value};

use super::vocabulary::Vocabulary;

const SCRIPT: &str = ".withheld";
/// The value of the key `withheld` in a copy. The script is missing when a stored run is replayed.
pub const COMMAND: &str = "if [ -e .withheld ]; then sh .withheld; else echo 'warning: this copy lacks the private values of its original files, so its servers get placeholders' >&2; fi";
/// PostgreSQL cuts off a longer name, and a placeholder may stand for one.
const STEM_CHARS_MAX: usize = 48;
/// The last line of a generated definition's heading. Those of schism 0.6.0 lack it, and may have secrets.
pub const NOTICE: &str = "# Private values are withheld: see `schism docs sharing`.";

#[derive(Clone)]
pub struct Withheld {
    pub vocabulary: Vocabulary,
    /// Whether the original cannot be read again, so that each value is encrypted in its place.
    encrypts: bool,
    /// Every value that was offered, also the harmless ones. A stored copy therefore still finds its
    /// values when a later release knows more words.
    offered: Vec<Value>,
    /// The index of each of those, by the stem of its key and its template.
    indices: BTreeMap<String, BTreeMap<String, usize>>,
    /// The lowest index at which each template is withheld.
    first_withheld: BTreeMap<String, usize>,
    /// The keys of the values that are withheld.
    keys: BTreeSet<String>,
}

impl fmt::Debug for Withheld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Withheld").field(&self.keys).finish()
    }
}

/// The end of a key, as a part of a placeholder.
fn stem_of(key: &str) -> String {
    let lower = key.to_ascii_lowercase();
    let words = lower.split(|c: char| !c.is_ascii_alphanumeric());
    let stem = Vec::from_iter(words.filter(|word| !word.is_empty())).join("_");
    stem[stem.len().saturating_sub(STEM_CHARS_MAX)..].to_owned()
}

/// The comment at the top of a generated definition.
pub fn heading(about: &str) -> String {
    format!("# {}\n{NOTICE}\n\n", about.replace(char::is_control, " "))
}

impl Withheld {
    pub fn new(vocabulary: Vocabulary) -> Withheld {
        Withheld {
            vocabulary,
            encrypts: false,
            offered: Vec::new(),
            indices: BTreeMap::new(),
            first_withheld: BTreeMap::new(),
            keys: BTreeSet::new(),
        }
    }

    /// For an original that cannot be read again, such as a pipe.
    pub fn encrypting(vocabulary: Vocabulary) -> Withheld {
        Withheld {
            encrypts: true,
            ..Withheld::new(vocabulary)
        }
    }

    /// The placeholder of a value, unless the value is harmless. A run replaces it with `template`,
    /// which is the value with the quotes and escapes that its place needs.
    pub fn placeholder(&mut self, key: &str, value: &str, template: String) -> Option<String> {
        if self.vocabulary.is_harmless(key, value) {
            self.offer(key, template, self.vocabulary.texts_to_mask(value));
            return None;
        }
        Some(self.withhold(key, template, self.vocabulary.texts_to_mask(value)))
    }

    /// Records a value that the copy stores, and returns its index.
    pub fn offer(&mut self, key: &str, template: String, masked: Vec<String>) -> usize {
        let stem = stem_of(key);
        let of_stem = self.indices.entry(stem.clone()).or_default();
        let number = of_stem.len() + 1;
        *of_stem.entry(template.clone()).or_insert_with(|| {
            self.offered.push(Value {
                placeholder: format!("{PREFIX}{stem}_{number}"),
                template,
                masked,
            });
            self.offered.len() - 1
        })
    }

    /// The placeholder of a value that is not harmless.
    pub fn withhold(&mut self, key: &str, template: String, masked: Vec<String>) -> String {
        self.keys.insert(key.replace(r"\.", "."));
        if self.encrypts {
            return encryption::encrypt(&template, &masked);
        }
        let index = self.offer(key, template, masked);
        let own = &self.offered[index];
        let first = self
            .first_withheld
            .entry(own.template.clone())
            .or_insert(index);
        *first = index.min(*first);
        // Equal names share a placeholder, so that a user's name still matches its rules in a replay.
        // Numbers and switches are equal by chance, and an edit of the original may change one.
        let is_name = !self.vocabulary.knows(&own.template);
        self.offered[if is_name { *first } else { index }]
            .placeholder
            .clone()
    }

    /// Whether the copy needs the key `withheld`, and its script.
    pub fn has_placeholders(&self) -> bool {
        !self.keys.is_empty() && !self.encrypts
    }

    /// The keys of the withheld values.
    pub fn keys(&self) -> Vec<String> {
        self.keys.iter().cloned().collect()
    }

    /// The note that names the withheld values, if there are any.
    pub fn description(&self) -> Option<String> {
        const NAMED_MAX: usize = 40;
        self.keys.first()?;
        let named = self.keys.iter().take(NAMED_MAX).map(String::as_str);
        let mut keys = Vec::from_iter(named).join(", ");
        if self.keys.len() > NAMED_MAX {
            keys = format!("{keys} and {} more", self.keys.len() - NAMED_MAX);
        }
        Some(format!(
            "These values may be secrets, so the servers get them only when a run starts, and results mask them: {keys}."
        ))
    }

    /// What the hidden script prints. It holds the values themselves.
    pub fn reveal_as_json(&self) -> String {
        serde_json::to_string(&self.offered).expect("strings are valid JSON")
    }

    /// The template as a run fills it in.
    pub fn fill(&self, template: &str) -> String {
        let mut filled = template.to_owned();
        // A placeholder may begin with an earlier one.
        for value in self.offered.iter().rev() {
            filled = filled.replace(&value.placeholder, &value.template);
        }
        filled
    }

    /// Tells different sets of values apart within this process. No value can be guessed from it.
    pub fn salted_digest(&self) -> u64 {
        static SALT: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        if self.keys.is_empty() {
            return 0;
        }
        SALT.hash_one(self.reveal_as_json())
    }

    /// Tells different sets of values apart on this host, so that `--resume` notices an edit.
    pub fn encrypted_digest(&self) -> Option<String> {
        let digest = || records::results::digest_of(self.reveal_as_json().as_bytes());
        self.has_placeholders()
            .then(|| encryption::encrypt(&digest()[..16], &[]))
    }

    /// Gives the temporary copy in `dir` a script that has the values, and that only its owner can read.
    pub fn write_script(&self, dir: &Path) -> io::Result<()> {
        if !self.has_placeholders() {
            return Ok(());
        }
        let mut options = OpenOptions::new();
        options.write(true).create_new(true).mode(0o600);
        let mut file = options.open(dir.join(SCRIPT))?;
        writeln!(file, "printf %s {}", shell::quote(&self.reveal_as_json()))
    }

    /// The name and text of the script of a lasting copy of a running cluster, to which a run may have no access.
    pub fn script_that_decrypts(&self) -> Option<(String, String)> {
        let text = format!(
            "# The values that system.toml withholds. On another host, they need SCHISM_KEY: see `schism docs sharing`.\n\
             exec \"$SCHISM\" withheld --encrypted <<'END'\n{}\nEND\n",
            encryption::encrypt(&self.reveal_as_json(), &[])
        );
        self.has_placeholders().then(|| (SCRIPT.to_owned(), text))
    }

    /// The name and text of the script of a lasting copy, if it needs one. That script has no value
    /// itself, because the copy may be committed. It passes `arguments` to `schism withheld`.
    pub fn script_that_reads(&self, arguments: &[String]) -> Option<(String, String)> {
        let text = format!(
            "# Reads the values that system.toml withholds from the original files.\n\
             cd \"$(dirname \"$(readlink -f \"$0\")\")\"\n\
             exec \"$SCHISM\" withheld {}\n",
            shell::join(arguments)
        );
        self.has_placeholders().then(|| (SCRIPT.to_owned(), text))
    }
}

/// The path by which the script of the copy in `dir` reads an original. It is relative if both are below the
/// current directory, so that they can be in one repository.
pub fn path_from_copy(dir: &Path, original: &Path) -> io::Result<String> {
    let is_below = |path: &Path| {
        let mut parts = path.components();
        parts.all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
    };
    if !is_below(dir) || !is_below(original) || dir.ancestors().any(Path::is_symlink) {
        return Ok(std::path::absolute(original)?.display().to_string());
    }
    let depth = dir
        .components()
        .filter(|part| *part != Component::CurDir)
        .count();
    Ok(format!("./{}{}", "../".repeat(depth), original.display()))
}
