//! What an application's effects say about it: which of them are its work, and which kinds of request make them.
//!
//! No table or column is known by its name. Times and the writer's own name are told by their values.

use std::collections::{BTreeMap, BTreeSet};

use super::ledger::{Effect, FILE_PORT, Ledger};
use crate::definitions::events::WriteKind;
use crate::run::observed::matched::SLOW_INTERVAL_NS;

/// A value that one replica has written this often, and no other ever, is its name.
const SIGNATURE_COUNT_MIN: usize = 3;
/// Work has a rhythm after this many requests over this time. A shorter burst may only fill a new store.
const RHYTHM_REQUESTS: usize = 3;
const RHYTHM_NS: i64 = 1_000_000_000;
/// A job passes through fewer states than this with one statement.
pub(super) const REWRITES_MIN: usize = 5;
/// How many labels the name of a request lists.
const LABELS_MAX: usize = 2;

/// An object and one of its rows.
pub(super) type RowId<'a> = (&'a str, &'a str);

/// How often each replica has written a value, and whether that was ever a change.
type Writers<'a> = BTreeMap<&'a str, (usize, bool)>;

/// The changes of some columns by one form of request.
#[derive(Default)]
struct Step {
    count: usize,
    /// How often another request changed that row next, and the longest time until it did.
    followed: usize,
    longest_ns: i64,
}

pub(super) struct Profile<'a> {
    pub ledger: &'a Ledger,
    /// The effects that count: not those that the store has lost, or that the user calls harmless.
    pub effects: Vec<&'a Effect>,
    pub rows: BTreeMap<RowId<'a>, Vec<&'a Effect>>,
    /// Who has written each object, column and value.
    writers: BTreeMap<(&'a str, &'a str, &'a str), Writers<'a>>,
    /// The objects from which the application removes items, such as a list of waiting jobs.
    pub queues: BTreeSet<&'a str>,
}

impl<'a> Profile<'a> {
    pub fn new(ledger: &'a Ledger, harmless: &[String]) -> Profile<'a> {
        let counts = |effect: &&Effect| !effect.is_lost && !harmless.contains(&effect.object);
        let mut profile = Profile {
            ledger,
            effects: ledger.effects.iter().filter(counts).collect(),
            rows: BTreeMap::new(),
            writers: BTreeMap::new(),
            queues: BTreeSet::new(),
        };
        for &effect in &profile.effects {
            let object = effect.object.as_str();
            if let Some(row) = &effect.row {
                profile.rows.entry((object, row)).or_default().push(effect);
            }
            if effect.new.is_none() {
                profile.queues.insert(object);
            }
            for (column, value) in effect.new.iter().flatten() {
                let writers = profile.writers.entry((object, column, value)).or_default();
                let (count, has_changed) = writers.entry(&effect.by).or_default();
                *count += 1;
                *has_changed |= effect.old_value(column) != Some(value);
            }
        }
        profile
    }

    /// Whether the effect writes its sender's name there, such as a host name or the token of its term.
    pub fn is_signature(&self, effect: &'a Effect, column: &'a str) -> bool {
        let Some(value) = effect.new_value(column) else {
            return false;
        };
        let Some(writers) = self.writers.get(&(&effect.object, column, value)) else {
            return false;
        };
        writers.iter().all(|(&node, &(count, has_changed))| {
            if node == effect.by {
                count >= SIGNATURE_COUNT_MIN || value == node
            } else {
                !has_changed
            }
        })
    }

    pub fn is_time(&self, effect: &Effect, column: &str) -> bool {
        let value = effect.new_value(column).or(effect.old_value(column));
        value.is_some_and(|value| self.ledger.time_of(value).is_some())
    }

    /// Whether it does more than take, renew or release a lease.
    pub fn is_substantial(&self, effect: &'a Effect) -> bool {
        let is_content =
            |column| !self.is_time(effect, column) && !self.is_signature(effect, column);
        let is_update = effect.old.is_some() && effect.new.is_some();
        !effect.expires && (!is_update || effect.changed_columns().into_iter().any(is_content))
    }

    /// Whether all of these update one row, which names their writer and expires in the future.
    pub fn is_one_lease(&self, effects: &[&'a Effect]) -> bool {
        let is_lease = |effect: &&'a Effect| {
            let mut fields = effect.new.iter().flatten();
            let is_future = |value| self.ledger.time_of(value) > Some(effect.made_ns + RHYTHM_NS);
            effect.row.is_some()
                && effect.row == effects[0].row
                && fields.clone().any(|(_, value)| is_future(value))
                && fields.any(|(column, _)| self.is_signature(effect, column))
        };
        !effects.is_empty() && effects.iter().all(is_lease)
    }

    /// The label of the effects that best show that the application works. What it sends out or adds for good
    /// comes before its queue, which may still fill when nothing is done.
    pub fn main_work(&self) -> Option<String> {
        let mut by_label: BTreeMap<String, Vec<&Effect>> = BTreeMap::new();
        for &effect in &self.effects {
            by_label.entry(effect.label()).or_default().push(effect);
        }
        // An object in which several rows are added and then updated holds jobs.
        let mut jobs: BTreeMap<&str, usize> = BTreeMap::new();
        for (&(object, _), effects) in &self.rows {
            *jobs.entry(object).or_default() +=
                usize::from(effects[0].is_addition() && effects.len() > 1);
        }
        let is_queue = |object: &str| self.queues.contains(object) || jobs.get(object) > Some(&1);
        let rank = |effects: &[&Effect]| {
            let first = effects[0];
            let stage = match (is_queue(&first.object), first.is_addition()) {
                _ if first.verb == "POST" => 4,
                (false, true) => 3,
                (false, false) => 2,
                (true, false) => 1,
                (true, true) => 0,
            };
            (stage, request_times(effects).len())
        };
        by_label.retain(|_, effects| {
            effects.retain(|effect| self.is_substantial(effect));
            has_rhythm(&request_times(effects))
        });
        let best = by_label
            .into_iter()
            .max_by_key(|(_, effects)| rank(effects));
        best.map(|(label, _)| label)
    }

    /// The effects of each form of request, whether that is their statement or their COMMIT.
    fn by_form(&self) -> BTreeMap<u32, Vec<&'a Effect>> {
        let mut forms: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for &effect in &self.effects {
            for form in BTreeSet::from([effect.statement.form, effect.commit.form]) {
                forms.entry(form).or_default().push(effect);
            }
        }
        forms.remove(&0);
        forms
    }

    fn kind_of(&self, form: u32, effects: &[&'a Effect]) -> WriteKind {
        let is_commit = effects.iter().all(|effect| effect.statement.form != form);
        let mut labels = Vec::new();
        for label in effects.iter().map(|effect| effect.label()) {
            if !labels.contains(&label) && labels.len() < LABELS_MAX {
                labels.push(label);
            }
        }
        let prefix = if is_commit { "COMMIT of " } else { "" };
        let substantial =
            Vec::from_iter(effects.iter().copied().filter(|it| self.is_substantial(it)));
        WriteKind {
            name: format!("{prefix}{}", labels.join(" and ")),
            form,
            // A call on a file has no answer that could be held.
            commits: (effects.iter())
                .any(|it| it.commit.form == form && it.commit.port != FILE_PORT),
            is_work: 2 * request_times(&substantial).len() > request_times(effects).len(),
            at_takeover: false,
        }
    }

    /// The kinds of request that keep changing something. Those that stopped in the first half of the run
    /// belonged to the start, or to a driver that had not prepared its statements yet.
    pub fn regular_writes(&self) -> Vec<WriteKind> {
        let (Some(first), Some(last)) = (self.effects.first(), self.effects.last()) else {
            return Vec::new();
        };
        let middle_ns = first.made_ns.midpoint(last.made_ns);
        let mut forms = self.by_form();
        forms.retain(|_, effects| {
            let times = request_times(effects);
            times.len() > 1 && times.last() >= Some(&middle_ns)
        });
        Vec::from_iter(
            forms
                .iter()
                .map(|(&form, effects)| self.kind_of(form, effects)),
        )
    }

    /// The kinds of request that a successor sent only as it began, between these times.
    pub fn takeover_writes(&self, during_ns: std::ops::Range<i64>) -> Vec<WriteKind> {
        let mut kinds = Vec::new();
        for (form, mut effects) in self.by_form() {
            effects.retain(|effect| effect.made_ns >= during_ns.start);
            let times = request_times(&effects);
            if matches!(times[..], [only] if during_ns.contains(&only)) {
                kinds.push(WriteKind {
                    at_takeover: true,
                    ..self.kind_of(form, &effects)
                });
            }
        }
        kinds
    }

    /// Whether something that this replica began before `until_ns` still waits for another to take it over:
    /// a row that it changed last, in a way that another change usually follows, as with a claim or a lease.
    pub fn has_open_rows(&self, node: &str, until_ns: i64) -> bool {
        // One script may both claim and finish a job, so its form does not tell the steps apart.
        let step_of = |effect: &'a Effect| {
            (
                &*effect.object,
                &*effect.verb,
                effect.statement.form,
                effect.changed_columns(),
            )
        };
        let mut steps: BTreeMap<_, Step> = BTreeMap::new();
        for effects in self.rows.values() {
            let earlier = &effects[..effects.partition_point(|it| it.made_ns <= until_ns)];
            // A script may change a row several times.
            let requests = earlier.chunk_by(|one, next| one.commit == next.commit);
            let last_effects = Vec::from_iter(requests.filter_map(|of_request| of_request.last()));
            for (index, effect) in last_effects.iter().enumerate() {
                let step = steps.entry(step_of(effect)).or_default();
                step.count += 1;
                if let Some(next) = last_effects.get(index + 1) {
                    step.followed += 1;
                    step.longest_ns = step.longest_ns.max(next.made_ns - effect.made_ns);
                }
            }
        }
        self.rows.iter().any(|(&(object, _), effects)| {
            let last = effects[effects.len() - 1];
            let is_open = |step: &Step| {
                2 * step.followed >= step.count
                    && until_ns - last.made_ns < 3 * step.longest_ns + RHYTHM_NS
            };
            last.by == node
                && last.new.is_some()
                && steps.get(&step_of(last)).is_some_and(is_open)
                && !self.is_heartbeat(object)
                && !self.is_succeeded(effects, until_ns)
        })
    }

    /// Whether this row was rewritten again and again by one replica, and another has begun to do the same with a
    /// new row after `until_ns`, as with a file for each term.
    fn is_succeeded(&self, of_row: &[&Effect], until_ns: i64) -> bool {
        let last = of_row[of_row.len() - 1];
        let is_rewritten = |effects: &[&Effect]| {
            let is_alike =
                |it: &&Effect| it.by == effects[0].by && it.statement.form == last.statement.form;
            effects.len() >= REWRITES_MIN && effects.iter().all(is_alike)
        };
        let mut rows = self.rows.values();
        is_rewritten(of_row)
            && rows.any(|other| {
                other[0].by != last.by && other[0].made_ns > until_ns && is_rewritten(other)
            })
    }

    /// Whether each replica only renews a row of its own there.
    fn is_heartbeat(&self, object: &'a str) -> bool {
        let rows = self
            .rows
            .range((object, "")..)
            .take_while(|(id, _)| id.0 == object);
        let mut owners = BTreeSet::new();
        for (_, effects) in rows {
            // The states of jobs would look like a replica's name while only that replica has had any.
            let is_renewal = |it: &&'a Effect| {
                let mut columns = it.changed_columns().into_iter();
                it.by == effects[0].by
                    && it.new.is_some()
                    && (it.expires || columns.all(|column| self.is_time(it, column)))
            };
            if !effects[1..].iter().all(is_renewal) {
                return false;
            }
            owners.insert(&effects[0].by);
        }
        owners.len() > 1
    }
}

/// When each of the requests behind these effects was sent, in order.
pub(super) fn request_times(effects: &[&Effect]) -> Vec<i64> {
    let times = BTreeSet::from_iter(effects.iter().map(|effect| effect.commit.sent_ns));
    Vec::from_iter(times)
}

fn has_rhythm(times: &[i64]) -> bool {
    match times {
        [first, .., last] if times.len() >= RHYTHM_REQUESTS => last - first >= RHYTHM_NS,
        [first, last] => last - first >= SLOW_INTERVAL_NS,
        _ => false,
    }
}
