//! Where the members keep their data, and how much they have.

use std::path::Path;

use super::condition::Condition;
use super::member::{Configured, Member, Temporary};
use super::product::Product;
use super::system_copy::{Note, NoteKind};

/// The directories of a host that a reboot usually empties.
const TEMPORARY_DIRS: [&str; 4] = ["/dev/shm", "/run", "/var/run", "/tmp"];
/// A link of 100 Mbit/s carries this much in 20 s, which is ZooKeeper's usual limit. Less may be preallocated logs.
const LARGE_MEGABYTES: u64 = 250;

#[derive(Default)]
pub struct Data {
    /// For each member that stores data, where it is lost.
    temporary: Vec<Option<Temporary>>,
    /// The most that a running member has.
    kilobytes: u64,
}

fn temporary(member: &Member, dir: &Path) -> Option<Temporary> {
    let mut of_container = member.temporary_dirs.iter();
    if let Some((_, temporary)) = of_container.find(|(top, _)| dir.starts_with(top)) {
        return Some(*temporary);
    }
    // A container's own `/tmp` outlasts a reboot.
    let is_on_host = member.image.is_none();
    (is_on_host && TEMPORARY_DIRS.iter().any(|top| dir.starts_with(top))).then_some(Temporary {
        what: "a temporary directory, which a reboot usually empties",
        on_restart: false,
    })
}

impl Data {
    pub fn add(&mut self, product: &dyn Product, member: &Member, configured: &Configured) {
        let Some(dir) = product.data_dir(configured) else {
            return;
        };
        let dir = member.files.absolute(dir.expose());
        let log_dir = product.log_dir(configured);
        let of_log =
            log_dir.and_then(|dir| temporary(member, &member.files.absolute(dir.expose())));
        self.temporary.push(temporary(member, &dir).or(of_log));
        // A server without a directory of its own may work in the root.
        if let Some(server) = member.running.as_ref().filter(|_| dir.parent().is_some()) {
            self.kilobytes = self.kilobytes.max(server.kilobytes_in(&dir).unwrap_or(0));
        }
    }

    /// `are_servers` is false for the members of a supporting service.
    pub fn notes(&self, are_servers: bool) -> Vec<Note> {
        let mut notes = Vec::new();
        for temporary in self.temporary.iter().flatten() {
            let condition = Condition::TemporaryData {
                on_restart: temporary.on_restart,
                on_all_servers: are_servers && self.temporary.iter().all(Option::is_some),
            };
            let whose = if are_servers {
                ""
            } else {
                " of a supporting service"
            };
            let text = format!(
                "The data directory{whose} is in {}. Give it a place that lasts.",
                temporary.what
            );
            notes.push(Note::new(NoteKind::Unmet(condition), text));
        }
        let megabytes = self.kilobytes / 1000;
        let size = format!("The largest data directory has {megabytes} MB, including logs.");
        if are_servers && megabytes > LARGE_MEGABYTES {
            let text = format!(
                "{size} A server that returns empty must receive that: pass `--data {megabytes}MB`."
            );
            notes.push(Note::new(
                NoteKind::Unmet(Condition::DataSize { megabytes }),
                text,
            ));
        } else if are_servers && megabytes > 0 {
            let text = format!("{size} The copy has only what `--data` stores.");
            notes.push(Note::new(NoteKind::Limit, text));
        }
        notes
    }
}
