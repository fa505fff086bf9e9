//! Ambiguities of imported lock histories: which lock an operation works on, who owns it, and
//! whether it expires. A verdict that depends on one is unknown, with the option that settles it.

use std::mem::discriminant;

use history::{History, Mapping, Meaning, Op, Outcome};
use rustc_hash::FxHashSet;

use crate::mutual_exclusion::MUTUAL_EXCLUSION;
use crate::shared::autodetect;
use crate::{Budget, Checked, Checker, Functions, Reason, Verdict};

/// Fields that may name a lock.
const KEYS: &[&str] = &[
    ".key",
    ".lock",
    ".name",
    ".resource",
    ".value.key",
    ".value.lock",
    ".value.name",
    ".value.resource",
    ".value.id",
    ".value.0",
    ".value",
];

/// Fields that may be a time to live.
const TTLS: &[&str] = &[".ttl", ".ttl-ms", ".ttl_ms", ".value.ttl", ".value.ttl-ms"];

/// A time to live without a unit is implausibly short as milliseconds below this number.
const TTL_MS_MIN: f64 = 100.0;

/// A lock with fencing tokens is usually a lease. It is assumed to last at least this long.
const UNSTATED_TTL_MS: u64 = 1000;

/// Checks a history, and compares the result with that of its other readings.
pub(crate) fn check(
    checker: &dyn Checker,
    history: &History,
    budget: &Budget,
    check: &dyn Fn(&History) -> Checked,
) -> Checked {
    let found = check(history);
    let is_model = checker.name() == "linearizable";
    let applies = history.is_imported()
        && (is_model || checker.functions_of(&history.header) == Functions::Locks)
        && history.meanings().contains(&Meaning::Acquire);
    let is_comparable = matches!(
        found.verdict,
        Verdict::Valid | Verdict::Invalid | Verdict::Unknown(Reason::Coverage(_))
    );
    if !applies || !is_comparable {
        return found;
    }
    if let Err(limit) = budget.hold(4 * history.heap_bytes() as u64) {
        return found.open(format!(
            "{limit} while comparing interpretations of the lock operations"
        ));
    }
    let settle = |history: &History, found: Checked| {
        let doubt = match found.verdict {
            Verdict::Invalid if is_model => other_owners(history, check)
                .or_else(|| call_ids(history, check))
                .or_else(|| refused_release(history, check))
                .or_else(|| is_guessed(history, "mutex").then(|| expiry(history, budget))?),
            Verdict::Invalid
                if checker.name() == MUTUAL_EXCLUSION.name() && with_ttl(history).is_some() =>
            {
                expiry(history, budget)
            }
            Verdict::Valid if is_model && is_guessed(history, "lease") => {
                with_ttl(history).and_then(|(leased, why)| overlaps(&leased, budget).then_some(why))
            }
            _ => None,
        };
        match doubt {
            Some(why) => found.open(why),
            None => found,
        }
    };
    let mut found = settle(history, found);
    for path in key_paths(history, &|op| op.invoke.meaning()) {
        let Some(keyed) = mapped(history, &format!("{path}=key")) else {
            continue;
        };
        let by_key = settle(&keyed, check(&keyed));
        if discriminant(&by_key.verdict) != discriminant(&found.verdict) {
            return found.open(format!(
                "the verdict depends on whether `{path}` names the lock: use --map {path}=key if it \
                 does, or --map {path}=ignore"
            ));
        }
        // Operations on one key are a counterexample under both readings.
        found.counterexample = by_key.counterexample;
    }
    found
}

fn mapped(history: &History, rules: &str) -> Option<History> {
    let mut other = history.clone();
    rules.parse::<Mapping>().ok()?.apply(&mut other).ok()?;
    Some(other)
}

fn model(history: &History) -> &'static str {
    linearizable::models::of_header(&history.header).name
}

/// Whether this is the model, and the user did not choose it.
fn is_guessed(history: &History, name: &str) -> bool {
    model(history) == name && !history.header.params.contains_key("model")
}

fn holds_as(model: &str, history: &History, check: &dyn Fn(&History) -> Checked) -> bool {
    let mut other = history.clone();
    other.header.params.insert("model".to_owned(), model.into());
    check(&other).verdict == Verdict::Valid
}

fn overlaps(history: &History, budget: &Budget) -> bool {
    verdict::find(&MUTUAL_EXCLUSION, history, budget).verdict == Verdict::Invalid
}

fn field(op: Op<'_>, path: &str) -> Option<serde_json::Value> {
    op.invoke.field(path).or_else(|| op.completion?.field(path))
}

/// The fields that may distinguish several locks in a history without keys.
pub(crate) fn key_paths(
    history: &History,
    meaning: &dyn Fn(Op<'_>) -> Meaning,
) -> Vec<&'static str> {
    let names_locks = |path: &str| {
        let (mut acquired, mut reused) = (FxHashSet::default(), FxHashSet::default());
        for op in history.ops().filter(|op| op.outcome() != Outcome::Fail) {
            let names = match meaning(op) {
                Meaning::Acquire => &mut acquired,
                Meaning::Renew | Meaning::Release => &mut reused,
                _ => continue,
            };
            // A bare result is a token or a handle, not a name.
            let name = if path == ".value" {
                op.invoke.field(path)
            } else {
                field(op, path)
            };
            let name = name.filter(|name| name.is_string() || name.is_number());
            match name.filter(|name| field(op, ".value.uid").as_ref() != Some(name)) {
                Some(name) => names.insert(name.to_string()),
                None => return false,
            };
        }
        // The id of a call never comes back in a release.
        acquired.len() > 1 && (reused.is_empty() || !reused.is_disjoint(&acquired))
    };
    // The argument of a semaphore is a number of permits or the id of a call.
    let is_taken =
        |path| history.is_mapped(path) || path == ".value" && model(history) == "semaphore";
    let paths = KEYS.iter().copied();
    paths
        .filter(|path| history.key_count() == 0 && !is_taken(*path) && names_locks(path))
        .collect()
}

/// Whether the violation vanishes if clients own the lock instead of processes, or may reenter it.
fn other_owners(history: &History, check: &dyn Fn(&History) -> Checked) -> Option<String> {
    for path in [".value.client", ".value.owner"] {
        if !history.is_mapped(path)
            && mapped(history, &format!("{path}=owner"))
                .is_some_and(|other| check(&other).verdict == Verdict::Valid)
        {
            return Some(format!(
                "the verdict depends on whether `{path}` owns the lock: use --map {path}=owner if it \
                 does, or --map {path}=ignore"
            ));
        }
    }
    (is_guessed(history, "fenced-mutex")
        && !holds_as("owner-aware-mutex", history, check)
        && holds_as("reentrant-mutex", history, check))
    .then(|| {
        "a holder acquired the lock again: use --model reentrant-mutex if that is allowed, or \
         --model fenced-mutex"
            .to_owned()
    })
}

/// Whether the violation vanishes if the distinct numeric arguments of a semaphore are call ids.
fn call_ids(history: &History, check: &dyn Fn(&History) -> Checked) -> Option<String> {
    let mut seen = FxHashSet::default();
    let is_new = |op: Op<'_>| op.input().as_u64().is_some_and(|id| seen.insert(id));
    let may_be_ids = model(history) == "semaphore" && history.ops_of(&["acquire"]).all(is_new);
    (may_be_ids && check(&mapped(history, ".value=ignore")?).verdict == Verdict::Valid).then(|| {
        "the verdict depends on whether `.value` counts permits: use --map .value=permits if it \
         does, or --map .value=ignore"
            .to_owned()
    })
}

/// Whether the violation vanishes if a release that returned `false` found its lease expired.
fn refused_release(history: &History, check: &dyn Fn(&History) -> Checked) -> Option<String> {
    let mut results = history
        .ops_of(&["release"])
        .filter_map(|op| op.completion?.field(".value"));
    let is_refused = results.any(|result| result.as_bool() == Some(false) || result == "false");
    (is_refused && is_guessed(history, "mutex") && holds_as("lease", history, check)).then(|| {
        "holds overlap unless locks expire: use --model lease if they do, or --model mutex"
            .to_owned()
    })
}

/// The history with an unmapped field taken as the time to live, and how to say so.
fn with_ttl(history: &History) -> Option<(History, String)> {
    TTLS.iter().filter(|path| !history.is_mapped(path)).find_map(|path| {
        let ttl = history.ops().find_map(|op| field(op, path)?.as_f64())?;
        let role = if path.ends_with("ms") || ttl >= TTL_MS_MIN { "ttl_ms" } else { "ttl_s" };
        let why = format!(
            "the verdict depends on when leases expire: use --map {path}=ttl_s, {path}=ttl_ms or \
             {path}=ignore"
        );
        Some((mapped(history, &format!("{path}={role}"))?, why))
    })
}

/// Whether overlapping holds are explained by leases that expired.
fn expiry(history: &History, budget: &Budget) -> Option<String> {
    if autodetect::has_leases(history) || !overlaps(history, budget) {
        return None;
    }
    let (leased, why) = with_ttl(history).or_else(|| {
        let mut leased = autodetect::has_tokens(history).then(|| history.clone())?;
        leased
            .header
            .params
            .insert("ttl_ms".to_owned(), UNSTATED_TTL_MS.into());
        let why =
            "holds overlap unless leases expire: use --param ttl_ms=N if they do, or --model mutex";
        Some((leased, why.to_owned()))
    })?;
    (!overlaps(&leased, budget)).then_some(why)
}
