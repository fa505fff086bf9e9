//! Compares the functions of a client with those that a workload needs.

use params::{Param, ParamKind, Params};
use serde_json::{Value, json};
use systems::look::missing_functions;
use workloads::Workload;

/// The functions of a workload that are not in `client_functions`.
pub fn missing_workload_functions(
    client_functions: &[String],
    workload: &dyn Workload,
    params: &Params,
) -> Vec<&'static str> {
    let mut needed: Vec<_> = workload
        .functions(params)
        .into_iter()
        .map(|(f, _)| f)
        .collect();
    if workload.name() == workloads::STATUS {
        needed.push("status");
    }
    missing_functions(client_functions, needed, workload.vault(params).is_some())
}

/// Finds a parameter value with which the workload needs only `client_functions`.
pub fn find_param_avoiding_missing_functions(
    client_functions: &[String],
    workload: &dyn Workload,
    params: &Params,
) -> Option<(&'static str, Value)> {
    workload.params().iter().find_map(|param| {
        let suffices = |value: &Value| {
            let changed = Params::from_iter([(param.name.to_owned(), value.clone())]);
            let changed = params.merged(&changed);
            workload.validate(&changed).is_ok()
                && missing_workload_functions(client_functions, workload, &changed).is_empty()
        };
        Some((
            param.name,
            candidate_values(param).into_iter().find(suffices)?,
        ))
    })
}

/// The functions that a workload needs and the client lacks; empty if changing one parameter avoids
/// them all.
pub fn missing_required_functions(
    client_functions: &[String],
    workload: &dyn Workload,
) -> Vec<&'static str> {
    let defaults = Params::resolve(workload.params(), []).unwrap_or_default();
    match find_param_avoiding_missing_functions(client_functions, workload, &defaults) {
        Some(_) => Vec::new(),
        None => missing_workload_functions(client_functions, workload, &defaults),
    }
}
/// The default of a parameter, and the values that may turn an operation off.
pub fn candidate_values(param: &Param) -> Vec<Value> {
    let others = match param.kind {
        ParamKind::Bool(default) => vec![json!(!default)],
        ParamKind::Int { least, .. } => vec![json!(least)],
        ParamKind::Ratio(_) => vec![json!(0.0)],
        ParamKind::Duration { least, .. } => vec![json!(least)],
        ParamKind::Choice(words) => words.iter().map(|word| json!(word)).collect(),
        ParamKind::Text(_) => Vec::new(),
    };
    [vec![param.default()], others].concat()
}
