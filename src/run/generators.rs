//! The generators of a run's workloads, built-in or driven by programs.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::anyhow;
use futures_util::future::select_all;
use history::History;
use tokio::sync::Notify;
use workloads::Setup;
use workloads::generator::Generator;

use super::context::RunContext;
use super::generator_program::GeneratorProgram;
use crate::definitions::suite::CellWorkload;

pub(super) struct Generators {
    /// The program of each workload that has one.
    programs: Vec<Option<GeneratorProgram>>,
    /// Notified when a program has a new operation.
    pub wake: Arc<Notify>,
    /// The number of nemesis events so far, which the driver counts.
    pub fault_events: Arc<AtomicU64>,
}

fn setup_of(run: &RunContext, workload: &CellWorkload) -> Setup {
    Setup {
        servers: run.layout.servers.clone(),
        threads: workload.placement().threads(),
        seed: run.stream_seed("workload"),
    }
}

impl Generators {
    /// Starts the generator programs, in the run's copy of the system's directory.
    pub async fn start(run: &RunContext) -> anyhow::Result<Generators> {
        let mut programs = Vec::new();
        let wake = Arc::new(Notify::new());
        let dir = run.dir.join(run.cell.system_dir());
        for one in run.cell.workloads() {
            let setup = setup_of(run, &one);
            programs.push(match run.cell.generator_program(one.name()) {
                Some(command) => {
                    Some(GeneratorProgram::start(command, &dir, &one, &setup, wake.clone()).await?)
                }
                None => None,
            });
        }
        let fault_events = Arc::default();
        for program in programs.iter().flatten() {
            program.follow_faults(Arc::clone(&fault_events));
        }
        Ok(Generators {
            programs,
            wake,
            fault_events,
        })
    }

    /// The generator that runs until the time limit.
    pub fn main(&self, run: &RunContext) -> Box<dyn Generator> {
        let generator = self.combine(run, |one, setup, program| {
            Some(match program {
                Some(program) => program.generator(),
                None => one.workload.generator(&one.params, setup),
            })
        });
        generator.expect("every workload has a generator")
    }

    /// Whether the final reads depend on the history.
    pub fn need_history(run: &RunContext) -> bool {
        let workloads = run.cell.workloads();
        workloads
            .iter()
            .any(|one| one.declaration().rereads.is_some())
    }

    /// The generator that runs after healing, if any workload has one.
    pub fn final_reads(
        &self,
        run: &RunContext,
        history: Option<&History>,
    ) -> Option<Box<dyn Generator>> {
        self.combine(run, |one, setup, program| {
            if let Some(program) = program {
                return one.workload.final_reads_of(&program.used_keys(), setup);
            }
            let mut reads = one.workload.final_generator(&one.params, setup)?;
            if let (Some(reread), Some(history)) = (one.declaration().rereads, history) {
                let rereads = history::each_workload(history, |name, own| {
                    let is_own = name.is_none_or(|name| name == one.name());
                    Vec::from_iter(is_own.then(|| reread(&one.params, own)))
                });
                for more in rereads {
                    reads = reads.then(more).boxed();
                }
            }
            Some(reads)
        })
    }

    /// The request that shows whether the system has recovered, if the first workload has one.
    pub fn recovery_probe(&self, run: &RunContext) -> Option<Box<dyn Generator>> {
        self.combine(run, |one, _, _| one.workload.recovery_probe(&one.params))
    }

    /// Waits until a program fails, and describes the failure.
    pub async fn wait_for_failure(&self) -> String {
        let programs = self.programs.iter().flatten();
        let failures = Vec::from_iter(programs.map(|it| Box::pin(it.wait_for_failure())));
        if failures.is_empty() {
            std::future::pending().await
        } else {
            select_all(failures).await.0
        }
    }

    /// Waits for the programs' last answers, so that a hang shortly before the end is noticed.
    pub async fn wait_for_last_answers(&self) -> anyhow::Result<()> {
        let answered = async {
            while !self.programs.iter().flatten().all(|it| it.is_idle()) {
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            why = self.wait_for_failure() => Err(anyhow!(why)),
            () = answered => Ok(()),
        }
    }

    fn combine(
        &self,
        run: &RunContext,
        build: impl Fn(&CellWorkload, &Setup, Option<&GeneratorProgram>) -> Option<Box<dyn Generator>>,
    ) -> Option<Box<dyn Generator>> {
        let all = run.cell.workloads().into_iter().zip(&self.programs);
        let mut all = Vec::from_iter(all.map(|(one, program)| {
            let generator = build(&one, &setup_of(run, &one), program.as_ref());
            (one.name(), one.placement(), generator)
        }));
        if all.len() == 1 && run.cell.phases.is_empty() {
            return all.pop()?.2;
        }
        let has_any = all.iter().any(|one| one.2.is_some());
        has_any.then(|| workloads::combine(all).boxed())
    }
}
