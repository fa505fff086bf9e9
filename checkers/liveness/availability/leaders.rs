//! The part of the verdict that rests on the servers' statuses: failovers, and `leaderless-bound`.

use analysis::leaders::View;
use analysis::spans::within;
use verdict::{Reason as Undecided, Subject, Violation};

use super::Audit;
use crate::account::Account;
use crate::demand::Demand;
use crate::detector::{Bound, Detector};
use crate::explain::{LEADERLESS, NO_FAILOVER, leaderless_story};
use crate::failover::{Failover, failovers};
use crate::leaderless::Leaderless;
use crate::params::LEADERLESS_BOUND;
use crate::reason::Strictness;
use crate::units::Unit;

impl Audit {
    pub(super) fn judge_failovers(&mut self, detector: &Detector<'_>) {
        for failover in failovers(detector) {
            match failover {
                Failover::Seen => self.failovers += 1,
                Failover::NotSeen(why) => _ = self.unseen_failover.get_or_insert(why),
                Failover::Undecided(why) => _ = self.doubt.get_or_insert(Undecided::Coverage(why)),
                Failover::Overdue(gap) => {
                    let is_known = |it: &Violation| it.kind == Some(NO_FAILOVER);
                    if within(&self.reported, gap.from, gap.to).next().is_some()
                        || self.violations.iter().any(is_known)
                    {
                        continue;
                    }
                    let story = leaderless_story(detector.cluster.history, gap.from, gap.to);
                    let summary =
                        format!("{NO_FAILOVER}: {gap}, which `availability-bound` can raise");
                    self.violations.push(
                        story
                            .violation(NO_FAILOVER, Subject::System, summary)
                            .with_gist(format!("{NO_FAILOVER}: {}", gap.headline())),
                    );
                    self.others.push(gap);
                }
            }
        }
    }

    pub(super) fn judge_leaders(&mut self, detector: &Detector<'_>, writes: &Unit<'_, '_>) {
        let history = detector.cluster.history;
        let bound = Bound {
            ns: history.header.param_ms(LEADERLESS_BOUND),
            strictness: Strictness::Explicit,
        };
        let Leaderless { certain, possible } = Leaderless::of(detector, writes);
        let account = |what, gap| detector.account_of(what, gap, &Demand::constant(), bound);
        let gaps = Vec::from_iter(certain.into_iter().map(|it| account("no leader", it)));
        if bound.ns.is_some() && !detector.cluster.nodes.is_empty() {
            let claims = detector.cluster.views().filter(View::is_claim);
            self.leader_claims = Some(claims.count() as u64);
            let unknown = Vec::from_iter(
                possible
                    .into_iter()
                    .map(|it| account("no known leader", it)),
            );
            if let Some(gap) = self.worst_excess(detector, &unknown) {
                self.doubt = Some(Undecided::Coverage(format!(
                    "{gap}, but a server whose `status` failed may have led: make `status` answer during elections"
                )));
            }
        }
        self.longest_leaderless = gaps.iter().map(Account::counted_at_most).max().unwrap_or(0);
        if let Some(gap) = self.worst_excess(detector, &gaps) {
            let summary = format!("{LEADERLESS}: {gap}, which `leaderless-bound` can raise");
            self.violations.push(
                leaderless_story(history, gap.from, gap.to)
                    .violation(LEADERLESS, Subject::System, summary)
                    .with_gist(format!("{LEADERLESS}: {}", gap.headline())),
            );
            self.others.push(gap.clone());
        }
        self.mark_reported(&gaps);
    }
}
