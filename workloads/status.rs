//! `status`: sends no requests. The history consists of the leaders that the servers report.

use crate::declaration::Declaration;
use crate::observed;
use crate::spec::WorkloadSpec;
use crate::workload::STATUS;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: STATUS,
    about: "Only records the leaders that servers report; detects split brain, crashes and bad log lines.",
    details: "The default workload of a cell; it has no clients. The client program needs only \
        `status`. A pass requires that a leader was reported before the first fault, and \
        again at the end of the run.\n",
    declaration: |_| Declaration {
        min_ok: Some(0),
        ..Declaration::default()
    },
    checkers: |_| vec!["split-brain", "coverage"],
    ..observed::WORKLOAD
};
