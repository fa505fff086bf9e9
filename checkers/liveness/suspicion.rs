//! A suspicion, and the one rule that turns it into a violation: its subject could run for the whole
//! bound, and made no progress.

use history::{Event, EventRef, History, Kind, Process};
use serde::{Deserialize, Serialize};
use serde_json::json;

use analysis::host::runnable::RunnableTime;
use verdict::words::{self, Story};
use verdict::{CheckResult, Reason, Subject, Violation, ViolationKind};

/// The function of the observer event that records the [`Bounds`].
const BOUNDS: &str = "recovery-bounds";
/// The field of that event which names the system parameter that raises every bound.
const SETTING: &str = "setting";
/// How late a host problem may be recorded. A run outlasts each bound by this much.
pub const MARGIN_NS: u64 = 1_500_000_000;

/// How long a subject may make no progress after healing, in nanoseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// For data that is lost rather than late, and for symptoms that can prove nothing.
    pub settle_ns: u64,
    /// For a subject that may be waiting for a timeout or a retry: a replica, lock or consumer.
    pub stuck_ns: u64,
    /// For a server to become ready.
    pub start_ns: u64,
    /// For a write that one server has to reach another that has later ones; by default `settle_ns`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread_ns: Option<u64>,
    /// For a write that every server lacks, although all have later ones; by default `settle_ns`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped_ns: Option<u64>,
    /// For a server that keeps logging that it cannot rejoin; by default `start_ns`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logged_ns: Option<u64>,
}

impl Bounds {
    /// Converts the bounds to an observer event, which marks the start of the experiments.
    pub fn to_event(self) -> Event {
        let mut value = json!(self);
        value[SETTING] = "recovery-time".into();
        Event::new(0, Process::observer(), Kind::Info, BOUNDS, value)
    }
}

/// What a subject fails to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Symptom {
    /// A server is not ready.
    NotReady,
    /// A service keeps exiting.
    CrashLoop,
    /// A consensus group has no leader.
    NoLeader,
    /// An observed application reports no work.
    NoWork,
    /// The harness could not start or read the subject.
    Unobserved,
    /// Every request fails.
    Failing,
    /// Some requests fail, or none is sent.
    Degraded,
    /// All writes hang while no fault is active.
    Hanging,
    /// A lock that no client holds is refused.
    OrphanedLock,
    /// Candidates wait for a lock that no client holds.
    LostWakeUp,
    /// Consumers get nothing while acknowledged messages wait.
    StalledConsumers,
    /// A replica is behind.
    Behind,
    /// Acknowledged data is missing, or differs between servers.
    MissingData,
}

/// A subject that does not do what it should, and how far the experiment on it has come.
#[derive(Debug, Clone)]
pub struct Suspicion {
    /// What it fails to do.
    pub symptom: Symptom,
    /// What is under suspicion.
    pub subject: Subject,
    /// What was observed, and for how long.
    pub gist: String,
    /// The gist with its circumstances, such as the errors and the account of the time.
    pub description: String,
    /// Whether requests fail, as opposed to being too rare or failing their preconditions.
    pub is_refused: bool,
    /// The counterexample, if the suspicion is confirmed.
    pub violation: Option<Violation>,
    /// Whether further requests may still clear or confirm it.
    pub is_open: bool,
}

impl Suspicion {
    pub fn new(symptom: Symptom, subject: Subject, description: String) -> Suspicion {
        Suspicion {
            symptom,
            subject,
            gist: description.clone(),
            description,
            is_refused: symptom == Symptom::Failing,
            violation: None,
            is_open: true,
        }
    }

    /// Adds the number of failed requests, and the error of the last one.
    pub fn with_failures(mut self, count: usize, last_error: Option<&str>) -> Suspicion {
        let last = last_error.unwrap_or("no answer");
        self.description += &format!(" (failures: {count}, the last: {last})");
        self
    }

    /// Marks a suspicion that no time can confirm. It stays open for `bound_ns`, since it may clear.
    pub fn unprovable(mut self, elapsed_ns: u64, bound_ns: u64) -> Suspicion {
        self.is_open = elapsed_ns < bound_ns;
        self
    }

    /// Confirms the suspicion if the subject could run for `bound_ns` without making progress.
    pub fn decide(mut self, runnable_ns: u64, bound_ns: u64, story: Story) -> Suspicion {
        self.is_open = runnable_ns < bound_ns.saturating_add(MARGIN_NS);
        let bound = words::span(bound_ns);
        if runnable_ns >= bound_ns {
            let (title, description) = (self.kind(), &self.description);
            self.violation =
                Some(story.finish(format!("{title}: {description}; {bound} is allowed")));
        } else {
            let counted = words::span(runnable_ns);
            self.description += &format!(", of which {counted} count toward the bound of {bound}");
        }
        self
    }

    /// The violation, if the suspicion is confirmed.
    pub fn confirmed(&self) -> Option<Violation> {
        let mut violation = self.violation.clone()?;
        (violation.kind, violation.subject) = (Some(self.kind()), self.subject.clone());
        Some(violation)
    }

    /// The fingerprint that `property` gives the violation, if the suspicion is confirmed.
    pub fn fingerprint(&self, property: &str) -> Option<String> {
        self.violation
            .as_ref()
            .map(|_| self.kind().fingerprint(property))
    }

    pub(crate) fn kind(&self) -> ViolationKind {
        let (id, title) = match (self.symptom, &self.subject) {
            (Symptom::NotReady | Symptom::Unobserved, _) => {
                ("a-server-never-became-ready", "A server never became ready")
            }
            (Symptom::CrashLoop, _) => ("crash-loop", "Crash loop"),
            (Symptom::NoLeader, _) => ("no-leader-was-elected", "No leader was elected"),
            (Symptom::NoWork, _) => (
                "the-application-stopped-working",
                "The application stopped working",
            ),
            (Symptom::Hanging, _) => ("the-workload-hung", "The workload hung"),
            (Symptom::OrphanedLock, _) => ("orphaned-lock", "Orphaned lock"),
            (Symptom::LostWakeUp, _) => ("lost-wake-up", "Lost wake-up"),
            (Symptom::StalledConsumers, _) => ("consumers-stalled", "Consumers stalled"),
            (Symptom::Behind, _) => ("stuck-replica", "Stuck replica"),
            (Symptom::MissingData, _) => ("replicas-differ", "Replicas differ"),
            (Symptom::Failing | Symptom::Degraded, subject) => match subject {
                Subject::Node(_) => ("a-server-never-recovered", "A server never recovered"),
                Subject::Group(_) => ("a-group-never-recovered", "A group never recovered"),
                Subject::Client(_) => ("a-client-never-recovered", "A client never recovered"),
                Subject::Key(_) => ("a-key-never-recovered", "A key never recovered"),
                _ => ("a-function-never-recovered", "A function never recovered"),
            },
        };
        ViolationKind::new(id, title)
    }

    /// The result of a checker that cannot pass because this suspicion was not decided.
    pub fn undecided(&self) -> CheckResult {
        CheckResult::unknown(Reason::Coverage(format!(
            "{}: {}",
            self.description,
            self.remedy()
        )))
    }

    /// What to do about a suspicion that the run neither cleared nor reported as a violation.
    pub fn remedy(&self) -> &'static str {
        match (&self.violation, self.is_open) {
            (Some(_), _) => "leave out `asserts` to report this as a violation",
            (None, true) => "use a less loaded host, or raise `settle` if it was still recovering",
            (None, false) => "see the logs, or raise `settle`",
        }
    }
}

/// The bounds and the clock of a run's experiments.
pub struct Experiment<'h> {
    pub bounds: Bounds,
    /// The event with which the experiments began.
    pub begin: EventRef<'h>,
    pub runnable: RunnableTime,
}

impl<'h> Experiment<'h> {
    /// Decides a suspicion. A violation names the setting that would allow the wait.
    pub fn decide(
        &self,
        suspicion: Suspicion,
        runnable_ns: u64,
        bound_ns: u64,
        story: Story,
    ) -> Suspicion {
        let mut decided = suspicion.decide(runnable_ns, bound_ns, story);
        let setting = self.begin.value().get(SETTING).and_then(|it| it.as_str());
        if let (Some(violation), Some(setting)) = (&mut decided.violation, setting) {
            violation.summary += &format!(", unless the system declares a longer `{setting}`");
        }
        decided
    }

    /// `None` for a history without experiments, such as an imported one.
    pub fn of(history: &'h History) -> Option<Experiment<'h>> {
        let mut events = history.harness_events();
        let begin = events.find(|event| event.is_observer() && event.f() == BOUNDS)?;
        Some(Experiment {
            bounds: serde_json::from_value(begin.value().to_json()).ok()?,
            begin,
            runnable: RunnableTime::of(history),
        })
    }
}

/// The confirmed stalls that the named checker reports: the widest of each symptom. `lease-stuck`
/// reports an orphaned lock if the run asserts it, and `availability` everything else.
pub fn reported_by(checker: &str, history: &History, stalls: &[Suspicion]) -> Vec<Violation> {
    const LOCKS: &str = "lease-stuck";
    let asserts_locks = asserts(history, LOCKS);
    let mut seen = Vec::new();
    let own = stalls.iter().filter(|stall| {
        let is_new = stall.violation.is_some() && !seen.contains(&stall.symptom);
        seen.extend(is_new.then_some(stall.symptom));
        is_new && (asserts_locks && stall.symptom == Symptom::OrphanedLock) == (checker == LOCKS)
    });
    own.filter_map(Suspicion::confirmed).collect()
}

/// Builds a counterexample from events with their notes, and the latest faults.
pub fn story_of<'h>(rows: impl IntoIterator<Item = (EventRef<'h>, &'static str)>) -> Story {
    let (mut story, mut last) = (Story::default(), None);
    for (event, note) in rows {
        story.add(event, note);
        last = Some(event);
    }
    if let Some(last) = last {
        let earlier = (0..last.index()).rev().map(|at| last.history().event(at));
        for fault in earlier.filter(|event| event.is_nemesis()).take(4) {
            story.add(fault, words::fault(fault));
        }
    }
    story
}

/// Whether the run asserts the property with this name.
pub(crate) fn asserts(history: &History, property: &str) -> bool {
    let mut asserted = history.header.asserts.iter().flatten();
    asserted.any(|name| name == property)
}
