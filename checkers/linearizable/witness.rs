//! A fast, incomplete search for one linearization, for models whose steps are expensive and whose
//! effects are unknown.
//!
//! It goes depth first, uses as few indeterminate operations as it can, and backtracks only within
//! a window behind its deepest point. What it finds is a linearization; a failure proves nothing.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::rc::Rc;

use rustc_hash::FxHashSet;
use verdict::Budget;

use crate::machine::NEVER;
use crate::model::{Model, Timed};

/// For each attempt: by how many operations it may backtrack, and how many steps it may take
/// without getting further.
const ATTEMPTS: [(usize, u64); 2] = [(24, 20_000), (400, 200_000)];
/// How many state changes before a dead end are reported.
const CHANGES_SHOWN: usize = 5;

/// The furthest point of a failed search.
pub(crate) struct DeadEnd<S> {
    /// The index of the next operation to complete, which could not be placed.
    pub(crate) op: usize,
    /// The state before it.
    pub(crate) state: S,
    /// The last operations that changed the state, each with the state after it, newest first.
    pub(crate) changes: Vec<(usize, S)>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Configuration<S> {
    state: S,
    /// How many of the completed operations have been invoked.
    invoked: usize,
    /// Those of them that have not taken effect, in completion order.
    pending: Vec<usize>,
    /// The indeterminate operations that have taken effect, sorted.
    used: Rc<[usize]>,
}

struct Node<S> {
    configuration: Rc<Configuration<S>>,
    /// The previous node, and the operation that led here.
    from: Option<(usize, usize)>,
}

/// A step to try: the cheapest first, then the deepest, then the newest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Choice {
    used: Reverse<usize>,
    depth: usize,
    node: usize,
    /// An index into the pending operations, followed by the indeterminate ones.
    candidate: usize,
}

struct Search<'a, M: Model> {
    model: &'a M,
    ops: &'a [Timed<M::Op>],
    completed: Vec<usize>,
    indeterminate: Vec<usize>,
    nodes: Vec<Node<M::State>>,
    seen: FxHashSet<Rc<Configuration<M::State>>>,
    choices: BinaryHeap<Choice>,
}

/// Looks for a linearization of `ops`, which are sorted by invocation. `None` if there is one.
pub(crate) fn find_dead_end<M: Model>(
    model: &M,
    ops: &[Timed<M::Op>],
    budget: &Budget,
) -> Option<DeadEnd<M::State>> {
    let mut dead_end = None;
    for (window, patience) in ATTEMPTS {
        let (indeterminate, completed) = (0..ops.len()).partition(|&at| ops[at].ret == NEVER);
        let mut search = Search {
            model,
            ops,
            completed,
            indeterminate,
            nodes: Vec::new(),
            seen: FxHashSet::default(),
            choices: BinaryHeap::new(),
        };
        let furthest = search.run(window, patience, budget)?;
        dead_end = Some(search.dead_end(furthest));
    }
    dead_end
}

impl<M: Model> Search<'_, M> {
    /// Returns the furthest node, or `None` if every completed operation has taken effect.
    fn run(&mut self, window: usize, patience: u64, budget: &Budget) -> Option<usize> {
        let start = Configuration {
            state: self.model.initial(),
            invoked: 0,
            pending: Vec::new(),
            used: Rc::new([]),
        };
        self.add_node(start, None);
        let (mut furthest, mut deepest, mut idle_steps) = (0, 0, 0);
        let mut horizon = self.horizon(0)?;
        while let Some(choice) = self.choices.pop() {
            if choice.depth + window < deepest {
                continue;
            }
            idle_steps += 1;
            let bytes = (self.nodes.len() * 200) as u64;
            if idle_steps > patience || budget.spend(1).and(budget.hold(bytes)).is_err() {
                break;
            }
            let Some((node, depth)) = self.try_choice(choice) else {
                continue;
            };
            let reached = self.horizon(node)?;
            if reached > horizon {
                (furthest, horizon) = (node, reached);
            }
            if depth > deepest {
                (deepest, idle_steps) = (depth, 0);
            }
        }
        Some(furthest)
    }

    /// The event index of a node's next completion; `None` if there is none.
    fn horizon(&self, node: usize) -> Option<u32> {
        let next = self.nodes[node].configuration.pending.first()?;
        Some(self.ops[*next].ret)
    }

    /// Takes a step, and queues the node's next one. Returns the new node and its depth, if any.
    fn try_choice(&mut self, choice: Choice) -> Option<(usize, usize)> {
        let from = self.nodes[choice.node].configuration.clone();
        let horizon = self.horizon(choice.node)?;
        let invoked = (self.indeterminate).partition_point(|&at| self.ops[at].call < horizon);
        let candidate = choice.candidate + 1;
        if candidate < from.pending.len() + invoked {
            let used = Reverse(from.used.len() + usize::from(candidate >= from.pending.len()));
            self.choices.push(Choice {
                used,
                candidate,
                ..choice
            });
        }
        let mut next = (*from).clone();
        let op = match choice.candidate.checked_sub(from.pending.len()) {
            None => next.pending.remove(choice.candidate),
            Some(from_newest) => {
                let op = self.indeterminate[invoked - 1 - from_newest];
                let at = from.used.binary_search(&op).err()?;
                next.used = [&from.used[..at], &[op], &from.used[at..]].concat().into();
                op
            }
        };
        next.state = self.model.step(&from.state, &self.ops[op].op)?;
        if self.ops[op].ret == NEVER && next.state == from.state {
            return None;
        }
        self.add_node(next, Some((choice.node, op)))
    }

    fn add_node(
        &mut self,
        mut configuration: Configuration<M::State>,
        from: Option<(usize, usize)>,
    ) -> Option<(usize, usize)> {
        let (ops, pending) = (self.ops, &mut configuration.pending);
        for &op in &self.completed[configuration.invoked..] {
            if (pending.first()).is_some_and(|&next| ops[next].ret < ops[op].call) {
                break;
            }
            let at = pending.partition_point(|&other| ops[other].ret < ops[op].ret);
            pending.insert(at, op);
            configuration.invoked += 1;
        }
        let (node, depth) = (self.nodes.len(), configuration.invoked - pending.len());
        let configuration = Rc::new(configuration);
        self.seen.insert(configuration.clone()).then_some(())?;
        self.choices.push(Choice {
            used: Reverse(configuration.used.len()),
            depth,
            node,
            candidate: 0,
        });
        self.nodes.push(Node {
            configuration,
            from,
        });
        Some((node, depth))
    }

    fn dead_end(&self, node: usize) -> DeadEnd<M::State> {
        let state = |node: usize| self.nodes[node].configuration.state.clone();
        let path = std::iter::successors(Some(node), |&node| Some(self.nodes[node].from?.0));
        let changes = path.filter_map(|node| {
            let (before, op) = self.nodes[node].from?;
            (state(before) != state(node)).then(|| (op, state(node)))
        });
        DeadEnd {
            op: self.nodes[node].configuration.pending[0],
            state: state(node),
            changes: changes.take(CHANGES_SHOWN).collect(),
        }
    }
}
