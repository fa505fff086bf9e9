//! The flags that enable conclave's seeded bugs, each modeled on a real bug.
//!
//! Each flag is read in exactly one place, which documents its behavior. This module lists the
//! real-world report behind each bug and the faults that expose it.

use clap::Args;

/// The bug flags of a node. With none set, the node is correct.
#[derive(Args, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Switches {
    /// Run elections without the pre-vote round
    #[arg(long)]
    pub no_prevote: bool,
    /// Do not step down as leader after losing the quorum
    #[arg(long)]
    pub no_check_quorum: bool,
    /// Serve reads on any node that claims leadership, without a quorum check
    #[arg(long)]
    pub stale_reads: bool,
    /// Acknowledge writes when the leader has appended them, before they are committed
    #[arg(long)]
    pub ack_before_commit: bool,
    /// Do not restore term and vote after a restart
    #[arg(long)]
    pub forget_vote: bool,
    /// Mint fencing tokens from an unreplicated per-node counter
    #[arg(long)]
    pub token_from_stale_state: bool,
    /// Measure leases with the wall clock
    #[arg(long)]
    pub wall_clock_leases: bool,
    /// Measure process pauses with the wall clock
    #[arg(long)]
    pub wall_clock_pauses: bool,
    /// Do not sync the log to disk
    #[arg(long)]
    pub no_fsync: bool,
    /// Hand out ids from an unreplicated per-node counter
    #[arg(long)]
    pub dup_ids: bool,
    /// Start every watch at the current revision, ignoring the requested one
    #[arg(long)]
    pub watch_gap: bool,
}

impl Switches {
    /// The names of the flags that are set.
    pub fn flags(&self) -> Vec<&'static str> {
        let all = [
            (self.ack_before_commit, "ack-before-commit"),
            (self.dup_ids, "dup-ids"),
            (self.forget_vote, "forget-vote"),
            (self.no_check_quorum, "no-check-quorum"),
            (self.no_fsync, "no-fsync"),
            (self.no_prevote, "no-prevote"),
            (self.stale_reads, "stale-reads"),
            (self.token_from_stale_state, "token-from-stale-state"),
            (self.wall_clock_leases, "wall-clock-leases"),
            (self.wall_clock_pauses, "wall-clock-pauses"),
            (self.watch_gap, "watch-gap"),
        ];
        all.into_iter()
            .filter(|(set, _)| *set)
            .map(|(_, flag)| flag)
            .collect()
    }
}

/// The seeded-bug flag of the protected resource.
#[derive(Args, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VaultSwitches {
    /// Accept every token, however old
    #[arg(long)]
    pub no_fencing: bool,
}

/// The description of one bug flag, for documentation and mutation tests.
#[derive(Clone, Copy, Debug)]
pub struct Switch {
    /// The flag on the command line, without its dashes.
    pub flag: &'static str,
    /// Whether the flag belongs to the protected resource rather than to a node.
    pub vault: bool,
    /// The real-world bug that the flag is modeled on.
    pub report: &'static str,
    /// The faults that expose the bug, and the resulting violation.
    pub shows: &'static str,
}

/// All bug flags.
pub static SWITCHES: &[Switch] = &[
    Switch {
        flag: "ack-before-commit",
        vault: false,
        report: "Redis Sentinel and NATS JetStream 2.9 losing acknowledged writes of an isolated leader",
        shows: "isolate or kill the leader under writes: acknowledged puts and set elements are lost",
    },
    Switch {
        flag: "dup-ids",
        vault: false,
        report: "id generators that cache a block on the leader without replicating the allocation",
        shows: "any leader change: the new leader issues duplicate ids",
    },
    Switch {
        flag: "forget-vote",
        vault: false,
        report: "PySyncObj before 0.3.16 (issues 84, 201, 202): term and vote lived in memory only",
        shows: "kill -9 all nodes (or any majority) and restart them, two or three times: terms start \
                again at 1 and a second node leads in a term that already had a leader",
    },
    Switch {
        flag: "no-check-quorum",
        vault: false,
        report: "etcd before check-quorum: a partitioned leader never steps down",
        shows: "isolate the leader: it claims leadership until the partition heals",
    },
    Switch {
        flag: "no-fencing",
        vault: true,
        report: "the paused lock holder in Kleppmann's 'How to do distributed locking', and \
         earlier in HBase",
        shows: "pause a lock holder for longer than its TTL: its next write is accepted",
    },
    Switch {
        flag: "no-fsync",
        vault: false,
        report: "NATS JetStream's lazy sync (Jepsen 2025), Galera with flush_log_at_trx_commit=0",
        shows: "power loss of a majority: acknowledged writes are lost",
    },
    Switch {
        flag: "no-prevote",
        vault: false,
        report: "etcd 3.4's default; the disruptive server of Cloudflare's outage of November 2020",
        shows: "a flapping or one-way partition of one link: repeated elections and leader changes",
    },
    Switch {
        flag: "stale-reads",
        vault: false,
        report: "etcd and Consul before quorum reads (Jepsen 2014)",
        shows: "pause or isolate the leader and write to the new one: the old leader serves \
         stale reads",
    },
    Switch {
        flag: "token-from-stale-state",
        vault: false,
        report: "fencing tokens from a local INCR that failover forgets (Redlock, Redis Sentinel)",
        shows: "any change of leader: tokens go backwards",
    },
    Switch {
        flag: "wall-clock-leases",
        vault: false,
        report: "leases measured with gettimeofday (CockroachDB and RethinkDB reports on jumping clocks)",
        shows: "set the leader's clock forward by a TTL: live sessions expire immediately",
    },
    Switch {
        flag: "wall-clock-pauses",
        vault: false,
        report: "Cloudflare's DNS at the leap second of 2017: a negative elapsed time made the \
         server panic",
        shows: "set a node's clock back, or heal a forward jump: the node panics and exits",
    },
    Switch {
        flag: "watch-gap",
        vault: false,
        report: "etcd and Kubernetes watches that lost events when they were resumed",
        shows: "resume a watch from a revision after a lost connection: the intervening events \
         are skipped",
    },
];

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, Command, FromArgMatches};

    fn long_flags(command: Command) -> Vec<String> {
        let mut flags: Vec<String> = command
            .get_arguments()
            .filter_map(|a| a.get_long().map(str::to_owned))
            .collect();
        flags.sort();
        flags
    }

    #[test]
    fn flags_lists_exactly_the_flags_that_are_set() {
        for switch in SWITCHES.iter().filter(|switch| !switch.vault) {
            let command = Switches::augment_args(Command::new("node"));
            let matches = command.get_matches_from(["node", &format!("--{}", switch.flag)]);
            let switches = Switches::from_arg_matches(&matches).unwrap();
            assert_eq!(switches.flags(), [switch.flag]);
        }
        assert!(Switches::default().flags().is_empty());
    }

    #[test]
    fn the_registry_matches_the_command_line_flags() {
        let listed = |vault| {
            let names = SWITCHES
                .iter()
                .filter(|s| s.vault == vault)
                .map(|s| s.flag.to_owned());
            names.collect::<Vec<_>>()
        };
        assert_eq!(
            listed(false),
            long_flags(Switches::augment_args(Command::new("node")))
        );
        assert_eq!(
            listed(true),
            long_flags(VaultSwitches::augment_args(Command::new("vault")))
        );
    }
}
