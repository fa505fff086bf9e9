//! Fault injection: faults, targets, plans and the ledger.
//!
//! A [`Fault`] has a target and a duration. It is injected, verified, healed and verified as
//! healed, and each step records evidence in the ledger. The nemesis is independent of the system
//! under test: it resolves targets ("the leader", "a minority", "the link n1 -> n3") through
//! [`Targets`]. [`FAULTS`] is the registry. To add a fault, add a module and register it there;
//! other modules derive what they need from its declared [`Effect`].
//!
//! `plan.rs` validates a written plan ([`RawFault`]) or `random_plan.rs` generates one,
//! `capability.rs` rejects unsupported faults, and `engine.rs` runs the plan through
//! [`ClusterAccess`]. Dependencies run one way: `effect.rs` and `fault.rs` define a fault,
//! `strike.rs` is its view of the run and the cluster, and only the engine depends on everything.

mod access;
mod actions;
mod active_faults;
mod capability;
mod clock_jumps;
mod contact;
mod dense_plan;
mod deployment;
mod disk;
mod docs;
mod effect;
mod engine;
mod error;
mod event;
mod evidence;
mod fault;
mod faults;
mod injection;
mod installed;
mod ledger;
mod lifetime;
mod links;
mod live;
mod membership;
mod overlap;
mod param_kinds;
mod plan;
mod pods;
mod probe;
mod processes;
mod random_plan;
mod resolve;
mod routes;
mod run;
mod scripted;
mod shapes;
mod silence;
mod strike;
mod target;
mod timing;
mod trigger;
mod window;

pub use access::{ClusterAccess, ConsensusGroup, DropCounts, Targets};
pub use capability::{Capabilities, Capability, Lack, UnsupportedFaultError, refuse};
pub use cluster::actions::file_trigger::{FileCall, FileTrigger};
pub use contact::Contact;
pub use dense_plan::{DenseOptions, dense_plan};
pub use deployment::{Deployment, PodRemoval, Requirement};
pub use docs::markdown;
pub use effect::{ANY_EXIT, Effect};
pub use engine::{Nemesis, NemesisOutcome};
pub use error::Error;
pub use event::{NemesisEvent, Phase};
pub use evidence::{Evidence, Proof};
pub use fault::Fault;
pub use faults::{ALIASES, FAULTS, canonical_name, declared, find};
pub use injection::Injection;
pub use installed::Unhealed;
pub use ledger::{Entry, FaultOutcome, Ledger, Step, read_ledger};
pub use lifetime::{Every, Until};
pub use live::{OnCluster, Restart};
pub use plan::{Plan, PlannedFault, RawFault};
pub use random_plan::{Choices, sparse_plan};
pub use routes::Routes;
pub use run::{Clock, OnEvent};
pub use scripted::ScriptedFault;
pub use strike::Strike;
pub use target::{Roster, TargetKind, Zones};
pub use timing::Timing;
pub use trigger::{Occurrence, Occurrences, OpTrigger, OpType, Trigger, TriggerEvent};
