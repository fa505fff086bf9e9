//! A lock whose grants carry increasing fencing tokens.

use history::{Header, History};
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use super::owner_aware_mutex::{self, OwnerSource, Tokens};
use crate::cores::{Kind, OwnedOp};
use crate::model::{Model, RecordedOp, Shortcut, Timed};

/// A lock with owners, whose every grant carries a larger token than all before.
pub struct FencedMutex {
    owners: OwnerSource,
}

impl Model for FencedMutex {
    const NAME: &'static str = "fenced-mutex";
    const ABOUT: &'static str = "\
A lock like `owner-aware-mutex`, in which every grant also carries a larger fencing token than the
grant before. `acquire` returns the token as an integer, as `{\"token\": ...}`, or in Hazelcast's
form `{\"fence\": ...}`, where 0 means that the token is unknown.";
    const METHOD: &'static str = "\
The tokens must leave a number free for each grant whose response was lost. For example, no such
grant fits between the tokens 4 and 5. The checker assigns the free numbers by unit-job scheduling
(Lawler 1973).";

    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    /// The holder, and the largest token granted so far or a lower bound on it.
    type State = (Option<u32>, Option<i64>);
    type Op = OwnedOp;

    fn of_header(_: &Header) -> Result<FencedMutex, String> {
        Ok(FencedMutex {
            owners: OwnerSource::Threads,
        })
    }

    fn knowing(self, history: &History) -> FencedMutex {
        FencedMutex {
            owners: OwnerSource::of(history),
        }
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<OwnedOp>, String> {
        OwnedOp::parse(recorded, numbers, self.owners, Tokens::Read)
    }

    fn initial(&self) -> Self::State {
        (None, None)
    }

    fn step(&self, &(holder, last): &Self::State, op: &OwnedOp) -> Option<Self::State> {
        match op.kind {
            Kind::Acquire(token) => {
                let grows = token.is_none() || last.is_none() || token > last;
                // An indeterminate grant consumed an unknown token, which is larger by at least
                // one.
                let token = token.or_else(|| last.map(|last| last.saturating_add(1)));
                (holder.is_none() && grows).then_some((Some(op.owner), token))
            }
            Kind::Release => (holder == Some(op.owner)).then_some((None, last)),
        }
    }

    fn shortcut(&self, ops: &[Timed<OwnedOp>]) -> Shortcut {
        owner_aware_mutex::check_lock_fast_path(ops, 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::check;
    use testing::script;
    use verdict::{Budget, Verdict};

    #[test]
    fn a_grant_with_a_lost_response_consumes_a_token() {
        let text = r#"
            0-10 A acquire L null -> {"token":5}
            20-30 A release L null -> null
            40-50 B acquire L null -> info timeout
            60-70 B release L null -> null
            80-90 C acquire L null -> {"token":7}"#;
        let check =
            |text: &str| check::<FencedMutex>(&script::history("lock", text), &Budget::unlimited());
        assert_eq!(check(text).verdict, Verdict::Valid);
        let text = text.replace(":7", ":6");
        let bad = check(&text);
        assert_eq!(bad.verdict, Verdict::Invalid);
        let counterexample = bad.counterexample.expect("a counterexample");
        assert_eq!(counterexample.rows.len(), 5, "{counterexample:#?}");
        let fences = text.replace("token", "fence");
        assert_eq!(check(&fences).verdict, Verdict::Invalid);
        let unknown = fences.replace(":6", ":0");
        assert_eq!(check(&unknown).verdict, Verdict::Valid);
        // Owner names are ignored unless every operation has one.
        let named = text.replace("A acquire L null", r#"A acquire L {"client":"c1"}"#);
        let named = named.replace(":6", ":7");
        assert_eq!(check(&named).verdict, Verdict::Valid);
        // The lost grant and its release may have taken effect after the others.
        let late = text.replace("60-70", "60-200") + "\n100-110 C release L null -> null";
        assert_eq!(check(&late).verdict, Verdict::Valid);
    }
}
