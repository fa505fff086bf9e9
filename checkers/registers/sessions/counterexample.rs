//! Builds the counterexample for a violated session guarantee.

use history::History;

use super::Dependency;
use crate::registers::accesses::{Access, Registers};
use crate::registers::constraints::Before;
use crate::words::{self, Story};
use crate::{CheckResult, Subject};

/// Builds the counterexample for a cycle of constraints.
pub(super) fn explain(
    history: &History,
    registers: &Registers,
    cycle: &[Before<Dependency>],
) -> CheckResult {
    let explainer = Explainer { history, registers };
    // Start the explanation at the stale read; at the last one if there are several.
    let read_of = |edge: &Before<Dependency>| match edge.why {
        Dependency::ThenRead(_, read) => Some(read),
        _ => None,
    };
    let main = (0..cycle.len())
        .max_by_key(|&at| read_of(&cycle[at]))
        .unwrap_or(0);
    let mut story = Story::default();
    let rotated: Vec<Before<Dependency>> = [&cycle[main..], &cycle[..main]].concat();
    for edge in &rotated {
        explainer.add_dependency_rows(edge.why, &mut story);
    }
    let summary = match &rotated[..] {
        [main, other] if other.why == Dependency::Initial => {
            explainer.describe_dependency(main.why, ", the initial value,")
        }
        _ => {
            explainer.describe_dependency(rotated[0].why, "")
                + &explainer.describe_path(&rotated[1..])
        }
    };
    story.add_faults_within(history);
    let subject = read_of(&rotated[0]).map_or(Subject::System, |read| {
        Subject::Client(explainer.process_name(read))
    });
    let functions: &[&str] = match writes_in_real_time_order(&rotated[1..]) {
        Some(_) => &["read", "write"],
        None => &["read"],
    };
    let kind = story.kind_involving(history, functions);
    CheckResult::invalid(story.violation(kind, subject, summary))
}

struct Explainer<'r> {
    history: &'r History,
    registers: &'r Registers,
}

impl Explainer<'_> {
    fn access(&self, index: u32) -> &Access {
        &self.registers.accesses[index as usize]
    }

    fn process_name(&self, index: u32) -> String {
        words::who(self.history.event(self.access(index).event as usize))
    }

    fn format_value(&self, index: u32) -> String {
        self.registers
            .format_value(self.history, self.access(index))
    }

    fn add_access_row(&self, index: u32, story: &mut Story) {
        let access = self.access(index);
        let op = self.history.event(access.event as usize).op();
        let (who, value) = (words::who(op.invoke), self.format_value(index));
        let key = self.registers.format_key(self.history, access.key);
        let is_cas = op.f() == "cas";
        let note = match (access.is_write, access.answered) {
            _ if is_cas && access.answered => {
                format!("{who} updates {key}: cas {}", words::value(op.input()))
            }
            (true, true) => format!("{who} writes {value} to {key}"),
            (true, false) => {
                format!("{who} invokes a write of {value} to {key}, with an unknown outcome")
            }
            (false, _) => format!("{who} reads {value} from {key}"),
        };
        story.add(access.last_event(self.history), note);
    }

    fn add_dependency_rows(&self, why: Dependency, story: &mut Story) {
        match why {
            Dependency::Wrote(a, b)
            | Dependency::ReadThenWrote(a, b)
            | Dependency::ThenRead(a, b) => {
                self.add_access_row(a, story);
                self.add_access_row(b, story);
            }
            Dependency::Acknowledged(index) => self.add_access_row(index, story),
            Dependency::Invoked(index) => {
                let invoke = self.history.event(self.access(index).event as usize);
                story.add(
                    invoke,
                    format!(
                        "{} invokes a write of {}",
                        words::who(invoke),
                        self.format_value(index)
                    ),
                );
            }
            Dependency::Moment | Dependency::Initial => {}
        }
    }

    /// Describes the operations that order one version before another. `remark` qualifies the value
    /// of a stale read.
    fn describe_dependency(&self, why: Dependency, remark: &str) -> String {
        match why {
            Dependency::ThenRead(a, b) => {
                let had = if self.access(a).is_write {
                    "written"
                } else {
                    "read"
                };
                format!(
                    "{} read {} of {}{remark} after it had {had} {}",
                    self.process_name(b),
                    self.format_value(b),
                    self.registers.format_key(self.history, self.access(b).key),
                    self.format_value(a)
                )
            }
            Dependency::Wrote(a, b) => format!(
                "{} wrote {} after {}",
                self.process_name(b),
                self.format_value(b),
                self.format_value(a)
            ),
            Dependency::ReadThenWrote(a, b) => {
                format!(
                    "{} had read {} when it wrote {}",
                    self.process_name(b),
                    self.format_value(a),
                    self.format_value(b)
                )
            }
            _ => String::new(),
        }
    }

    /// The `although` clause that explains why the value read is the older one.
    fn describe_path(&self, path: &[Before<Dependency>]) -> String {
        match path {
            [] => String::new(),
            [one] => format!(", although {}", self.describe_dependency(one.why, "")),
            _ => match writes_in_real_time_order(path) {
                Some((first, second)) => format!(
                    ", although the write of {} was acknowledged before that of {} was asked for",
                    self.format_value(first),
                    self.format_value(second)
                ),
                None => ", although that comes after it by what the other rows say".to_owned(),
            },
        }
    }
}

/// The two writes at the ends of a path, if only the passage of time connects them.
fn writes_in_real_time_order(path: &[Before<Dependency>]) -> Option<(u32, u32)> {
    let [first, between @ .., last] = path else {
        return None;
    };
    let (Dependency::Acknowledged(first), Dependency::Invoked(last)) = (first.why, last.why) else {
        return None;
    };
    let is_direct = between.iter().all(|edge| edge.why == Dependency::Moment);
    is_direct.then_some((first, last))
}
