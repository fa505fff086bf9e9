//! Client workloads, and the generator combinators that they are built from.
//!
//! A [`Workload`] defines a generator, its operations, and the properties that its histories can be
//! checked for. To add one, create its file and register it in [`WORKLOADS`]. The combinators are
//! in [`generator`], a runner polls a [`Driver`], and [`simulate`] tests workloads without a
//! cluster.

pub mod client_checks;
pub mod docs;
pub mod driver;
pub mod generator;
pub mod simulate;
pub mod user;

mod append;
mod bank;
mod clients;
mod combine;
mod command;
mod conversation;
mod counter;
mod declaration;
mod error;
mod herd;
mod holder;
mod ids;
mod job;
mod leader;
mod lock;
mod message_log;
mod names;
mod observed;
mod queue;
mod readers;
mod register;
mod set;
mod spec;
mod status;
mod tablets;
mod transactions;
mod watch;
mod workload;
mod wr;

pub use combine::{Combined, PHASE, combine, combined_placement};
pub use conversation::{CONVERSATION, FAULT_BEGAN, HOLDER_GRANT, SCRIPTS, TAKES_OVER};
pub use declaration::Declaration;
pub use driver::{Driver, Step};
pub use error::Error;
pub use generator::Generator;
pub use holder::LATE_GRANT;
pub use holder::{CLIENT_EXITED, FAULT_ENDED, HANDOVER_DELAY_NS, TARGETED, is_grant, is_loss};
pub use names::intern;
pub use random;
pub use workload::{COMMAND, HOLDER_KEY, OBSERVED, Placement, STATUS, Setup, Vault, Workload};

/// All workloads, in the order in which they are listed.
pub static WORKLOADS: &[&dyn Workload] = &[
    &lock::WORKLOAD,
    &leader::WORKLOAD,
    &job::WORKLOAD,
    &tablets::WORKLOAD,
    &herd::WORKLOAD,
    &register::WORKLOAD,
    &set::WORKLOAD,
    &ids::WORKLOAD,
    &counter::WORKLOAD,
    &watch::WORKLOAD,
    &append::WORKLOAD,
    &wr::WORKLOAD,
    &bank::WORKLOAD,
    &queue::WORKLOAD,
    &message_log::WORKLOAD,
    &observed::WORKLOAD,
    &status::WORKLOAD,
    &command::WORKLOAD,
    &conversation::WORKLOAD,
];

/// The workloads that send requests through a client until a time limit.
pub fn driven() -> impl Iterator<Item = &'static dyn Workload> {
    WORKLOADS
        .iter()
        .copied()
        .filter(|workload| ![OBSERVED, STATUS, COMMAND, CONVERSATION].contains(&workload.name()))
}

/// The workload with this name.
pub fn find(name: &str) -> Option<&'static dyn Workload> {
    WORKLOADS
        .iter()
        .copied()
        .find(|workload| workload.name() == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use params::Params;
    use std::collections::BTreeSet;

    #[test]
    fn the_registry_matches_the_workload_files() {
        let directory = std::fs::read_dir(env!("CARGO_MANIFEST_DIR")).unwrap();
        let files: BTreeSet<String> = directory
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
            .filter(|path| {
                let text = std::fs::read_to_string(path).unwrap();
                text.lines()
                    .any(|line| line.starts_with("pub(crate) static WORKLOAD:"))
            })
            .map(|path| {
                path.file_stem()
                    .unwrap()
                    .to_string_lossy()
                    .replace('_', "-")
            })
            .collect();
        let listed: BTreeSet<String> = WORKLOADS
            .iter()
            .map(|workload| workload.name().to_owned())
            .collect();
        assert_eq!(files, listed);
        assert_eq!(listed.len(), WORKLOADS.len(), "a name is listed twice");
    }

    #[test]
    fn the_defaults_are_valid_and_every_operation_is_declared() {
        for workload in driven() {
            let params = Params::resolve(workload.params(), []).unwrap();
            for param in workload.params() {
                param.check(&param.default()).unwrap();
            }
            workload.validate(&params).unwrap();
            assert_eq!(find(workload.name()).unwrap().name(), workload.name());

            let placement = workload.placement(&params);
            let setup = Setup::with_servers(3, placement.threads(), 1);
            let functions = workload.functions(&params);
            let generators = [
                Some(workload.generator(&params, &setup)),
                workload.final_generator(&params, &setup),
            ];
            for generator in generators.into_iter().flatten() {
                let trace = simulate::simulate(
                    generator,
                    setup.threads,
                    60_000_000_000,
                    simulate::imperfect(1_000_000),
                );
                assert!(!trace.events.is_empty());
                for event in trace.invocations() {
                    assert!(functions.iter().any(|(f, _)| *f == event.f), "{}", event.f);
                    assert!(event.server.is_none_or(|server| server < 3));
                }
            }
        }
    }

    /// A seed must keep producing the same operations, or old plans could not be replayed.
    #[test]
    fn traces_match_the_golden_files() {
        for workload in driven() {
            let params = Params::resolve(workload.params(), []).unwrap();
            let setup = Setup::with_servers(3, 3, 7);
            let model = simulate::imperfect(1_500_000);
            let generator = workload.generator(&params, &setup);
            let trace = simulate::simulate(generator, 3, 2_000_000_000, model);
            let lines: String = trace
                .events
                .iter()
                .take(80)
                .map(ToString::to_string)
                .collect();
            docs::assert_golden(&format!("workloads/golden/{}.txt", workload.name()), &lines);
        }
    }

    #[test]
    fn the_seed_determines_the_trace() {
        for workload in driven() {
            let params = Params::resolve(workload.params(), []).unwrap();
            let run = |seed| {
                let setup = Setup::with_servers(3, 3, seed);
                let generator = workload.generator(&params, &setup);
                simulate::simulate(generator, 3, 10_000_000_000, simulate::imperfect(1_000_000))
            };
            assert_eq!(run(1), run(1), "{}", workload.name());
            assert_ne!(run(1), run(2), "{}", workload.name());
        }
    }
}
