//! Tells in order what happened in the run that shows a risk.

use checkers::impact::{Impact, Resumed};
use report::impact::{format_time, label, loss_text};

/// A line for each step, with its time since the fault began.
pub fn lines(impact: &Impact) -> Vec<String> {
    let begin_ms = impact.begin_ms;
    let mut steps = vec![(begin_ms, label(impact))];
    if let (Some(ms), Some(loss)) = (impact.first_lost_ms, loss_text(impact)) {
        steps.push((
            ms,
            format!(
                "the first of the writes that are later lost is acknowledged; lost in all: {loss}"
            ),
        ));
    }
    if let Some(ms) = impact.new_leader_ms {
        // Servers are only polled, so a new leader may serve writes before it is seen.
        steps.push((
            begin_ms + ms,
            "a poll shows that another server leads".to_owned(),
        ));
    }
    if let Some(ms) = impact.end_ms {
        let mut text = "the fault is repaired".to_owned();
        if let Some(ms) = impact.two_leaders_ms.filter(|&ms| ms > 0) {
            text += &format!(
                "; two leaders accepted writes for {} in all",
                format_time(ms)
            );
        }
        steps.push((ms, text));
    }
    if let Some(outage) = impact.worst_outage()
        && let Some(ms) = outage.begin_ms
    {
        // The outage is timed from the last write, which may just precede the fault.
        let loses_meanwhile = impact.first_lost_ms.is_some_and(|lost_ms| lost_ms >= ms);
        let start = if loses_meanwhile {
            "no write survives from here on"
        } else {
            "writes stop"
        };
        steps.push((ms.max(begin_ms), start.to_owned()));
        let end = match outage.resumed {
            Resumed::Never => "the run ends, and writes have not resumed",
            _ if loses_meanwhile => "writes survive again",
            _ => "writes resume",
        };
        steps.push((ms + outage.ms, end.to_owned()));
    }
    steps.sort_by_key(|step| step.0);
    let describe = |(ms, text): (u64, String)| {
        let seconds = (ms as f64 - begin_ms as f64) / 1000.0;
        format!("{seconds:+6.1} s  {text}")
    };
    steps.into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn steps_are_in_order_and_timed_from_the_fault() {
        let impact = json!({
            "faults": [{"fault": "kill", "target": "n1", "leader": "n1"}], "begin_ms": 2000, "end_ms": 9000,
            "new_leader_ms": 1500, "outage": {"begin_ms": 2100, "ms": 7400, "resumed": "after-repair"},
            "lost_writes": 3, "first_lost_ms": 1700,
        });
        let lines = lines(&serde_json::from_value(impact).unwrap());
        let starts = [
            "-0.3 s  the first of the writes",
            "+0.0 s  kill of leader n1",
            "+0.1 s  writes stop",
            "+1.5 s  a poll shows that another",
            "+7.0 s  the fault is repaired",
            "+7.5 s  writes resume",
        ];
        assert_eq!(lines.len(), starts.len());
        for (line, start) in lines.iter().zip(starts) {
            assert!(line.trim().starts_with(start), "{line}");
        }
    }
}
