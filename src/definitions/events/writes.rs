//! The events that are aimed at each kind of write that an application makes.

use std::fmt;
use std::str::FromStr;

use cluster::actions::step::Direction;
use serde::{Deserialize, Serialize};

/// The header parameter, and the system's, with the label of the effects that show an application's work.
pub const WORK: &str = "work";
/// The header parameter with the kinds of write that a run has shown.
pub const WRITES: &str = "writes";
/// The header parameter with the names that the user calls harmless, and that no effect of the run had.
pub const UNUSED_HARMLESS: &str = "unused_harmless";

/// The requests of one form that change something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteKind {
    /// Such as `INSERT invoices`.
    pub name: String,
    pub form: u32,
    /// Whether its effect is visible once it is answered, unlike that of a statement within a transaction.
    pub commits: bool,
    /// Whether it does more than take, renew or release a lease.
    pub is_work: bool,
    /// Whether only a replica that takes over sends it.
    pub at_takeover: bool,
}

/// What happens around a write that the switch holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Schedule {
    /// Its sender freezes, and it arrives after the successor has worked.
    Late,
    /// It arrives just before the successor's first such write, which finds a fence that rises only on writing.
    Raced,
    /// It takes effect, and its sender dies before the answer.
    CrashAfter,
    /// It is lost, and its sender dies.
    CrashBefore,
    /// It takes effect, and its sender waits for the answer while it keeps running.
    LongJob,
}

impl Schedule {
    /// What the switch holds.
    pub fn message(self) -> Direction {
        match self {
            Schedule::Late | Schedule::Raced | Schedule::CrashBefore => Direction::Request,
            Schedule::CrashAfter | Schedule::LongJob => Direction::Reply,
        }
    }

    pub fn pauses(self) -> bool {
        matches!(self, Schedule::Late | Schedule::Raced)
    }

    /// Whether it could show anything with this write that no other schedule does.
    pub(super) fn suits(self, write: &WriteKind, shares_work: bool, can_see_loss: bool) -> bool {
        let is_work = write.is_work && !write.at_takeover;
        match self {
            Schedule::Late => true,
            Schedule::Raced => is_work && !shares_work,
            // Otherwise it equals a crash after the previous write.
            Schedule::CrashBefore => is_work && write.commits && can_see_loss,
            Schedule::CrashAfter | Schedule::LongJob => is_work && write.commits,
        }
    }
}

/// The value of a system's parameter `hold`, such as `late 3fa2c1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hold {
    pub schedule: Schedule,
    pub form: u32,
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let schedule = serde_json::json!(self.schedule);
        write!(
            f,
            "{} {:06x}",
            schedule.as_str().unwrap_or_default(),
            self.form
        )
    }
}

impl FromStr for Hold {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Hold> {
        let (schedule, form) = text.split_once(' ').unwrap_or((text, ""));
        Ok(Hold {
            schedule: serde_json::from_value(schedule.into())?,
            form: u32::from_str_radix(form, 16)?,
        })
    }
}

/// One run of such an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aim {
    pub schedule: Schedule,
    pub write: WriteKind,
}
