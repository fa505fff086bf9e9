//! Which functions of a user's workload its built-in model and checkers examine.

use checkers::Functions;
use history::{Header, Meaning};
use serde_json::{Map, Value, json};

use super::CellWorkload;
use crate::definitions::suite::Cell;
use crate::definitions::suite::user_workloads::find_user_workload;
use support::check::parts::sees_all_workloads;

const READS: &str = "reads";

impl Cell {
    /// The header parameters of a workload, with the further reads that its register model checks.
    pub fn workload_header_params(&self, one: &CellWorkload) -> Map<String, Value> {
        let mut params = one.workload.header_params(&one.params);
        let assumed = find_user_workload(&self.system, one.name()).map(|own| &own.assumed_reads);
        if let Some(assumed) =
            assumed.filter(|it| !it.is_empty() && !self.checks.checker_params.contains_key(READS))
        {
            params.extend(
                [READS, checkers::ASSUMED_READS].map(|name| (name.to_owned(), json!(assumed))),
            );
        }
        params
    }

    /// The reads of a user's workload whose results none of these built-in checkers examines.
    pub fn unchecked_reads(&self, one: &CellWorkload, checkers: &[&str]) -> Vec<&'static str> {
        let mut header = Header::new(one.name(), &[]);
        header.params = self.workload_header_params(one);
        header.params.extend(self.checks.checker_params.clone());
        let listed = header.params.get(READS).and_then(Value::as_array);
        let is_checked = |f: &str| {
            let own = checkers.iter().filter(|name| !sees_all_workloads(name));
            own.filter_map(|name| checkers::find(name)).any(|checker| {
                match checker.functions_of(&header) {
                    Functions::Named(names) => {
                        names.contains(&f) || listed.is_some_and(|all| all.contains(&f.into()))
                    }
                    _ => true,
                }
            })
        };
        let is_own = find_user_workload(&self.system, one.name()).is_some();
        let functions = one.workload.functions(&one.params).into_iter();
        functions
            .filter(|&(f, meaning)| is_own && meaning == Meaning::Read && !is_checked(f))
            .map(|it| it.0)
            .collect()
    }
}
