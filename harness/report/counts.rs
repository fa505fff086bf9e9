//! Formats the counts that checkers report, and looks up the ones that summaries use.

use checkers::{CheckResult, Count, Unit};

use crate::text::{format_duration_ms, format_thousands};

/// The number of successful operations, as counted by `coverage`.
pub fn successful_operations(coverage: &CheckResult) -> Option<u64> {
    coverage.counted("ok")
}

/// The number of leader changes, as counted by `coverage`.
pub fn leader_changes(coverage: &CheckResult) -> Option<u64> {
    coverage.counted("leader_changes")
}

/// The number of leader changes in a run; for an observed application, of lock handovers.
pub(crate) fn run_leader_changes(run: &records::result::RunResult) -> Option<u64> {
    match run.workload.as_str() {
        "observed" => run.coverage.counted("handovers").filter(|&count| count > 0),
        _ => leader_changes(&run.coverage),
    }
}

/// The checker's description of a count.
pub fn metric_description(property: &str, count: &Count) -> Option<&'static str> {
    let mut declared = checkers::find(property)?.counts().iter();
    let metric = declared.find(|metric| metric.is_of(count));
    metric.map(|metric| metric.about)
}

/// Formats a count for reports.
pub trait FormatCount {
    /// The count's title: `overlap max`, `write ok, n1`.
    fn title(&self) -> String;

    /// The number with its unit: `1.24 s`, `97 %`, `48,210`.
    fn formatted(&self) -> String;
}

impl FormatCount for Count {
    fn title(&self) -> String {
        let name = display_label(&self.name);
        match &self.of {
            Some(of) => format!("{name}, {of}"),
            None => name,
        }
    }

    fn formatted(&self) -> String {
        match self.unit {
            Unit::Number => format_thousands(self.number),
            Unit::Ms => format_duration_ms(self.number),
            Unit::Percent => format!("{} %", self.number),
        }
    }
}

/// The display label for a count's stored name.
fn display_label(name: &str) -> String {
    let plain = match name {
        "acts_in_anothers_hold" => "actions while another client held the lock",
        "guarded_ok" => "protected writes accepted",
        "certain" => "definitely applied",
        "faults_landed" => "faults verified",
        "given_early" => "granted before expiry",
        "refused_after_max" => "latest refusal",
        "by_faults" => "caused by faults",
        "longest_gap" => "longest unexcused gap",
        "by_host" => "caused by the host",
        other => other,
    };
    plain.replace('_', " ")
}

/// Whether two counts have the same name and refer to the same node or function.
pub fn is_same_metric(one: &Count, other: &Count) -> bool {
    (&one.name, &one.of) == (&other.name, &other.of)
}

/// Whether `count` is the number of episodes whose total duration is `time`.
fn is_episode_count_of(count: &Count, time: &Count) -> bool {
    time.unit == Unit::Ms && count.name.strip_suffix("_episodes") == Some(&time.name)
}

/// Formats all counts in one line, with related counts grouped: `keys 2, ops (read 26, write 17),
/// overlapping holders: 7.82 s in 2 episodes`.
pub fn format_all(counts: &[Count]) -> String {
    let mut parts: Vec<String> = Vec::new();
    for (at, count) in counts.iter().enumerate() {
        let before = &counts[..at];
        let is_listed = match &count.of {
            Some(_) => format_per_node_or_function(&count.name, before)
                .next()
                .is_some(),
            None => before
                .last()
                .is_some_and(|last| is_episode_count_of(count, last)),
        };
        // The account states its parts in words.
        if is_listed || count.name == "gap_part" {
            continue;
        }
        let episodes = counts
            .get(at + 1)
            .filter(|next| is_episode_count_of(next, count));
        parts.push(match (&count.of, episodes) {
            (Some(_), _) => {
                let each = format_per_node_or_function(&count.name, counts);
                let each: Vec<String> = each.collect();
                format!("{} ({})", display_label(&count.name), each.join(", "))
            }
            (None, Some(episodes)) => match episodes.number {
                0 => format!("{}: none", count.title()),
                1 => format!("{}: {} in 1 episode", count.title(), count.formatted()),
                _ => {
                    let (time, episodes) = (count.formatted(), episodes.formatted());
                    format!("{}: {time} in {episodes} episodes", count.title())
                }
            },
            (None, None) => format!("{} {}", count.title(), count.formatted()),
        });
    }
    parts.join(", ")
}

/// Formats the counts of this name for each node or function: `read 26`.
fn format_per_node_or_function<'a>(
    name: &'a str,
    counts: &'a [Count],
) -> impl Iterator<Item = String> + 'a {
    let named = counts.iter().filter(move |count| count.name == name);
    named.filter_map(|count| Some(format!("{} {}", count.of.as_ref()?, count.formatted())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_is_shown_with_its_unit() {
        for (count, title, formatted) in [
            (Count::ms("overlap", 1240), "overlap", "1.24 s"),
            (
                Count::number("stale_accepted", 3000),
                "stale accepted",
                "3,000",
            ),
            (
                Count::percent("write_ok", 97, 100).of("n1"),
                "write ok, n1",
                "97 %",
            ),
        ] {
            assert_eq!(count.title(), title);
            assert_eq!(count.formatted(), formatted);
        }
    }

    #[test]
    fn related_counts_are_grouped() {
        let line = format_all(&[
            Count::number("keys", 2),
            Count::number("ops", 26).of("read"),
            Count::number("fails", 0).of("read"),
            Count::number("ops", 1700).of("write"),
            Count::ms("gap", 12),
        ]);
        assert_eq!(
            line,
            "keys 2, ops (read 26, write 1,700), fails (read 0), gap 12 ms"
        );
        let overlap = |ms, episodes| {
            format_all(&[
                Count::number("grants", 3),
                Count::ms("overlapping_holders", ms),
                Count::number("overlapping_holders_episodes", episodes),
                Count::number("terms", 1),
            ])
        };
        assert_eq!(
            overlap(7820, 2),
            "grants 3, overlapping holders: 7.82 s in 2 episodes, terms 1"
        );
        assert_eq!(
            overlap(0, 0),
            "grants 3, overlapping holders: none, terms 1"
        );
    }
}
