//! `status`: sends no requests. The history consists of the leaders that the servers report.

use crate::declaration::Declaration;
use crate::observed;
use crate::spec::WorkloadSpec;
use crate::workload::STATUS;

const DETAILS: &str = "\
This is the default workload. Its client needs only the function `status`. To pass, a run must see a
leader before the first fault and at the end.
";

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: STATUS,
    about: "Only records the leaders that servers report; detects split brain, crashes and bad log lines.",
    details: DETAILS,
    declaration: |_| Declaration {
        min_ok: Some(0),
        ..Declaration::default()
    },
    checkers: |_| vec!["split-brain", "coverage"],
    ..observed::WORKLOAD
};
