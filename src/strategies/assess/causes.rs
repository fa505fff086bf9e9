//! Explains a failure, mostly with the lines that the servers logged.

use deployments::configuration::Risk;
use regex::Regex;
use report::impact::format_time;
use systems::System;
use systems::secrets::excerpt;

use super::sample::Sample;
use crate::runner::logs::LogLine;
use support::sharing::logs::LOG_HEADING;

const QUOTES_MAX: usize = 3;
const QUOTE_CHARS: usize = 240;

/// The last line that matches each of the system's most telling patterns, after the name of its node.
pub fn quotes(system: &System, lines: &[LogLine]) -> Vec<String> {
    let patterns = [system.stuck_log(), system.bad_log(), system.cause_log()].concat();
    let mut quotes = Vec::new();
    for pattern in patterns {
        let pattern = Regex::new(&pattern).expect("the system has checked its patterns");
        let Some(line) = lines.iter().rfind(|line| pattern.is_match(&line.text)) else {
            continue;
        };
        let quote = format!("{}: {}", line.node, excerpt(line.text.trim(), QUOTE_CHARS));
        if !quotes.contains(&quote) {
            quotes.push(quote);
        }
    }
    quotes.truncate(QUOTES_MAX);
    quotes
}

/// The last lines of the log that follows the error of a failed start. A server that gives up says why at the end.
/// A timeout is followed by the logs of all servers, and their last lines need not explain it.
pub fn quotes_of_failed_start(error: &str) -> Vec<String> {
    let [_, log] = Vec::from_iter(error.split(LOG_HEADING))[..] else {
        return Vec::new();
    };
    let lines = Vec::from_iter(log.lines().map(str::trim).filter(|line| !line.is_empty()));
    let last = &lines[lines.len().saturating_sub(QUOTES_MAX)..];
    Vec::from_iter(last.iter().map(|line| excerpt(line, QUOTE_CHARS)))
}

/// Why a run shows a risk, as far as its history tells. The servers' lines have the details.
pub fn sentence(run: &Sample, risk: Risk) -> Option<String> {
    let impact = run.impact.as_ref()?;
    let has_fault = |name: &str| impact.faults.iter().any(|cause| cause.fault == name);
    let new_leader = impact.new_leader_ms.map(format_time);
    let has_two_leaders = impact.two_leaders_ms > Some(0);
    let text = match (risk, new_leader) {
        (Risk::LostWrites, _) if has_fault("power-loss") => {
            "The servers acknowledged writes before they were on any disk"
        }
        (Risk::LostWrites, _) if impact.lost_all => {
            "A server came back without its data and led the cluster, so no server kept what was written before"
        }
        (Risk::LostWrites, _) if has_two_leaders => {
            "The former leader went on acknowledging writes beside its successor, and the writes of one of them were discarded"
        }
        (Risk::LostWrites, Some(_)) => {
            "A leader acknowledged writes that the next leader did not have"
        }
        (Risk::LostWrites, None) => {
            "A server went on leading without writes that had been acknowledged"
        }
        (Risk::TwoLeaders, _) => {
            "The former leader did not stop before another server took over, and its clients could still reach it"
        }
        (Risk::NoRecovery, _) if run.never_resumed() => {
            "No server accepted writes again, although the fault was repaired"
        }
        (Risk::NoRecovery, _) => {
            "Writes resumed, but a server did not rejoin the cluster, which then tolerates one failure less"
        }
        (Risk::NoService, Some(time)) if impact.failover == Some(true) => {
            return Some(format!(
                "Another server led after {time}. The clients did not find it, or it refused or lost their writes"
            ));
        }
        (Risk::NoService, _) if impact.failover == Some(false) => {
            "A majority of the servers was running, but none of them took over from the leader"
        }
        (Risk::NoService, _) if has_fault("kill") => {
            "The servers that remained were too few to elect a leader, or to acknowledge a write"
        }
        (Risk::NoService, _) if impact.elections == Some(0) => {
            "The leader could not acknowledge writes, and no other server took over"
        }
        (Risk::NoService, _) => {
            "The fault left no server that could both lead and acknowledge writes"
        }
        (Risk::LongOutage, Some(time)) => {
            return Some(format!(
                "Another server led only after {time}, which the servers' timeouts decide"
            ));
        }
        (Risk::LongOutage, None) if !run.hit_leader() => {
            "The leader was not hit, but it acknowledged no write until it had given up on what had failed"
        }
        (Risk::LongOutage, None) => {
            "No other server took over, so writes waited until the leader could serve them again"
        }
        // The verdict of the run explains these.
        (
            Risk::DoneTwice
            | Risk::StaleWrite
            | Risk::LostWork
            | Risk::FailedCheck
            | Risk::ClientTimeout
            | Risk::NoStart
            | Risk::Violation,
            _,
        ) => {
            return None;
        }
    };
    Some(text.to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_successor_is_mentioned_only_if_it_took_over_during_the_fault() {
        let cause = |failover: bool| {
            let run = json!({
                "dir": "runs/a", "sentence": "", "version": "", "had_leader": true, "was_untouched": false,
                "has_failed_recovery": false,
                "outcome": "passed", "violations": [], "impact": { "failover": failover, "new_leader_ms": 5800 },
            });
            sentence(&serde_json::from_value(run).unwrap(), Risk::NoService).unwrap()
        };
        assert!(cause(true).contains("led after 5.8 s"));
        assert!(cause(false).contains("none of them took over"));
    }

    #[test]
    fn too_few_servers_are_blamed_only_if_some_were_killed() {
        let cause = |fault: &str| {
            let run = json!({
                "dir": "runs/a", "sentence": "", "version": "", "had_leader": true, "was_untouched": false,
                "has_failed_recovery": false,
                "outcome": "passed", "violations": [], "impact": { "faults": [{ "fault": fault }], "elections": 0 },
            });
            sentence(&serde_json::from_value(run).unwrap(), Risk::NoService).unwrap()
        };
        assert!(cause("kill").contains("too few"));
        assert!(cause("disk-full").contains("no other server took over"));
    }

    #[test]
    fn a_failed_start_is_explained_by_the_end_of_the_log() {
        let error = format!("n1: db exited\n{LOG_HEADING}\nstarting\nline 5\n\nport x\nbad port\n");
        assert_eq!(
            quotes_of_failed_start(&error),
            ["line 5", "port x", "bad port"]
        );
        assert!(quotes_of_failed_start("n1: db exited").is_empty());
    }

    #[test]
    fn no_server_is_blamed_for_a_timeout_because_its_log_comes_last() {
        let error = format!("not ready\nn1: db\n{LOG_HEADING}\nbad\nn2: db\n{LOG_HEADING}\nfine");
        assert!(quotes_of_failed_start(&error).is_empty());
    }

    #[test]
    fn a_redis_replica_is_stuck_only_if_its_password_is_refused() {
        let system = systems::find("redis-sentinel").unwrap();
        let stuck_log = regex::RegexSet::new(system.stuck_log()).unwrap();
        let aborted = "# MASTER aborted replication with an error:";
        for (line, is_stuck) in [
            (format!("{aborted} NOAUTH Authentication required."), true),
            (format!("{aborted} NOPERM no permissions"), true),
            ("# Unable to AUTH to MASTER: -WRONGPASS".to_owned(), true),
            (format!("{aborted} NOMASTERLINK Can't SYNC"), false),
            (format!("{aborted} LOADING Redis is loading"), false),
        ] {
            assert_eq!(stuck_log.is_match(&line), is_stuck, "{line}");
        }
    }

    #[test]
    fn the_most_telling_lines_come_first_and_repeats_count_once() {
        let lines = [
            ("n1", "# +sdown master main 10.0.0.1 6379"),
            ("n2", "* +reboot master main 10.0.0.1 6379"),
            (
                "n2",
                "# -failover-abort-not-elected master main 10.0.0.1 6379",
            ),
            (
                "n3",
                "# -failover-abort-not-elected master main 10.0.0.1 6379",
            ),
        ];
        let lines = lines.map(|(node, text)| LogLine {
            node: node.to_owned(),
            text: text.to_owned(),
        });
        assert_eq!(
            quotes(&systems::find("redis-sentinel").unwrap(), &lines),
            [
                "n3: # -failover-abort-not-elected master main 10.0.0.1 6379",
                "n2: * +reboot master main 10.0.0.1 6379",
            ]
        );
    }
}
