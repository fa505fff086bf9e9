//! What each client of a conversation does. Durations are in leases.

use params::Params;

use super::TAKES_OVER;

/// The threads of the subject on c1, of its two rivals on c2, and of a bystander there.
pub(super) const THREADS: [usize; 4] = [0, 1, 3, 5];
pub(super) const SUBJECT: usize = 0;
/// The bystander only tries a lock that nobody else gets, which tells an orphaned lock from a free one.
pub(super) const BYSTANDER: usize = 3;
/// Longer than any conversation keeps a client waiting.
const LONG_WAIT: f64 = 15.0;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Line {
    /// One acquire that may wait this long.
    Ask(f64),
    /// Acquires that may each wait this long, until one is granted.
    Insist(f64),
    /// Like `Ask`, but is repeated after a refusal until a fault begins.
    Poll(f64),
    /// Renews while waiting, if the client has the lock.
    Wait(Cue),
    /// Like `Wait`, but ends at once if the client does not have the lock.
    Hold(Cue),
    /// Releases a granted lock, even a lost one.
    Release,
    Reach(Mark),
    /// Skips this many lines if no fault has begun.
    IfFaulted(usize),
    /// Skips this many lines unless the client has been restarted.
    IfRestarted(usize),
    /// Begins another warm-up.
    UseOwnKey,
    /// Ends the warm-up, in which each client has its own key.
    UseSharedKey,
    /// Goes on as if no fault had begun, because the faults so far only set the scene.
    ForgetFaults,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Cue {
    For(f64),
    /// This long after the end of the faults; at once if none has begun.
    Healed(f64),
    /// Every client whose script has the mark has reached it.
    All(Mark),
    /// A fault has begun, or the subject has finished without one.
    Fault,
    /// The client has exited, or else this much time has passed.
    Exit(f64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mark {
    Warm,
    HolderGone,
    Ready,
    SubjectDone,
    AllDone,
    FoundFree,
    SubjectBack,
}

/// By then the subject has had more than a lease to learn what happened.
const CALM: f64 = 1.5;

/// The lines of the subject, the two rivals and the bystander.
pub(super) fn lines(params: &Params) -> [Vec<Line>; 4] {
    use {Cue::*, Line::*, Mark::*};
    let (script, rivals) = (params.text("script"), params.text("rivals"));
    let (wait, hold, rival_holds) = match script {
        "alone" => (LONG_WAIT, 1.1, None),
        TAKES_OVER => (LONG_WAIT, 0.2, None),
        "waits" => (LONG_WAIT, 0.2, Some(0.6)),
        "gives-up" => (0.2, 0.2, Some(0.8)),
        "waits-long" => (LONG_WAIT, 1.1, Some(2.0)),
        _ => (0.0, 0.2, Some(2.0)),
    };
    let stay = Hold(if rivals == "stay" {
        Healed(CALM + 0.25)
    } else {
        For(0.0)
    });
    let compete = [
        Wait(Fault),
        IfFaulted(4),
        Insist(LONG_WAIT),
        Hold(For(0.2)),
        stay,
        Release,
    ];
    let compete = if rivals == "absent" {
        &[][..]
    } else {
        &compete
    };
    // Holding three locks at once shows that the client keeps keys apart, as cases that share a server need.
    let warm_up = [
        Insist(LONG_WAIT),
        Reach(Warm),
        Wait(All(Warm)),
        Release,
        Wait(For(0.05)),
        UseSharedKey,
    ];
    // The trigger of the holder's death counts the grants, so it must be armed before the first.
    let lead_in = (script == TAKES_OVER).then_some(Wait(For(0.1)));
    let [mut subject, mut first, mut second] =
        [(); 3].map(|()| Vec::from_iter(lead_in.into_iter().chain(warm_up)));

    let ask = if params.bool("persistent") {
        Insist(wait)
    } else if script == TAKES_OVER {
        // Some libraries count a foreign lease from the moment at which they first see it.
        Poll(wait)
    } else {
        Ask(wait)
    };
    subject.push(Wait(All(Ready)));
    if script == TAKES_OVER {
        // The subject has been idle for a lease, so its own session may have expired too.
        subject.extend([
            UseOwnKey,
            Insist(LONG_WAIT),
            Release,
            Wait(For(0.05)),
            UseSharedKey,
        ]);
    }
    subject.extend([ask, Hold(For(hold)), Hold(Healed(CALM)), Release]);
    // Some libraries clean up in the background.
    subject.extend([
        Wait(For(0.15)),
        Reach(SubjectDone),
        Reach(AllDone),
        Wait(All(FoundFree)),
        // A notification of the rival's release may be the step at which the fault begins.
        Wait(For(0.1)),
        Wait(Healed(CALM)),
        // The first call of a new JVM can outlast the lease that it asks for.
        IfRestarted(4),
        UseOwnKey,
        Ask(LONG_WAIT),
        Release,
        UseSharedKey,
        IfFaulted(4),
    ]);
    subject.extend([
        Insist(LONG_WAIT),
        Reach(SubjectBack),
        Hold(For(1.5)),
        Release,
        Reach(SubjectBack),
    ]);

    if script == TAKES_OVER {
        let [holder, other] = death_of_holder(params);
        first.extend(holder);
        second.extend(other);
    }
    match rival_holds {
        Some(leases) => first.extend([
            Insist(LONG_WAIT),
            Reach(Ready),
            Hold(For(leases)),
            stay,
            Release,
        ]),
        None => first.extend([Reach(Ready)].iter().chain(compete)),
    }
    first.extend([
        Reach(AllDone),
        Wait(All(SubjectBack)),
        IfFaulted(2),
        Insist(LONG_WAIT),
        Release,
    ]);

    second.push(Reach(Ready));
    match script {
        "contended" => second.extend([
            Wait(All(Ready)),
            Wait(For(0.02)),
            Insist(0.0),
            Hold(For(0.2)),
            Release,
        ]),
        TAKES_OVER => second.extend([Wait(All(Ready))].iter().chain(compete)),
        _ => second.extend(compete),
    }
    second.extend([
        Reach(AllDone),
        Wait(All(AllDone)),
        // The last release may still send the subject a notification.
        Wait(For(0.1)),
        Wait(Healed(CALM)),
        Insist(LONG_WAIT),
        Release,
        Reach(FoundFree),
    ]);
    [
        subject,
        first,
        second,
        vec![UseSharedKey, Insist(0.0), Release],
    ]
}

/// The lines of the two rivals until the lease of the killed holder has run out. If the subject asked
/// earlier, timing would decide which of its polls takes over, and no fault could be aimed at it.
fn death_of_holder(params: &Params) -> [Vec<Line>; 2] {
    use {Cue::*, Line::*, Mark::*};
    let expiry = params.duration_ns("expiry") as f64 / params.duration_ns("ttl") as f64;
    let restart = [
        Wait(All(HolderGone)),
        Wait(Healed(0.0)),
        IfRestarted(4),
        UseOwnKey,
        Insist(LONG_WAIT),
        Release,
        UseSharedKey,
    ];
    let mut holder = vec![
        Insist(LONG_WAIT),
        Wait(Exit(2.0)),
        Release,
        Reach(HolderGone),
    ];
    holder.extend(restart);
    holder.extend([Wait(Healed(expiry.max(1.0) + 0.25)), ForgetFaults]);
    [holder, restart.to_vec()]
}
