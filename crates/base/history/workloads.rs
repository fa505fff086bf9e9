//! Histories in which several workloads ran at once. The functions of all but the first are
//! qualified with their workload's name, as in `set/add`.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{Header, History, HistoryBuilder, MEMBER_READ};

/// The header field that lists the [`WorkloadPart`]s.
const WORKLOADS: &str = "workloads";
/// The observer events that concern one workload, and are qualified like its functions.
const OBSERVED_PER_WORKLOAD: [&str; 3] = [MEMBER_READ, "replica-state", "group"];

/// Applies `find` to the history that each workload would have recorded alone, with the workload's
/// name if there are several. Event indices in the results are not those of `history`.
pub fn each_workload<T>(
    history: &History,
    mut find: impl FnMut(Option<&str>, &History) -> Vec<T>,
) -> Vec<T> {
    let parts = WorkloadPart::all_of(&history.header);
    if parts.is_empty() {
        return find(None, history);
    }
    // The checkers report a history that cannot be split.
    let found = parts
        .iter()
        .filter_map(|part| Some(find(Some(&part.name), &part.history(history).ok()?.0)));
    found.flatten().collect()
}

/// The name under which a history records a function of a further workload.
pub fn qualified_function(workload: &str, function: &str) -> String {
    format!("{workload}/{function}")
}

/// The workload that qualifies a function, if any, and the function's own name.
pub fn split_function(function: &str) -> (Option<&str>, &str) {
    let split = function.split_once('/');
    split.map_or((None, function), |(workload, own)| (Some(workload), own))
}

/// One of the workloads of a history.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct WorkloadPart {
    /// The workload's name.
    pub name: String,
    /// The checkers that see this workload's operations, and no others.
    pub checkers: Vec<String>,
    /// The header parameters that differ for these checkers; null removes one.
    pub params: Map<String, Value>,
}

impl WorkloadPart {
    /// The workloads in a header, in order; empty if there is only one.
    pub fn all_of(header: &Header) -> Vec<WorkloadPart> {
        let field = header.extra.get(WORKLOADS);
        let parsed = field.and_then(|field| Vec::deserialize(field).ok());
        parsed.unwrap_or_default()
    }

    /// Lists the workloads in a header.
    pub fn record(parts: &[WorkloadPart], header: &mut Header) {
        let field = serde_json::json!(parts);
        header.extra.insert(WORKLOADS.to_owned(), field);
    }

    /// The history that this workload would have recorded alone, and the index that each of its
    /// events has in `whole`.
    ///
    /// # Errors
    /// If the events of one process belong to several workloads.
    pub fn history(&self, whole: &History) -> Result<(History, Vec<usize>), crate::Error> {
        let mut header = whole.header.clone();
        let qualifier = (header.workload != self.name).then_some(self.name.as_str());
        header.workload.clone_from(&self.name);
        header.extra.remove(WORKLOADS);
        header.params.extend(self.params.clone());
        header.params.retain(|_, value| !value.is_null());
        let (mut builder, mut indices) = (HistoryBuilder::new(header), Vec::new());
        for event in whole.events() {
            let (workload, own) = split_function(event.f());
            let is_shared =
                event.is_nemesis() || event.is_observer() && !OBSERVED_PER_WORKLOAD.contains(&own);
            if is_shared || workload == qualifier {
                let mut copy = event.to_event();
                if !is_shared {
                    own.clone_into(&mut copy.f);
                }
                builder.push(&copy)?;
                indices.push(event.index());
            }
        }
        let mut history = builder.finish();
        history.damage.clone_from(&whole.damage);
        Ok((history, indices))
    }
}
