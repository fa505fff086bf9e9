//! Opens the files of one member for a product, and records what could not be read.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use params::SpecError;

use super::fork::Fork;
use super::limits::{FILES_MAX, INCLUDE_DEPTH_MAX};
use super::member::{Member, Reported};
use super::setting::Setting;
use super::source::Source;
use super::sources::Sources;
use super::system_copy::{Note, NoteKind};
use super::unknown;

/// The remedy for whatever only a running server knows.
pub const COPY_RUNNING: &str = "copy the running cluster instead, with `schism assess ssh://HOST1 ssh://HOST2 ...`, `docker://PROJECT` or `k8s://NAMESPACE/statefulset/NAME`";

/// A host tells the start of a process only to this many seconds.
const CLOCK_ERROR_S: u64 = 1;

/// The hosts and ports at which the members that were read so far expect others, with the words of their login there.
pub type Watched = BTreeMap<(String, u16), Vec<String>>;

pub struct Reader<'a> {
    pub member: &'a Member,
    pub sources: &'a mut Sources,
    pub notes: &'a mut Vec<Note>,
    /// The name of the first file that was opened.
    pub main_file: Option<String>,
    /// The path of each file that was opened.
    pub opened: Vec<PathBuf>,
    /// The version that a running server reports.
    pub version: Option<String>,
    pub fork: Option<&'static Fork>,
    pub reported: Reported,
    /// Whether the member has no part in the copy.
    pub is_left_out: bool,
    /// When a running server last read its files, in seconds since 1970. `None` if it confirms what they say.
    pub loaded_s: Option<u64>,
    /// When each of those that it has opened was last changed.
    changes: Vec<(PathBuf, u64)>,
    pub watched: Watched,
}

impl<'a> Reader<'a> {
    pub fn new(
        member: &'a Member,
        sources: &'a mut Sources,
        notes: &'a mut Vec<Note>,
    ) -> Reader<'a> {
        Reader {
            member,
            sources,
            notes,
            main_file: None,
            opened: Vec::new(),
            version: None,
            fork: None,
            reported: Reported::default(),
            is_left_out: false,
            loaded_s: member
                .running
                .as_ref()
                .and_then(|server| server.started_s()),
            changes: Vec::new(),
            watched: Watched::new(),
        }
    }

    pub fn note(&mut self, kind: NoteKind, text: impl Into<String>) {
        self.notes.push(Note::new(kind, text));
    }

    fn host_name(&self) -> &'a str {
        self.member
            .host
            .names
            .first()
            .map_or("the server", String::as_str)
    }

    /// Notes that a running server did not tell `what`, so that its files must stand in.
    pub fn note_unanswered(&mut self, what: &str) {
        let host = self.host_name();
        let why = if self.is_paused() {
            "Its process is paused: resume it."
        } else {
            "Check that it answers. Its host needs bash or nc for the request, and openssl for TLS."
        };
        self.note(NoteKind::Unresolved, format!("The server on {host} did not tell {what}, which may have changed since it started. {why}"));
    }

    pub fn is_paused(&self) -> bool {
        self.member
            .running
            .as_ref()
            .is_some_and(|server| server.is_paused())
    }

    /// Notes the files that a running server may not have read as they are now.
    pub fn note_edited_files(&mut self) {
        for (path, changed_s) in std::mem::take(&mut self.changes) {
            if self
                .loaded_s
                .is_some_and(|loaded_s| changed_s > loaded_s + CLOCK_ERROR_S)
            {
                self.note(NoteKind::Unresolved, format!("{} was changed after its server had started, so that server may run with other settings. Restart it, or pass the files to test what they say.", path.display()));
            }
        }
    }

    /// Notes that a running server has another value than its file.
    pub fn note_changed(&mut self, key: &str) {
        let host = self.host_name();
        self.note(NoteKind::Replaced, format!("{key} has the value that the server on {host} reports, which its file does not have."));
    }

    /// The file whose path is the value of an argument or a setting.
    pub fn open(&mut self, path: &Setting) -> Result<Source, SpecError> {
        let found = self.open_all(path, path.value.expose())?.into_iter().next();
        found.ok_or_else(|| self.missing(path, path.value.expose()))
    }

    /// The files that match a pattern which `by` leads to. There may be none.
    pub fn open_all(&mut self, by: &Setting, pattern: &str) -> Result<Vec<Source>, SpecError> {
        let from = by.place.as_ref().map_or(Path::new(""), |place| &place.file);
        let pattern = unknown::replace(pattern, "%");
        let found = self.member.files.find(&pattern, from, self.sources)?;
        for file in &found {
            self.accept(file)?;
        }
        Ok(found)
    }

    /// The file with this name that the server keeps in `dir`, if there is one.
    pub fn open_in(&mut self, dir: &str, name: &str) -> Result<Option<Source>, SpecError> {
        let found = match self.member.files.find_in(dir, name, self.sources) {
            Err(error) if self.member.running.is_some() => {
                let remedy = error.help.as_deref().unwrap_or("correct that");
                self.note(
                    NoteKind::Unresolved,
                    format!(
                        "{}: {}, so {name} was not read; {remedy}.",
                        error.path, error.message
                    ),
                );
                None
            }
            found => found?,
        };
        // The server itself writes such a file.
        let found = found.map(Source::without_time);
        if let Some(file) = &found {
            self.accept(file)?;
        }
        Ok(found)
    }

    /// The files that a line of `from` includes, sorted by name. `pattern` may be a glob.
    pub fn include(
        &mut self,
        from: &Source,
        line: usize,
        pattern: &str,
    ) -> Result<Vec<Source>, SpecError> {
        let found = self.include_if_present(from, line, pattern)?;
        // A pattern may well match nothing, but only complete files can show that.
        if found.is_empty() && !(pattern.contains('*') && self.member.files.are_complete()) {
            return Err(self.missing(&Setting::new("", "").at(from.place(line, line)), pattern));
        }
        Ok(found)
    }

    pub fn include_if_present(
        &mut self,
        from: &Source,
        line: usize,
        pattern: &str,
    ) -> Result<Vec<Source>, SpecError> {
        if from.depth == INCLUDE_DEPTH_MAX || self.opened.len() >= FILES_MAX {
            let message =
                format!("includes are limited to {INCLUDE_DEPTH_MAX} levels and {FILES_MAX} files");
            return Err(from
                .error(line, message)
                .help("check that no file includes itself"));
        }
        let by = Setting::new("", "").at(from.place(line, line));
        let mut found = Vec::new();
        let earlier_changes = self.changes.len();
        if let Some(own) = from.seen_as.as_ref().filter(|own| own.is_absolute()) {
            found = self.open_all(&by, &own.with_file_name(pattern).to_string_lossy())?;
        }
        if found.is_empty() {
            found = self.open_all(&by, pattern)?;
        }
        if from.changed_s.is_none() {
            self.changes.truncate(earlier_changes);
        }
        for file in &mut found {
            file.depth = from.depth + 1;
            file.changed_s = file.changed_s.filter(|_| from.changed_s.is_some());
        }
        Ok(found)
    }

    fn accept(&mut self, file: &Source) -> Result<(), SpecError> {
        file.check_rendered()?;
        for (line, text) in file.lines() {
            if let Some(part) = unknown::first(text) {
                if part == unknown::MISSING_ORIGINAL {
                    let message = format!(
                        "a script copies {} from a file that was not found",
                        file.name()
                    );
                    return Err(file.error(line, message).help(format!(
                        "also pass the ConfigMap or the mounted file that has it. If it is part of an image, {COPY_RUNNING}"
                    )));
                }
                let how = if part == unknown::CONDITIONAL {
                    "under a condition".to_owned()
                } else {
                    format!("with `{}`,", unknown::shown("", part))
                };
                let name = file.name();
                let message =
                    format!("a script writes {name} {how} which only the running server knows");
                return Err(file.error(line, message).help(COPY_RUNNING));
            }
        }
        self.sources.unfollowed.extend(file.unfollowed.clone());
        // ZooKeeper writes a new file of members with each change of them.
        let changed_s = file.changed_s.filter(|_| !file.name().contains(".dynamic"));
        self.changes
            .extend(changed_s.map(|seconds| (file.path.clone(), seconds)));
        self.opened.push(file.path.clone());
        self.main_file.get_or_insert_with(|| file.name().to_owned());
        self.sources.record(file);
        Ok(())
    }

    fn missing(&self, by: &Setting, pattern: &str) -> SpecError {
        let pattern = unknown::replace(pattern, "...");
        if self.member.running.is_some() {
            let host = self.host_name();
            return by
                .error(format!(
                    "the server on {host} was started with `{pattern}`, which is gone"
                ))
                .help("restore that file, or pass the servers' files instead");
        } else if self.member.files.are_complete() {
            let host = self.host_name();
            return by
                .error(format!("{host} reads `{pattern}`, which was not found"))
                .help(format!("check that the file exists and is mounted. If it is part of an image, {COPY_RUNNING}"));
        }
        let beside = by.place.as_ref().and_then(|place| place.file.file_name());
        by.error(format!("`{pattern}` is not among the given files"))
            .help(format!(
                "copy it from the server into the directory of {}, or remove the line",
                beside.unwrap_or_default().display()
            ))
    }
}
