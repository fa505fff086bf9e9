//! What the terminal and the pages say about risks, and about the set of changes, as plain text.

use std::collections::BTreeSet;

use report::impact::{NOT_MEASURED, format_time};
use report::plural;
use report::published::document::Fact;
use systems::secrets::excerpt;

use super::candidates::BUG_RISKS;
use super::causes;
use super::figures::{self, has_lost};
use super::record::{AdvisedChange, Assessment, ChangeSet, EventResult, Problem, Variant};
use super::risks::{RUNS, Status};
use super::sample::Sample;
use super::significance::{Effect, Side};
use super::wording::{self, describe_risks, evidence, fact};
use deployments::configuration::{Risk, Safeguard};

/// Two runs of one cluster differ too, so an outage is worse only if it grows by this factor and this time.
const WORSE_FACTOR: f64 = 1.5;
const WORSE_MS: f64 = 2000.0;
const TRIED_CHARS: usize = 110;

/// What became of an event's risks with the changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Removed,
    /// They did not show, but that may be chance.
    NotSeenAgain,
    Lessened,
    Remaining,
}

/// One event before and after a change.
pub struct Difference {
    pub before: EventResult,
    pub after: EventResult,
    pub is_worse: bool,
}

impl Assessment {
    pub fn change_set_of(&self, result: &EventResult) -> Option<&ChangeSet> {
        let mut sets = self.change_sets.iter();
        sets.find(|set| set.events.contains(&result.event.id))
    }

    fn difference(&self, result: &EventResult, before: &Variant, after: &Variant) -> Difference {
        let [before, after] = [before, after].map(|variant| result.with_variant(variant));
        let is_worse = !before.runs.is_empty() && self.is_worse(&before, &after);
        Difference {
            before,
            after,
            is_worse,
        }
    }

    fn is_worse(&self, before: &EventResult, after: &EventResult) -> bool {
        let longest_ms = |result: &EventResult| {
            let outages = result.runs.iter().flat_map(Sample::outages);
            outages.map(|outage| outage.ms as f64).reduce(f64::max)
        };
        // An outage until the repair is as long as its fault, which follows the timeouts.
        let is_longer = if figures::awaited_repair(before) {
            false
        } else if let (Some(before_ms), Some(after_ms)) = (longest_ms(before), longest_ms(after)) {
            after_ms > before_ms * WORSE_FACTOR + WORSE_MS
        } else {
            false
        };
        let mut new_risks = &self.risks(after) - &self.risks(before);
        // Writes that resume late are better than writes that wait for the repair.
        if self.risks(before).contains(&Risk::NoService) {
            new_risks.remove(&Risk::LongOutage);
        }
        // That is the clients' own, and a worse outage may have hidden it.
        new_risks.remove(&Risk::ClientTimeout);
        !new_risks.is_empty() || has_lost(after) && !has_lost(before) || is_longer
    }

    /// The risks against which a change of the servers may help.
    pub fn risks_of_cluster(&self, result: &EventResult) -> BTreeSet<Risk> {
        let mut risks = self.risks(result);
        risks.remove(&Risk::ClientTimeout);
        risks
    }

    fn count_hits(&self, result: &EventResult, risk: Risk) -> usize {
        let runs = result.runs.iter();
        runs.filter(|run| self.targets.shows(&result.event, run, risk))
            .count()
    }
}

impl ChangeSet {
    fn results<'a>(&self, all: &'a Assessment) -> Vec<&'a EventResult> {
        self.events.iter().filter_map(|id| all.event(id)).collect()
    }

    /// The changes that helped in an event, each with its number.
    pub fn changes_for(&self, result: &EventResult) -> Vec<(usize, &AdvisedChange)> {
        let is_own = |problem: &Problem| problem.event == result.event.id;
        let numbered = (1..).zip(&self.changes);
        Vec::from_iter(numbered.filter(|(_, change)| change.problems.iter().any(is_own)))
    }

    /// The text of the column `change`, with each change spelled out.
    pub fn describe_changes_for(&self, all: &Assessment, result: &EventResult) -> String {
        let changes = self.changes_for(result).into_iter();
        let titles = Vec::from_iter(changes.map(|(_, change)| title(all, change)));
        match self.fate(all, result) {
            _ if !titles.is_empty() => titles.join("; "),
            Fate::Removed | Fate::Lessened => "the changes together".to_owned(),
            _ if self
                .unproven
                .iter()
                .any(|change| change.event == result.event.id) =>
            {
                "none was confirmed".to_owned()
            }
            _ if self.is_complete && all.has_new_risk(result) => "none was found".to_owned(),
            _ => String::new(),
        }
    }

    /// The same, with the numbers of the changes.
    pub fn number_changes_for(&self, all: &Assessment, result: &EventResult) -> String {
        let changes = self.changes_for(result);
        if changes.is_empty() {
            return self.describe_changes_for(all, result);
        }
        Vec::from_iter(changes.iter().map(|(number, _)| number.to_string())).join(", ")
    }

    fn fate(&self, all: &Assessment, result: &EventResult) -> Fate {
        let after = result.with_variant(&self.variant());
        let changes = self.changes_for(result);
        let is_explained = |&risk: &Risk| {
            let is_it =
                |problem: &Problem| problem.event == result.event.id && problem.risk == risk;
            let is_confirmed = changes.iter().any(|(_, change)| is_it(&change.problems[0]));
            let has_helped = changes
                .iter()
                .any(|(_, change)| change.problems.iter().any(is_it));
            let runs = result.runs.iter();
            let mut hits = runs.filter(|run| all.targets.shows(&result.event, run, risk));
            let target = hits.next().map(Sample::target);
            let alike = result
                .runs
                .iter()
                .filter(|run| Some(run.target()) == target)
                .count();
            let showed_always = all.count_hits(result, risk) >= alike;
            let is_corrected = all.defects(result).iter().any(|defect| defect.1 == risk);
            is_corrected || is_confirmed || showed_always && (has_helped || alike >= RUNS)
        };
        let risks = all.risks_of_cluster(result);
        let status = match all.status_of_copy(&after) {
            Status::AtRisk(left) if left == [Risk::ClientTimeout].into() => Status::Met,
            // The files showed the risk, and show that it is gone.
            Status::NotTried if result.runs.is_empty() => Status::Met,
            status => status,
        };
        match status {
            Status::Met if !risks.iter().all(is_explained) => Fate::NotSeenAgain,
            // A loss within the target is no risk, but it has not gone away.
            Status::Met if risks.contains(&Risk::LostWrites) && has_lost(&after) => Fate::Lessened,
            Status::Met => Fate::Removed,
            Status::AtRisk(_) if !changes.is_empty() => Fate::Lessened,
            _ => Fate::Remaining,
        }
    }

    /// Each event that ran with or without the changes.
    pub fn differences(&self, all: &Assessment) -> Vec<Difference> {
        let mut differences = Vec::new();
        for result in self.results(all) {
            let difference = all.difference(result, &Variant::default(), &self.variant());
            let is_shown = |side: &EventResult| wording::is_shown(all, side);
            if is_shown(&difference.before) || is_shown(&difference.after) {
                differences.push(difference);
            }
        }
        differences
    }

    /// The events whose sign an alternative changes, or that it makes worse.
    pub fn differences_with(&self, all: &Assessment, other: &AdvisedChange) -> Vec<Difference> {
        let [before, after] = [&other.without, &other.with].map(|it| Variant::of(&it.changes));
        let mut differences = Vec::new();
        for result in self.results(all) {
            let found = all.difference(result, &before, &after);
            let is_tested = other.problems.iter().any(|it| it.event == result.event.id);
            let differs = all.risks(&found.before) != all.risks(&found.after);
            if !found.after.runs.is_empty() && (is_tested || differs || found.is_worse) {
                differences.push(found);
            }
        }
        differences
    }

    /// The events that have a risk with the changes which they did not show without them.
    pub fn further_risks(&self, all: &Assessment) -> Vec<EventResult> {
        let differences = self.differences(all).into_iter();
        let is_new = |it: &Difference| {
            !all.risks_of_cluster(&it.after)
                .is_subset(&all.risks(&it.before))
        };
        Vec::from_iter(differences.filter(is_new).map(|it| it.after))
    }

    /// `3 changes remove 4 of 5 risks. All events ran again with them.`
    pub fn headline(&self, all: &Assessment) -> String {
        let count = self.changes.len();
        let changes = plural(count as u64, "change");
        let [verb_end, them] = if count == 1 {
            ["s", "it"]
        } else {
            ["", "them"]
        };
        match (count, self.is_complete) {
            (0, true) if !self.alternatives.is_empty() => {
                return "The only changes that help weaken the cluster.".to_owned();
            }
            (0, true) if !self.unproven.is_empty() => return "No change was confirmed.".to_owned(),
            (0, true) => return "No change was found that helps.".to_owned(),
            (0, false) => return "The search for changes is unfinished.".to_owned(),
            (_, false) => {
                return format!("{changes} so far. Not all events have run again with {them}.");
            }
            _ => {}
        }
        let mut at_risk = self.results(all);
        at_risk
            .retain(|result| all.has_new_risk(result) && !all.risks_of_cluster(result).is_empty());
        let count_of = |fate| {
            at_risk
                .iter()
                .filter(|it| self.fate(all, it) == fate)
                .count()
        };
        let risks = plural(at_risk.len() as u64, "risk");
        let mut text = match (count_of(Fate::Removed), count_of(Fate::Lessened)) {
            (0, lessened @ 1..) => format!("{changes} lessen{verb_end} {lessened} of {risks}"),
            (removed, 0) => format!("{changes} remove{verb_end} {removed} of {risks}"),
            (removed, lessened) => format!(
                "{changes} remove{verb_end} {removed} of {risks}, and lessen{verb_end} {lessened}"
            ),
        };
        if let unseen @ 1.. = count_of(Fate::NotSeenAgain) {
            text += &format!("; {unseen} more did not show again, which may be chance");
        }
        text += &if self.events.len() < all.events.len() {
            format!(". Only the events of one shard ran again with {them}")
        } else {
            format!(". All events ran again with {them}")
        };
        let differences = self.differences(all);
        let worse = differences.iter().filter(|it| it.is_worse).count();
        let is_revealed =
            |it: &&Difference| it.before.runs.is_empty() && all.has_new_risk(&it.after);
        match (worse, differences.iter().filter(is_revealed).count()) {
            (0, 0) => text + ", and none got worse.",
            (_, 0) => text + &format!(", and {worse} got worse."),
            (_, revealed) => {
                let risks = plural(revealed as u64, "further risk");
                text + &format!(", which showed {risks}; {worse} got worse.")
            }
        }
    }
}

pub fn title(all: &Assessment, change: &AdvisedChange) -> String {
    let about = &change.advice.about;
    let proof = if all.is_confirmed(change) {
        "confirmed"
    } else if all.is_correction(about) {
        "corrects your files"
    } else {
        "not confirmed"
    };
    format!("{about} ({proof})")
}

pub fn title_of_alternative(set: &ChangeSet, change: &AdvisedChange) -> String {
    let weakened = match change.weakens {
        Some(Safeguard::Authentication) => "authentication",
        Some(Safeguard::Fencing) => "fencing",
        _ => "durability",
    };
    let about = &change.advice.about;
    let mut title = format!("Not advised, because it weakens {weakened}: {about}");
    for (number, advised) in (1..).zip(&set.changes) {
        if !change.without.changes.contains(&advised.advice.about) {
            title += &format!(", without change {number}");
        }
    }
    title
}

/// What a change edits, one line each.
pub fn edits(change: &AdvisedChange) -> String {
    let edits = change.advice.changes.iter();
    let mut text = String::from_iter(edits.map(|edit| format!("{edit}\n")));
    text.extend(
        change
            .advice
            .unplaced
            .iter()
            .map(|edit| format!("{edit}\n")),
    );
    if !change.advice.options.is_empty() {
        text += &format!("To assess it: {}\n", change.advice.options.join(" "));
    }
    text
}

pub fn facts_of_change(all: &Assessment, change: &AdvisedChange) -> Vec<Fact> {
    let mut facts = vec![fact("cost", &change.advice.cost)];
    let (Some(comparison), Some(problem)) = (all.comparison_of(change), change.problems.first())
    else {
        return facts;
    };
    if comparison.without.hits() == 0 && all.is_correction(&change.advice.about) {
        return facts;
    }
    let condition = match all.event(&problem.event) {
        Some(result) if !result.event.faults.is_empty() => format!("If {}", result.event.title),
        _ => "Without any failure".to_owned(),
    };
    let share = |side: &Side| format!("{} of {}", side.hits(), plural(side.runs() as u64, "run"));
    let (without, with) = (&comparison.without, &comparison.with);
    let smaller_loss = with.most_lost_writes();
    let is_loss_lessened = problem.risk == Risk::LostWrites && smaller_loss > 0;
    let risk = if is_loss_lessened {
        "too many acknowledged writes are lost".to_owned()
    } else {
        describe_risks(all, &BTreeSet::from([problem.risk]))
    };
    let mut text = format!(
        "{condition}, {risk}: in {} without it, and in {} with it.",
        share(without),
        share(with),
    );
    let least_without = without.figures().min().unwrap_or(0);
    if is_loss_lessened {
        let [before, after] = [least_without, smaller_loss].map(|count| plural(count, "write"));
        text += &format!(" It only lessens the loss, from at least {before} to at most {after}.");
    } else if comparison.effect() == Effect::Lessens {
        let most_with = with.figures().max().unwrap_or(0);
        let [before, after] = [least_without, most_with].map(format_time);
        text += &format!(" It only lessens that, from at least {before} to at most {after}.");
    }
    for (side, word) in [(without, "without"), (with, "with")] {
        if side.unmeasured() > 0 {
            let runs = plural(side.unmeasured() as u64, "further run");
            text += &format!(" {runs} {word} it could not tell.");
        }
    }
    if !change.without.changes.is_empty() {
        let others = Vec::from_iter(change.without.changes.iter().map(|it| shortened(it)));
        text += &format!(" Both sides also had: {}.", others.join("; "));
    }
    facts.push(fact("evidence", text));
    facts
}

/// An event's figures in a few words: `29.7 s, 11.0 s lost`.
pub fn cost(all: &Assessment, result: &EventResult) -> String {
    let risks = all.risks(result);
    if result.runs.is_empty() && !risks.is_empty() {
        return "not tried; the files show it".to_owned();
    } else if result.runs.is_empty() {
        return "not tried".to_owned();
    } else if all.status_of_copy(result) == Status::NotTried {
        return "the fault had no effect".to_owned();
    } else if result.event.faults.is_empty() || risks.contains(&Risk::NoStart) {
        return match all.status_of_copy(result) {
            Status::Met => "it works".to_owned(),
            _ => describe_risks(all, &risks),
        };
    }
    let mut parts = vec![match figures::outage(result) {
        outage if outage == "no" => "no outage".to_owned(),
        outage if outage == NOT_MEASURED => format!("outage {NOT_MEASURED}"),
        outage => outage,
    }];
    let worst = figures::worst_loss(&result.runs);
    match worst
        .as_ref()
        .map(|impact| (impact.lost_writes, impact.lost_ms))
    {
        _ if worst.as_ref().is_some_and(|it| it.lost_all) => parts.push("all data lost".to_owned()),
        Some((Some(0), _)) => parts.push("nothing lost".to_owned()),
        Some((Some(_), Some(ms @ 1000..))) => parts.push(format!("{} lost", format_time(ms))),
        Some((Some(count), _)) => parts.push(format!("{} lost", plural(count, "write"))),
        _ => {}
    }
    for (risk, words) in [
        (Risk::TwoLeaders, "two leaders"),
        (Risk::NoRecovery, "no recovery"),
        (Risk::Violation, "a violation"),
        (Risk::ClientTimeout, "clients wait too long"),
    ] {
        if risks.contains(&risk) {
            parts.push(words.to_owned());
        }
    }
    parts.join(", ")
}

/// A combination of changes may name dozens of settings.
fn shortened(about: &str) -> String {
    let start = excerpt(about, TRIED_CHARS);
    match start.rsplit_once(' ') {
        Some((words, _)) if about.chars().count() > TRIED_CHARS => format!("{words} …"),
        _ => start,
    }
}

/// How often the risks of an event showed, and why.
pub fn facts_of_runs(all: &Assessment, result: &EventResult) -> Vec<Fact> {
    let risks = all.risks(result);
    let runs = plural(result.runs.len() as u64, "run");
    let mut facts = Vec::new();
    let others = BTreeSet::from_iter(risks.iter().copied().skip(1));
    if !others.is_empty() {
        facts.push(fact("also", describe_risks(all, &others)));
    }
    for (note, _) in all.defects(result) {
        facts.push(fact("your files", note.text.trim_end_matches('.')));
    }
    let counts = BTreeSet::from_iter(risks.iter().map(|&risk| all.count_hits(result, risk)));
    // Runs that held different writes are no repetitions, and their row names the harmful ones.
    let are_alike = result.event.aims.len() <= 1;
    for &hits in counts.iter().rev().filter(|&&hits| hits > 0 && are_alike) {
        let mut alike = risks.clone();
        alike.retain(|&risk| all.count_hits(result, risk) == hits);
        let mut text = format!("in {hits} of {runs}");
        if alike != risks {
            text += &format!(", {}", describe_risks(all, &alike));
        }
        facts.push(fact("seen", text));
    }
    if all.application.is_some() {
        let early = evidence(all, result).filter(|run| !result.runs.contains(run));
        facts.extend(
            early.map(|run| fact("seen", format!("in {}, before the first fault", run.dir))),
        );
        facts.extend(super::application::fixes(all, result));
        // Other risks have the program's own lines.
        let run = evidence(all, result).filter(|run| {
            risks.contains(&Risk::Violation)
                || risks.contains(&Risk::NoRecovery) && !run.never_resumed()
        });
        facts.extend(run.map(|run| fact("run", run.sentence.lines().next().unwrap_or_default())));
    } else if let Some(run) = evidence(all, result) {
        let mut shown = risks.clone();
        shown.retain(|&risk| all.targets.shows(&result.event, run, risk));
        let causes = shown.iter().filter_map(|&risk| causes::sentence(run, risk));
        facts.extend(causes.map(|text| fact("cause", text)));
        if shown.contains(&Risk::ClientTimeout) {
            facts.push(fact(
                "cause",
                "A request gets no reply, and its client tries again only after its timeout",
            ));
        }
        if run.outcome != policy::Outcome::Passed {
            let sentence = run.failed_start.as_ref().unwrap_or(&run.sentence);
            facts.push(fact("run", sentence.lines().next().unwrap_or_default()));
        }
        facts.extend(run.logged.iter().map(|line| fact("logged", line)));
    }
    facts.extend(all.known_entry(result).map(|it| fact("known", &it.issue)));
    facts
}

/// What the changes did to the risks of an event.
pub fn facts_of_fate(all: &Assessment, set: &ChangeSet, result: &EventResult) -> Vec<Fact> {
    let mut facts = Vec::new();
    if all.risks_of_cluster(result).is_empty() {
        return facts;
    }
    let after = result.with_variant(&set.variant());
    let fate = set.fate(all, result);
    if !set.changes.is_empty() && !after.runs.is_empty() {
        let runs = plural(after.runs.len() as u64, "run");
        let mut text = format!("{}, in {runs}", cost(all, &after));
        match fate {
            Fate::NotSeenAgain => text += "; that may be chance",
            Fate::Lessened if all.risks(&after).is_empty() => {
                text += "; that loss is documented or within --max-loss";
            }
            Fate::Lessened => {
                text += &format!("; still, {}", describe_risks(all, &all.risks(&after)))
            }
            Fate::Removed | Fate::Remaining => {}
        }
        facts.push(fact("with the changes", text));
    }
    let mut unproven = set.unproven.clone();
    unproven.retain(|change| change.event == result.event.id && fate != Fate::Removed);
    for change in &unproven {
        let mut text = format!("{}. Confirming that would take too many runs", change.about);
        if change.runs > 0 {
            let runs = plural(change.runs as u64, "run");
            text += &format!(", although it helped in {} of {runs}", change.runs);
        }
        facts.push(fact("may help", text));
    }
    if all.risks_of_cluster(&after).is_empty() && !after.runs.is_empty()
        || !all.has_new_risk(result)
    {
        return facts;
    }
    let mut tried = Vec::new();
    for about in result
        .changes
        .iter()
        .flatten()
        .flat_map(|it| &it.variant.changes)
    {
        let is_advised = set.changes.iter().any(|it| it.advice.about == *about);
        let may_help = unproven.iter().any(|change| change.about == *about);
        let about = shortened(about);
        if !is_advised && !may_help && !tried.contains(&about) {
            tried.push(about);
        }
    }
    if !tried.is_empty() {
        facts.push(fact("also tried", tried.join("; ")));
    }
    let left = all.risks(&after);
    let has_tried_upgrade = tried.iter().any(|about| about.starts_with("upgrade to"));
    let is_unexplained = left.contains(&Risk::Violation)
        || fate == Fate::Remaining && BUG_RISKS.iter().any(|risk| left.contains(risk));
    if set.is_complete && is_unexplained && !has_tried_upgrade {
        let system = &all.system;
        facts.push(fact(
            "next",
            format!("a newer server may behave better. After `schism install {system}@VERSION`, `--resume` tries it"),
        ));
    }
    facts
}
