//! What a copy from `init --from` keeps of its original, so that its assessment gives the same verdicts.

use std::fs;
use std::path::Path;

use params::SpecError;
use serde::{Deserialize, Serialize};
use systems::init::Files;

use super::system_copy::{Note, NoteKind, Original, SystemCopy};

const UNRESOLVED_FILE: &str = "unresolved.txt";
const ORIGINAL_FILE: &str = "original.toml";
/// The files that an assessment reads in the directory that it is given.
pub const SAVED_FILES: [&str; 2] = [UNRESOLVED_FILE, ORIGINAL_FILE];

const HEADING: &str = "# What `schism assess` must know about the original of this copy. Delete a note once it no longer holds.\n";

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Saved {
    pub original: Original,
    #[serde(default, rename = "note", skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<Note>,
}

impl SystemCopy {
    /// The files with what bears on the verdicts of an assessment.
    pub fn saved_files(&self) -> Files {
        let mut saved = Saved {
            original: self.original.clone(),
            notes: Vec::new(),
        };
        let mut unresolved = String::new();
        for note in &self.notes {
            match note.kind {
                NoteKind::Unresolved => unresolved += &(note.text.replace('\n', " ") + "\n"),
                NoteKind::Unmet(_) | NoteKind::Defect(_) => saved.notes.push(note.clone()),
                _ => {}
            }
        }
        let text = toml::to_string(&saved).expect("it has only tables, lists and plain values");
        let mut files = vec![(ORIGINAL_FILE.to_owned(), format!("{HEADING}{text}"))];
        if !unresolved.is_empty() {
            files.push((UNRESOLVED_FILE.to_owned(), unresolved));
        }
        files
    }
}

impl Saved {
    /// The reverse of [`SystemCopy::saved_files`]. Any other system has nothing saved.
    pub fn read(dir: &Path) -> Result<Saved, SpecError> {
        let path = dir.join(ORIGINAL_FILE);
        let mut saved = Saved::default();
        if path.exists() {
            let bytes = fs::read(&path).map_err(|error| SpecError::unreadable(&path, &error))?;
            let text = crate::text::decode(&bytes);
            saved = toml::from_str(&text).map_err(|error| {
                let shown = path.display().to_string();
                SpecError::grammar(&shown, &text, error.span(), error.message())
            })?;
        }
        for note in &mut saved.notes {
            note.text +=
                &format!(" If this copy was corrected, delete this note from its {ORIGINAL_FILE}.");
        }
        let unresolved = fs::read_to_string(dir.join(UNRESOLVED_FILE)).unwrap_or_default();
        for line in unresolved.lines() {
            let text = format!(
                "{line} Or add what is missing to this copy, and delete its {UNRESOLVED_FILE}."
            );
            saved.notes.push(Note::new(NoteKind::Unresolved, text));
        }
        Ok(saved)
    }
}
