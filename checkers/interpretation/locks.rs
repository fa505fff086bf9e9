//! Detects ambiguities in imported lock histories: an operation's lock, its owner, and its expiry.
//! A verdict that depends on one becomes `unknown` and names the option that resolves it.

use std::mem::discriminant;

use history::{History, Lease, Mapping, Meaning, Op, Outcome};
use rustc_hash::FxHashSet;

use crate::interpretation::autodetect;
use crate::mutual_exclusion::MUTUAL_EXCLUSION;
use crate::{Budget, CheckResult, Checker, Functions, Reason, Verdict};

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

/// A TTL without a unit is read as seconds below this value, and otherwise as milliseconds.
const TTL_MS_MIN: f64 = 100.0;

/// The TTL assumed for a lock that has fencing tokens but declares no expiry.
const UNSTATED_TTL_MS: u64 = 1000;

/// Checks a history, and compares the result with those of its other interpretations.
pub(crate) fn check_all_interpretations(
    checker: &dyn Checker,
    history: &History,
    budget: &Budget,
    check: &dyn Fn(&History) -> CheckResult,
) -> CheckResult {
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
    let settle = |history: &History, found: CheckResult| {
        let ambiguity = match found.verdict {
            Verdict::Invalid if is_model => describe_ownership_ambiguity(history, check)
                .or_else(|| describe_call_id_ambiguity(history, check))
                .or_else(|| describe_refused_release_ambiguity(history, check))
                .or_else(|| {
                    is_inferred_model(history, "mutex")
                        .then(|| describe_expiry_ambiguity(history, budget))?
                }),
            Verdict::Invalid
                if checker.name() == MUTUAL_EXCLUSION.name()
                    && with_guessed_ttl(history).is_some() =>
            {
                describe_expiry_ambiguity(history, budget)
            }
            Verdict::Valid if is_model && is_inferred_model(history, "lease") => {
                with_guessed_ttl(history)
                    .and_then(|(leased, why)| has_overlapping_holds(&leased, budget).then_some(why))
            }
            _ => None,
        };
        match ambiguity {
            Some(why) => found.open(why),
            None => found,
        }
    };
    let mut found = settle(history, found);
    for path in candidate_lock_name_paths(history, &|op| op.invoke.meaning()) {
        let Some(keyed) = with_mapping(history, &format!("{path}=key")) else {
            continue;
        };
        let by_key = settle(&keyed, check(&keyed));
        if discriminant(&by_key.verdict) != discriminant(&found.verdict) {
            return found.open(format!(
                "the verdict depends on whether `{path}` names the lock: use --map {path}=key if it \
                 does, or --map {path}=ignore"
            ));
        }
        // Operations on one key are a counterexample under both interpretations.
        found.counterexample = by_key.counterexample;
    }
    found
}

fn with_mapping(history: &History, rules: &str) -> Option<History> {
    let mut other = history.clone();
    rules.parse::<Mapping>().ok()?.apply(&mut other).ok()?;
    Some(other)
}

fn model_name(history: &History) -> &'static str {
    linearizable::models::of_header(&history.header).name
}

/// Whether `name` is the model, and was inferred rather than chosen by the user.
fn is_inferred_model(history: &History, name: &str) -> bool {
    model_name(history) == name && !history.header.params.contains_key("model")
}

fn is_valid_with_model(
    model: &str,
    history: &History,
    check: &dyn Fn(&History) -> CheckResult,
) -> bool {
    let mut other = history.clone();
    other.header.params.insert("model".to_owned(), model.into());
    check(&other).verdict == Verdict::Valid
}

fn has_overlapping_holds(history: &History, budget: &Budget) -> bool {
    verdict::find(&MUTUAL_EXCLUSION, history, budget).verdict == Verdict::Invalid
}

fn op_field(op: Op<'_>, path: &str) -> Option<serde_json::Value> {
    op.invoke.field(path).or_else(|| op.completion?.field(path))
}

/// The fields that may distinguish several locks in a history without keys.
pub(crate) fn candidate_lock_name_paths(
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
                op_field(op, path)
            };
            let name = name.filter(|name| name.is_string() || name.is_number());
            match name.filter(|name| op_field(op, ".value.uid").as_ref() != Some(name)) {
                Some(name) => names.insert(name.to_string()),
                None => return false,
            };
        }
        // A per-call id never reappears in a release, whereas a lock name does.
        acquired.len() > 1 && (reused.is_empty() || !reused.is_disjoint(&acquired))
    };
    // The argument of a semaphore is a number of permits or the id of a call.
    let is_taken =
        |path| history.is_mapped(path) || path == ".value" && model_name(history) == "semaphore";
    let paths = KEYS.iter().copied();
    paths
        .filter(|path| history.key_count() == 0 && !is_taken(*path) && names_locks(path))
        .collect()
}

/// A hint, if the violation vanishes when clients own the lock instead of processes, or may reenter
/// it.
fn describe_ownership_ambiguity(
    history: &History,
    check: &dyn Fn(&History) -> CheckResult,
) -> Option<String> {
    for path in [".value.client", ".value.owner"] {
        if !history.is_mapped(path)
            && with_mapping(history, &format!("{path}=owner"))
                .is_some_and(|other| check(&other).verdict == Verdict::Valid)
        {
            return Some(format!(
                "the verdict depends on whether `{path}` owns the lock: use --map {path}=owner if it \
                 does, or --map {path}=ignore"
            ));
        }
    }
    (is_inferred_model(history, "fenced-mutex")
        && !is_valid_with_model("owner-aware-mutex", history, check)
        && is_valid_with_model("reentrant-mutex", history, check))
    .then(|| {
        "a holder acquired the lock again: use --model reentrant-mutex if that is allowed, or \
         --model fenced-mutex"
            .to_owned()
    })
}

/// A hint, if the violation vanishes when the distinct numeric arguments of a semaphore are call
/// ids.
fn describe_call_id_ambiguity(
    history: &History,
    check: &dyn Fn(&History) -> CheckResult,
) -> Option<String> {
    let mut seen = FxHashSet::default();
    let is_new = |op: Op<'_>| op.input().as_u64().is_some_and(|id| seen.insert(id));
    let may_be_ids = model_name(history) == "semaphore" && history.ops_of(&["acquire"]).all(is_new);
    (may_be_ids && check(&with_mapping(history, ".value=ignore")?).verdict == Verdict::Valid).then(|| {
        "the verdict depends on whether `.value` counts permits: use --map .value=permits if it \
         does, or --map .value=ignore"
            .to_owned()
    })
}

/// A hint, if the violation vanishes when a release that returned `false` means that its lease had
/// expired.
fn describe_refused_release_ambiguity(
    history: &History,
    check: &dyn Fn(&History) -> CheckResult,
) -> Option<String> {
    let mut results = history
        .ops_of(&["release"])
        .filter_map(|op| op.completion?.field(".value"));
    let is_refused = results.any(|result| result.as_bool() == Some(false) || result == "false");
    (is_refused
        && is_inferred_model(history, "mutex")
        && is_valid_with_model("lease", history, check))
    .then(|| {
        "holds overlap unless locks expire: use --model lease if they do, or --model mutex"
            .to_owned()
    })
}

/// The history with an unmapped field interpreted as the TTL, and a hint that names the `--map`
/// options.
fn with_guessed_ttl(history: &History) -> Option<(History, String)> {
    TTLS.iter().filter(|path| !history.is_mapped(path)).find_map(|path| {
        let ttl = history.ops().find_map(|op| op_field(op, path)?.as_f64())?;
        let role = if path.ends_with("ms") || ttl >= TTL_MS_MIN { "ttl_ms" } else { "ttl_s" };
        let why = format!(
            "the verdict depends on when leases expire: use --map {path}=ttl_s, {path}=ttl_ms or \
             {path}=ignore"
        );
        Some((with_mapping(history, &format!("{path}={role}"))?, why))
    })
}

/// A hint, if expired leases would explain the overlapping holds.
fn describe_expiry_ambiguity(history: &History, budget: &Budget) -> Option<String> {
    if autodetect::has_leases(history) || !has_overlapping_holds(history, budget) {
        return None;
    }
    let (leased, why) = with_guessed_ttl(history).or_else(|| {
        let mut leased = autodetect::has_tokens(history).then(|| history.clone())?;
        let params = &mut leased.header.params;
        params.insert(Lease::TTL_MS.to_owned(), UNSTATED_TTL_MS.into());
        let why =
            "holds overlap unless leases expire: use --param ttl=DURATION if they do, or --model mutex";
        Some((leased, why.to_owned()))
    })?;
    (!has_overlapping_holds(&leased, budget)).then_some(why)
}
