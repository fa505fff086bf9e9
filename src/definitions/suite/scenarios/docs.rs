//! The reference page of the scenarios.

use std::fmt::Write as _;

use super::{CATALOGUE, Need, built_in};

const INTRODUCTION: &str = include_str!("guide.md");

pub fn markdown() -> String {
    let mut page = format!(
        "<!-- Generated from `nemeses/scenarios.toml` by `schism docs --write docs`. -->\n\n{INTRODUCTION}"
    );
    for scenario in built_in() {
        let servers =
            (scenario.servers > 1).then(|| format!("at least {} servers", scenario.servers));
        let workload = scenario.needs.map(|need| match need {
            Need::Leases => "a workload with leases".to_owned(),
            Need::Reads => "a workload that reads".to_owned(),
        });
        let _ = write!(page, "\n## {}\n\n{}", scenario.name, scenario.about);
        let needs = Vec::from_iter(servers.into_iter().chain(workload));
        if !needs.is_empty() {
            let _ = write!(page, " The scenario needs {}.", needs.join(" and "));
        }
        let _ = writeln!(page, " Source: {}.\n\n```toml", scenario.source);
        if !scenario.workload_params.is_empty() {
            let params = toml::Value::from(scenario.workload_params.clone());
            let _ = writeln!(page, "workload-params = {params}");
        }
        page += "faults = [\n";
        for fault in &scenario.faults {
            let _ = writeln!(page, "    {},", &CATALOGUE[fault.span()]);
        }
        page += "]\n```\n";
    }
    page
}
