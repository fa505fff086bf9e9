//! The faults that a sweep tries at each message.

pub struct Column {
    pub name: &'static str,
    pub about: &'static str,
    pub fault: &'static str,
    /// The parameter `action` of the fault `message`.
    pub action: Option<&'static str>,
    /// The parameter `rivals` of the workload.
    pub rivals: &'static str,
    /// Whether the fault lasts for a third of the lease, instead of outlasting it.
    pub is_brief: bool,
    /// A fault on the whole client at a request would repeat the one at its reply.
    pub at_requests: bool,
    pub at_replies: bool,
}

const DELAY: Column = Column {
    name: "late",
    about: "the message arrives after the lease, while a rival holds the lock",
    fault: "message",
    action: Some("delay"),
    rivals: "stay",
    is_brief: false,
    at_requests: true,
    at_replies: true,
};

const PAUSE: Column = Column {
    name: "pause",
    about: "the client is paused for longer than the lease, and resumes while a rival holds the lock",
    fault: "freeze",
    action: None,
    at_requests: false,
    ..DELAY
};

pub const COLUMNS: &[Column] = &[
    Column {
        name: "reset",
        about: "the message is lost, and its connection is reset at once",
        action: Some("reset"),
        is_brief: true,
        ..DELAY
    },
    Column {
        name: "drop",
        about: "the message is lost, and its connection is silent for longer than the lease",
        action: Some("drop"),
        ..DELAY
    },
    // A library's retries hide a fault on one connection.
    Column {
        name: "down",
        about: "the server refuses the client for longer than the lease, from this request on",
        action: Some("refuse"),
        at_replies: false,
        ..DELAY
    },
    Column {
        name: "slow",
        about: "the reply is a third of a lease late, and no rival competes",
        rivals: "absent",
        is_brief: true,
        at_requests: false,
        ..DELAY
    },
    DELAY,
    Column {
        name: "late-free",
        about: "the request arrives after the lease, when the rivals have left",
        rivals: "leave",
        at_replies: false,
        ..DELAY
    },
    Column {
        name: "isolate",
        about: "all connections of the client stall for longer than the lease",
        action: Some("isolate"),
        at_requests: false,
        ..DELAY
    },
    PAUSE,
    Column {
        name: "pause-free",
        about: "the client is paused likewise, and resumes when the rivals have left",
        rivals: "leave",
        ..PAUSE
    },
    Column {
        name: "kill",
        about: "the client is killed",
        fault: "kill",
        ..PAUSE
    },
];
