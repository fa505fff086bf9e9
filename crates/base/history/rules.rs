//! The verdict rules that were added after schism 0.1, each with the version that introduced it.
//!
//! A run records the latest version in its header, and is always judged by the rules of that
//! version. A change that would alter a stored verdict gets an entry here.

/// The version that new runs record.
pub(crate) const LATEST: u64 = 9;

/// A verdict rule; see [`Header::follows`](crate::Header::follows).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    pub(crate) since: u64,
}

macro_rules! rules {
    ($($since:literal $name:ident $about:literal)*) => {
        impl Rule {
            $(#[doc = $about] pub const $name: Rule = Rule { since: $since };)*
        }
    };
}

rules! {
    2 SUSPENDED_BOUNDS       "`availability` reports the time in which its bound was suspended."
    2 CONSENSUS_GROUPS       "Quorums and gaps are determined for each consensus group."
    2 BANK_LEDGER            "Final balances must follow from the transfers."
    2 DEPOSED_UNLOCKS        "The failed release of a deposed holder is not a failed attempt."
    2 NARROW_EXCUSES         "Few faults excuse a crash signal, and excused exits are blind spots."
    2 COMPLETE_LOG_REPLICAS  "Every replica of a message log must have each acknowledged message."
    2 PERSISTENT_RIVALS      "Two leaders that persist without a fault are a violation."
    2 MAJORITY_TERMS         "A majority must not return to an old term."
    2 SILENT_WATCHES         "An open watch must deliver every revision."
    2 RECORDED_EVENT_SOURCES "The header says whether the operations were observed."
    2 WRITE_WINDOW           "A pause must depose an observed holder between renewal and write."
    2 CUSTOM_FINGERPRINTS    "A custom checker's fingerprint covers its whole message."
    3 LOG_CYCLES             "Write-read cycles violate a read-committed message log."
    3 DOUBTS_DESPITE_HOST    "A host problem does not turn an undecided bound into a pass."
    3 HOLDER_AFTER_FAULTS    "A lock must have a holder after the time limit."
    3 INCIDENTAL_READS       "The reads of a departing member are not the workload's progress."
    3 SHARED_REVISIONS       "Concurrent writes must not share a revision."
    3 EXTRA_WATCHES          "A watch that has extra watches beside it may lag."
    4 EXPERIMENTS            "A run confirms or clears its suspicions after healing."
    4 FAR_OUTAGES            "Neither a suspended bound nor a busy host hides a gap far beyond it."
    4 STARTING_SERVERS       "A restarted server counts toward a majority once it answers."
    4 FORMER_OWNERS          "A lock must not accept its former owner after another's hold."
    4 TYPED_FINGERPRINTS     "A fingerprint comes from the kind of violation, not from its summary."
    4 REPEATED_WRITES        "A write that was applied twice is not a lost write."
    4 SEPARATE_WORKLOADS     "Each workload has its own gaps, progress, replicas and obligations."
    4 DECLARED_REFUSALS      "`busy` and `locked` are normal refusals only for locks, unless declared."
    4 MINOR_FAULTS           "A brief fault that spares the leader explains only its own duration."
    4 IDLE_CLIENTS           "Time in which no write was due is no part of an outage."
    4 BLOCKED_CLIENTS        "A writer whose read times out at the leader is not idle."
    4 FAILED_SHUTDOWNS       "An error status with which a stopped service exits is a blind spot."
    4 OBSERVED_STATE         "A model passes only if some result depends on its state."
    4 IDS_PER_KEY            "Each key of a run's workload has its own ids."
    4 NARROW_KNOWN           "A known violation hides no other, and waives only what it explains."
    5 ROTATING_CLIENTS       "One completed write does not show that a client avoids a hanging server."
    5 GUARDED_LOCKS          "Only a lock that guards writes must be taken over from its holder."
    5 DEGRADED_CLIENTS       "A write that fails while a fault degrades its client is no demand."
    6 SUPERSEDED_EXCUSES     "A healed fault excuses no exit once the next one on that service has begun."
    6 LOSS_EXTENT            "A lost write names every server that lacks it."
    7 ACCOUNTED_TIME         "Liveness follows from one timeline of quorums, and one account of each gap."
    7 RESTARTED_HOLDERS      "A killed holder that wins its lock again, against a rival, is a new holder."
    7 FAILED_ADDS            "A final read of a run must lack the elements whose `add` failed."
    8 TIMELY_GRANTS          "A grant that precedes its successor's does not excuse a late signal of loss."
    8 WORKING_CONVERSATIONS  "A conversation passes only if the calls that no fault touched work."
    8 MISSED_WINDOWS         "A fault that missed the window at which it was aimed is no pass."
    8 MEMORY_ERRORS          "A disk fault excuses no segmentation fault or nil dereference."
    8 QUOTED_EXITS           "A crash verdict quotes its reason from the log."
    8 REQUEST_IDENTITIES     "Requests on the wire are compared by the switch, not by their recorded text."
    8 FAILOVERS              "A fault that removes a leader, and leaves a quorum, must lead to a failover."
    8 TIMELINE_LEADERS       "The time without a leader follows from the timeline of quorums."
    8 CHECKED_BOUNDS         "A bound that the user set, and that could not be checked, is no pass."
    8 UNUSED_SERVERS         "A server that runs no service is no voter, and a fault on it tests nothing."
    8 RIVALS_WITHOUT_TERMS   "Two leaders without terms are no pass if nothing else can show their harm."
    8 REUSED_REVISION_FIRST  "A reused revision is reported before any violation that a watcher saw."
    9 FINISHED_EFFECTS       "A fault excuses nothing once its effect is over, even before it is healed."
    9 OBSERVED_SERVICE       "An impact says that writes continued only if they were seen throughout."
    9 NAMED_REPAIRS          "An outage that ends while another fault remains names the repair that ended it."
    9 UNUSED_RECOVERIES      "A fault that outlasts the bound without any election is no pass."
    9 SLOW_STOPS             "A stop that the time limit cuts short says so, also if the shutdown took its time."
    9 SUCCESSIVE_REMOVALS    "Stopping a leader that is already cut off must lead to a failover too."
    9 APPLIED_TERMS          "An impact counts a leader's re-election also if servers report only the applied term."
    9 BRIEF_PAUSES           "A brief pause at the end of a long fault did not wait for its repair."
    9 EMPTIED_SETS           "Servers that agree on later writes have also lost a set's first ones."
    9 SURVIVING_WRITES       "A write that is later lost was no service, and an impact shows the worst clients."
    9 KEPT_LEADERS           "An application passes if it keeps its leader through faults that owe no takeover."
    9 MATERIAL_DELAYS        "A host is busy only if it delayed the nodes by a noticeable share of a figure."
    9 FORWARDED_WRITES       "A former leader that may forward writes to its successor is no second leader."
    9 MISSED_PROGRAMS        "A clock fault that missed short-lived programs was not tried, even if it caught some."
    9 REFUSED_CREDENTIALS    "Clients that never had the permission to write show no outage."
    9 UNSERVED_FUNCTIONS     "A function that was never served, and still fails after the faults, is no pass."
}
