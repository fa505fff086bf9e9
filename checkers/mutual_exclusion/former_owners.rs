//! Finds a lock that treats a client as its owner, although another client has held it since.

use history::{History, Meaning, NONE, Outcome};
use rustc_hash::{FxHashMap, FxHashSet};
use verdict::params::{Param, Takes};

use crate::actors::Actors;
use crate::words::{self, Story};
use crate::{Subject, Violation, ViolationKind};
use analysis::holds::{ClockError, End, Hold, Holds};

const FORMER_OWNER: ViolationKind =
    ViolationKind::new("former-owner-accepted", "Former owner accepted");

pub(super) const RELEASE: Param = Param {
    name: "release",
    takes: Takes::Word(&["idempotent", "checks-owner"]),
    default: "idempotent",
    about: "`checks-owner` if a release succeeds only for the lock's current owner; a run takes it \
            from the client's handshake",
};

/// The first renewal or release that succeeded after another client's hold. The renewal of a hold
/// that had not ended extends it, and shows as two holders instead.
pub(super) fn find_accepted_request(
    history: &History,
    holds: &Holds<'_>,
    clocks: ClockError,
) -> Option<Violation> {
    let header = &history.header;
    let checks_release = RELEASE.word(header) == "checks-owner";
    let checks_renewal = header.is_of_run();
    if !checks_release && !checks_renewal {
        return None;
    }
    let (actors, meanings) = (Actors::of(history), history.meanings());
    let mut grants = holds.holds.iter().peekable();
    let mut of_owner: FxHashMap<(u32, u32), &Hold<'_>> = FxHashMap::default();
    let mut of_lock: FxHashMap<u32, &Hold<'_>> = FxHashMap::default();
    // The owners that an indeterminate acquire may have given the lock again.
    let mut uncertain = FxHashSet::default();
    history.ops().find_map(|op| {
        let precedes =
            |hold: &&Hold<'_>| clocks.latest_local_time(hold.granted.time()) < op.start();
        while let Some(hold) = grants.next_if(precedes) {
            of_owner.insert((hold.owner, hold.key), hold);
            of_lock.insert(hold.key, hold);
        }
        let owner = (
            actors.of_process(op.process_id()),
            op.key_id().unwrap_or(NONE),
        );
        let meaning = meanings[op.invoke.f_id() as usize];
        if meaning == Meaning::Acquire {
            of_owner.remove(&owner);
            uncertain.extend((op.outcome() == Outcome::Info).then_some(owner));
        }
        let (own, other) = (of_owner.get(&owner)?, of_lock.get(&owner.1)?);
        let claims_lock = match meaning {
            Meaning::Release => checks_release && own.given_up?.index() == op.invoke.index(),
            Meaning::Renew => checks_renewal && matches!(own.end, Some((_, End::TokenRefused))),
            _ => false,
        };
        let is_deposed = other.owner != own.owner
            && clocks.latest_local_time(own.granted.time()) < other.acquire.start();
        if !(claims_lock && op.is_ok() && is_deposed) || uncertain.contains(&owner) {
            return None;
        }
        let (who, successor) = (words::who(op.invoke), words::who(other.granted));
        let (mut story, on) = (Story::default(), words::on_key(history, own.key));
        story.add(own.granted, format!("{who} gets the lock{on}"));
        story.add(other.granted, format!("{successor} gets it"));
        story.add(
            op.completion?,
            format!("{who} is still treated as its owner"),
        );
        story.add_faults_within(history);
        Some(story.violation(
            FORMER_OWNER,
            Subject::key(history, own.key),
            format!(
                "{FORMER_OWNER}: the {} by {who} succeeded after {successor} had got the lock{on}",
                op.f()
            ),
        ))
    })
}
