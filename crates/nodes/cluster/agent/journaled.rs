//! What the fault journal records of a request to the agent.

use crate::actions::Stage;
use crate::journal::{Change, ServiceState};
use crate::protocol::{Request, service_and_program};

/// The change that a request to the agent of `node` makes if it succeeds.
pub(super) fn change_of(node: &str, request: &Request) -> Option<Change> {
    use ServiceState::{Killed, Paused, Skewed};
    let (service, state, active) = match request {
        Request::Freeze { service } => (service, Paused, true),
        Request::Thaw { service } => (service, Paused, false),
        Request::Kill { service, .. } | Request::Stop { service, .. } => (service, Killed, true),
        Request::Start { spec } | Request::Spawn { spec, .. } => (&spec.name, Killed, false),
        Request::Skew { service, offset_ns } => (service, Skewed, *offset_ns != 0),
        Request::Unskew { service } => (service, Skewed, false),
        Request::Act(call) if matches!(call.stage, Stage::Install | Stage::Heal) => (
            call.services.first()?,
            ServiceState::Faulted,
            call.stage == Stage::Install,
        ),
        _ => return None,
    };
    Some(Change::Service {
        node: node.to_owned(),
        service: service_and_program(service).0.to_owned(),
        state,
        active,
    })
}
