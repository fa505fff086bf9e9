//! Client placement and routing parameters shared by several workloads.

use params::{Param, ParamKind, Params};

use crate::error::Error;
use crate::generator::Invocation;
use crate::spec::int_param_kind;
use crate::workload::{Placement, Setup};

pub(crate) const CLIENTS: Param = Param {
    name: "clients",
    kind: int_param_kind(3, 1..=100),
    about: "the number of client nodes, each running one client process; the default is raised \
        if more are needed to cover every server and lock",
};

pub(crate) const PROCESSES: Param = Param {
    name: "processes",
    kind: int_param_kind(2, 1..=1_000),
    about: "the number of threads on each client node; the default is raised if more are \
        needed to cover every server",
};

/// The `route` parameter, defaulting to one fixed server per thread.
pub(crate) const ROUTE_FIXED: Param = Param {
    name: "route",
    kind: ParamKind::Choice(&["fixed", "any"]),
    about: "whether each thread keeps one server, or the client chooses",
};

/// The `route` parameter, defaulting to any server of the client's choice.
pub(crate) const ROUTE_ANY: Param = Param {
    name: "route",
    kind: ParamKind::Choice(&["any", "fixed"]),
    about: ROUTE_FIXED.about,
};

/// The `rate` parameter, with this default.
pub(crate) const fn rate_param(default: u64) -> Param {
    Param {
        name: "rate",
        kind: int_param_kind(default, 0..=100_000),
        about: "operations per second across all clients, at random intervals; 0 is unlimited",
    }
}

/// The client placement given by the parameters [`CLIENTS`] and [`PROCESSES`].
pub(crate) fn placement(params: &Params) -> Placement {
    Placement {
        client_nodes: usize_param(params, CLIENTS.name),
        processes_per_node: usize_param(params, PROCESSES.name),
    }
}

/// The maximum number of client threads.
const THREADS_MAX: usize = 10_000;

/// Checks that [`CLIENTS`] times [`PROCESSES`] does not exceed the maximum number of threads.
pub(crate) fn validate_params(params: &Params) -> Result<(), Error> {
    let threads = placement(params).threads();
    if threads <= THREADS_MAX {
        return Ok(());
    }
    Err(Error::Param {
        name: PROCESSES.name,
        reason: format!("`processes` times `clients` is {threads}; the maximum is {THREADS_MAX}"),
    })
}

/// An integer parameter as a `usize`.
pub(crate) fn usize_param(params: &Params, name: &'static str) -> usize {
    usize::try_from(params.int(name)).unwrap_or(usize::MAX)
}

/// Maps threads to servers according to the parameter `route`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Route {
    /// The number of servers, if each thread uses a fixed one.
    fixed: Option<usize>,
}

impl Route {
    pub(crate) fn new(params: &Params, setup: &Setup) -> Route {
        let fixed = params.text("route") == "fixed" && !setup.servers.is_empty();
        Route {
            fixed: fixed.then_some(setup.servers.len()),
        }
    }

    pub(crate) fn server_for_thread(self, thread: usize) -> Option<usize> {
        self.fixed.map(|servers| thread % servers)
    }

    /// A function that routes each invocation to the server of its thread.
    pub(crate) fn invocation_router(
        self,
    ) -> impl Fn(Invocation) -> Invocation + Clone + Send + 'static {
        move |op| Invocation {
            server: self.server_for_thread(op.thread),
            ..op
        }
    }
}
