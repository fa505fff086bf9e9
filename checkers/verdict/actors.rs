//! Maps processes to client threads, and threads to nodes.
//!
//! A process ends after an indeterminate operation, and its thread continues as a new process whose
//! id is higher by the header's `threads`. The thread keeps its state, including any locks that its
//! client holds.

use history::{History, Process};
use rustc_hash::FxHashMap;

use crate::params::{Param, Takes};

/// The threads of a history, numbered in order of first use.
pub struct Actors {
    /// The thread of each process, by process id.
    of_process: Vec<u32>,
}

/// The header parameter that maps processes to threads.
pub const THREADS: Param = Param {
    name: "threads",
    takes: Takes::Count,
    default: "one thread per process",
    about: "number of client threads; a process's thread is its id modulo this",
};

/// The header parameter that maps threads to nodes.
pub const CLIENTS: Param = Param {
    name: "clients",
    takes: Takes::Map,
    default: "none",
    about: "the node of each thread, used to attribute client node faults",
};

impl Actors {
    /// Derives the threads from the header's `threads`.
    pub fn of(history: &History) -> Actors {
        let threads = client_thread_count(history);
        let mut number_of: FxHashMap<Process, u32> = FxHashMap::default();
        let of_process = processes(history).map(|process| {
            let next = u32::try_from(number_of.len()).unwrap_or(u32::MAX);
            *number_of
                .entry(first_process_of_thread(process, threads))
                .or_insert(next)
        });
        Actors {
            of_process: of_process.collect(),
        }
    }

    /// The thread of a process.
    pub fn of_process(&self, process: u32) -> u32 {
        self.of_process[process as usize]
    }

    /// Maps each possible fault target to the threads that it affects. A target is a process, or a
    /// client node from the header's `clients`.
    pub fn by_target(&self, history: &History) -> FxHashMap<String, Vec<u32>> {
        let mut by_target: FxHashMap<String, Vec<u32>> = FxHashMap::default();
        for (process, &actor) in processes(history).zip(&self.of_process) {
            let name = process.to_string();
            let node = node(history, process).map(|(node, _)| node.to_owned());
            for target in std::iter::once(name).chain(node) {
                let hit = by_target.entry(target).or_default();
                if !hit.contains(&actor) {
                    hit.push(actor);
                }
            }
        }
        by_target
    }
}

/// The client node of a process, from the header's `clients`, and whether it is the only client on
/// that node.
pub fn node<'h>(history: &'h History, process: &Process) -> Option<(&'h str, bool)> {
    let nodes = history.header.params.get("clients")?.as_object()?;
    let of_thread =
        || nodes.get(&first_process_of_thread(process, client_thread_count(history)).to_string());
    let node = nodes.get(&process.to_string()).or_else(of_thread)?;
    let is_alone = nodes.values().filter(|&other| other == node).count() == 1;
    node.as_str().map(|node| (node, is_alone))
}

fn processes(history: &History) -> impl Iterator<Item = &Process> {
    let ids = 0..u32::try_from(history.process_count()).unwrap_or(u32::MAX);
    ids.map(|id| history.process_name(id))
}

fn client_thread_count(history: &History) -> Option<u64> {
    let threads = history.header.param_u64("threads");
    threads.filter(|&threads| threads > 0)
}

/// The first process of this process's thread.
fn first_process_of_thread(process: &Process, threads: Option<u64>) -> Process {
    match (process, threads) {
        (Process::Number(number), Some(threads)) => Process::Number(number % threads),
        _ => process.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use testing::script;

    #[test]
    fn processes_map_to_their_threads_and_nodes() {
        let history = script::history(
            "lock",
            r#"
            param threads 3
            param clients {"0":"c1","1":"c2","2":"c1"}
            0-1 0 read x null -> 1
            0-1 1 read x null -> 1
            0-1 2 read x null -> 1
            2-3 4 read x null -> 1
            2-3 A read x null -> 1"#,
        );
        let actors = Actors::of(&history);
        let numbers: Vec<u32> = (0..5).map(|id| actors.of_process(id)).collect();
        assert_eq!(numbers, [0, 1, 2, 1, 3]);
        let hit = actors.by_target(&history);
        assert_eq!(hit["c1"], [0, 2]);
        assert_eq!(hit["c2"], [1]);
        assert_eq!(hit["A"], [3]);
        assert!(!hit.contains_key("n1"));
    }
}
