//! The time that a gap is granted for recoveries and elections.

use quorum::{Kind, Leader};

use super::{Detector, RECOVERY_ELECTIONS};
use crate::params::RECOVERY_TIME;
use crate::reason::{Excuse, Reason};
use crate::removals::is_stop;
use crate::timeline::Timeline;

/// How many further elections are excused in a gap, and again after each certain disruption. Votes may
/// split, but not forever.
const ELECTIONS_MAX: usize = 3;

impl<'h> Detector<'h> {
    /// The time for recoveries and elections in a gap.
    pub(super) fn allowances(
        &self,
        timeline: &Timeline<'h>,
        from: u64,
        to: u64,
    ) -> Vec<((u64, u64), Excuse)> {
        let declared = self
            .cluster
            .history
            .header
            .param_ms(RECOVERY_TIME)
            .unwrap_or(0);
        let recovery = self.election.saturating_mul(RECOVERY_ELECTIONS);
        let (mut allowances, mut granted, mut elections_max) =
            (Vec::new(), Vec::new(), ELECTIONS_MAX);
        // A system may serve a little longer before it notices a fault.
        let recent = timeline
            .disruptions
            .partition_point(|it| it.at.saturating_add(recovery) < from);
        for it in timeline.disruptions[recent..]
            .iter()
            .take_while(|it| it.at < to)
        {
            let episode = &self.cluster.episodes[it.episode];
            let (effect, is_healing) = (&episode.effect, it.at == episode.to);
            let change = (effect.kind, &effect.nodes, &effect.links, is_healing);
            if it.is_doubtful && granted.contains(&change) {
                continue;
            }
            granted.extend((it.at >= from).then_some(change));
            elections_max += ELECTIONS_MAX
                * usize::from(!it.is_doubtful && it.at > from.saturating_add(recovery));
            let is_restart = is_healing && it.at >= from && effect.kind != Kind::Starting;
            let ns = if is_restart {
                recovery.max(declared)
            } else {
                recovery
            };
            allowances.push((
                (it.at, it.at.saturating_add(ns)),
                Reason::Recovery.by(episode.fault),
            ));
        }
        let mut intervals = timeline.between(from, to).iter();
        let lost = intervals
            .find(|it| !matches!(it.leader, Leader::Node(_)))
            .map(|it| it.from.max(from));
        let terms = &timeline.terms[timeline.terms.partition_point(|&at| at <= from)..];
        // A term is seen when the timeout that began it has run out, and sometimes only after its first write.
        let timeouts = terms
            .iter()
            .filter_map(|&at| self.election_start(timeline, at, from))
            .take_while(|&at| at < to);
        let is_covered = |&at: &u64| {
            allowances
                .iter()
                .any(|(span, _)| span.0 <= at && at.saturating_add(self.election) <= span.1)
        };
        let elections = Vec::from_iter(
            lost.into_iter()
                .chain(timeouts)
                .filter(|at| !is_covered(at))
                .take(elections_max),
        );
        let mut until = from;
        for at in elections {
            let begin = at.max(until);
            until = begin.saturating_add(self.election);
            allowances.push(((begin, until), Reason::Election.by(None)));
        }
        allowances
    }

    /// When the timeout began that led to a term; `None` for the first term after a server was stopped or
    /// came back, because that recovery includes one election. No timeout reaches back before such a
    /// change, so an election after a repair excuses no time under the fault.
    fn election_start(&self, timeline: &Timeline<'h>, term: u64, gap_start: u64) -> Option<u64> {
        let earlier =
            &timeline.disruptions[..timeline.disruptions.partition_point(|it| it.at <= term)];
        let recent = earlier.iter().rev();
        let mut recent = recent.take_while(|it| it.at.saturating_add(self.election) >= gap_start);
        let change = recent.find(|it| {
            let episode = &self.cluster.episodes[it.episode];
            is_stop(episode) && !episode.is_brief(self.election)
        });
        let start = term.saturating_sub(self.election);
        let Some(change) = change else {
            return Some(start);
        };
        let previous = timeline.terms[..timeline.terms.partition_point(|&at| at < term)].last();
        (previous >= Some(&change.at)).then_some(start.max(change.at))
    }
}
