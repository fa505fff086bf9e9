//! Turns a replica's file calls into the lines of an account.
//!
//! A file is a row whose value is its content, and a line that is appended is an item. What an opened file
//! gets is read when it is closed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use nix::libc;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use records::results::{digest_of, wall_clock};
use serde_json::{Map, Value, json};

use super::calls::{Action, FileCall, SharedFile};
use crate::run::accounts;

/// A file that stays open for longer is a log, or is written by all replicas at once.
const OPEN_MAX_S: f64 = 2.0;
/// A file that is renamed within this time of its writing was only the draft of another.
const DRAFT_S: f64 = 0.2;
/// Longer content is represented by its digest, and no more than the second size is read.
const TEXT_BYTES_MAX: usize = 16 << 10;
const READ_BYTES_MAX: u64 = 4 << 20;

/// What is known of a change before its call goes on.
pub(super) struct Prepared {
    call: FileCall,
    sent_s: f64,
    time_s: f64,
    old: Value,
    old_length: u64,
    /// The content of a rename's source.
    moved: Value,
    /// Whether that source has never been reported.
    is_from_draft: bool,
}

/// A change that has been made, unless it turns out to be that of a draft.
struct Closed {
    file: SharedFile,
    time_s: f64,
    lines: Vec<Value>,
}

pub(super) struct Changes {
    client: SocketAddr,
    has_appends: bool,
    inotify: Inotify,
    watched: BTreeMap<WatchDescriptor, PathBuf>,
    open: Vec<Prepared>,
    closed: Vec<Closed>,
    /// The latest draft that a rename has taken.
    draft: Option<SharedFile>,
    /// When the replica last started or changed a file, which shows that it was running.
    known_s: f64,
}

pub(super) fn now_s() -> f64 {
    wall_clock().timestamp_micros() as f64 / 1e6
}

impl Changes {
    pub fn new(address: IpAddr, has_appends: bool) -> io::Result<Changes> {
        Ok(Changes {
            client: SocketAddr::new(address, 0),
            has_appends,
            inotify: Inotify::init(InitFlags::IN_NONBLOCK)?,
            watched: BTreeMap::new(),
            open: Vec::new(),
            closed: Vec::new(),
            draft: None,
            known_s: 0.0,
        })
    }

    pub fn note_start(&mut self) {
        self.known_s = now_s();
    }

    pub fn has_pending(&self) -> bool {
        !self.closed.is_empty()
    }

    /// Drops the changes of the file that this call renames.
    pub fn forget_draft(&mut self, call: &FileCall) {
        let Some(source) = &call.source else {
            return;
        };
        let count = self.open.len() + self.closed.len();
        self.open.retain(|open| open.call.file != *source);
        self.closed.retain(|closed| closed.file != *source);
        if self.open.len() + self.closed.len() < count {
            self.draft = Some(source.clone());
        }
    }

    /// Reads what the call will replace. `None` if it will fail, or does not count.
    pub fn prepare(&mut self, call: FileCall, sent_s: f64) -> Option<Prepared> {
        let path = &call.file.path;
        let old_length = fs::metadata(path).map(|metadata| metadata.len()).ok();
        let moved = call.source.as_ref().map(|source| row_of(&source.path));
        if call.is_exclusive && old_length.is_some()
            || moved == Some(Value::Null)
            || call.action == Action::Remove && old_length.is_none()
            || call.action == Action::Append && !self.has_appends
        {
            return None;
        }
        let dir = path.parent()?;
        let watch = self.inotify.add_watch(dir, AddWatchFlags::IN_CLOSE_WRITE);
        self.watched.insert(watch.ok()?, dir.to_owned());
        Some(Prepared {
            old: if call.action == Action::Append {
                Value::Null
            } else {
                row_of(path)
            },
            old_length: old_length.unwrap_or(0),
            moved: moved.unwrap_or_default(),
            is_from_draft: call.source == self.draft,
            time_s: now_s(),
            sent_s,
            call,
        })
    }

    /// Notes that the call has gone on.
    pub fn confirm(&mut self, change: Option<Prepared>) -> io::Result<()> {
        let Some(change) = change else {
            return Ok(());
        };
        let file = &change.call.file;
        if matches!(change.call.action, Action::Write | Action::Append) {
            self.open.push(change);
            return Ok(());
        }
        self.report(|closed| closed.file == *file)?;
        if let Some(source) = change
            .call
            .source
            .as_ref()
            .filter(|_| !change.is_from_draft)
        {
            accounts::append(&self.line(&change, source, &change.moved, &Value::Null))?;
        }
        accounts::append(&self.line(&change, file, &change.old, &change.moved))?;
        self.known_s = change.time_s;
        Ok(())
    }

    pub fn report_closed_files(&mut self) -> io::Result<()> {
        let now_s = now_s();
        self.open.retain(|open| now_s < open.time_s + OPEN_MAX_S);
        while let Ok(events) = self.inotify.read_events() {
            for event in events {
                let dir = self.watched.get(&event.wd);
                let path = dir.zip(event.name).map(|(dir, name)| dir.join(name));
                let is_it = |open: &Prepared| Some(&open.call.file.path) == path.as_ref();
                if let Some(index) = self.open.iter().position(is_it) {
                    let change = self.open.remove(index);
                    self.close(change, now_s);
                }
            }
        }
        self.report(|closed| now_s > closed.time_s + DRAFT_S)
    }

    fn close(&mut self, change: Prepared, time_s: f64) {
        let file = &change.call.file;
        let lines = if change.call.action == Action::Append {
            self.appended_items(&change)
        } else {
            let new = row_of(&file.path);
            let is_changed = new != change.old && !new.is_null();
            Vec::from_iter(is_changed.then(|| self.line(&change, file, &change.old, &new)))
        };
        self.known_s = change.time_s;
        self.closed.push(Closed {
            file: file.clone(),
            time_s,
            lines,
        });
    }

    fn report(&mut self, is_due: impl Fn(&Closed) -> bool) -> io::Result<()> {
        for closed in self.closed.extract_if(.., |closed| is_due(closed)) {
            closed.lines.iter().try_for_each(accounts::append)?;
        }
        Ok(())
    }

    fn appended_items(&self, change: &Prepared) -> Vec<Value> {
        let file = &change.call.file;
        let bytes = read_from(&file.path, change.old_length).unwrap_or_default();
        let (mut lines, mut offset) = (Vec::new(), change.old_length);
        for text in bytes.split_inclusive(|&byte| byte == b'\n') {
            let mut line = self.line(change, file, &Value::Null, &item_of(text));
            // Two replicas that append at the same time both find the other's line too.
            line["id"] = format!("{} {offset} {:.16}", file.name, digest_of(text)).into();
            line["verb"] = "APPEND".into();
            line["row"] = Value::Null;
            lines.push(line);
            offset += text.len() as u64;
        }
        lines
    }

    fn line(&self, change: &Prepared, file: &SharedFile, old: &Value, new: &Value) -> Value {
        json!({
            "client": self.client,
            "time": change.time_s,
            "call": { "form": change.call.form(), "sent": change.sent_s, "known": self.known_s.min(change.sent_s) },
            "verb": if new.is_null() { "REMOVE" } else { "WRITE" },
            "path": file.name,
            "row": file.name,
            "old": old,
            "new": new,
        })
    }
}

impl AsFd for Changes {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.inotify.as_fd()
    }
}

fn read_from(path: &Path, offset: u64) -> io::Result<Vec<u8>> {
    let mut options = File::options();
    options.custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    let mut file = options.read(true).open(path)?;
    file.seek(SeekFrom::Start(offset))?;
    let mut bytes = Vec::new();
    file.take(READ_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// `null` if there is no such file.
fn row_of(path: &Path) -> Value {
    match read_from(path, 0) {
        Ok(bytes) if bytes.len() > TEXT_BYTES_MAX => json!({ "content": digest_of(&bytes) }),
        Ok(bytes) => json!({ "content": String::from_utf8_lossy(&bytes).trim() }),
        Err(_) => Value::Null,
    }
}

/// A line of JSON has its own fields, and any other has one for each word.
fn item_of(line: &[u8]) -> Value {
    if let Ok(object @ Value::Object(_)) = serde_json::from_slice(line) {
        return object;
    }
    let text = String::from_utf8_lossy(line);
    let words = text.split([',', ';']).flat_map(str::split_whitespace);
    let fields = (1..)
        .zip(words)
        .map(|(number, word)| (format!("word {number}"), word.into()));
    Map::from_iter(fields).into()
}
