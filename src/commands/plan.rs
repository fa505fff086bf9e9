//! `schism plan`: validates a suite and lists its cells without running them.

use records::result::Exit;
use serde_json::json;

use super::CommandResult;
use crate::commands::cli::PlanArgs;
use crate::definitions::backend;
use crate::definitions::suite::Cell;
use crate::run::preflight;
use support::{interrupt, output};

/// Lists the cells with their ids, which depend only on the suite.
pub async fn plan(args: &PlanArgs) -> CommandResult {
    let overrides = super::parse_params(&args.system_param, "--system-param")?;
    let suite = crate::definitions::suite::load_without_digest(&args.spec, &overrides)
        .map_err(super::spec_error)?;
    // The process is about to exit, and freeing thousands of cells would delay that.
    let suite = std::mem::ManuallyDrop::new(suite);
    let mut interrupt = interrupt::listen();
    let review = tokio::select! {
        review = preflight::clients::check_clients(&suite, !args.no_client) => review,
        // Dropping the review kills the client and deletes its directory.
        _ = interrupt.changed() => return Err(interrupt.borrow().unwrap_or(Exit::Interrupted)),
    };
    let warnings = suite.warnings.iter().map(ToString::to_string);
    for warning in warnings.chain(review.warnings) {
        output::eprintln(format_args!("warning: {warning}"));
    }
    if !review.errors.is_empty() {
        return Err(super::prepare::print_spec_errors(review.errors));
    }
    if args.json {
        let cells: Vec<serde_json::Value> = suite.cells.iter().map(cell_to_json).collect();
        output::line(json!({ "suite": suite.name, "jobs": suite.jobs, "cells": cells }));
        return Ok(Exit::Passed);
    }
    let rows = suite.cells.iter().map(|cell| {
        let expect = cell.checks.expect.as_ref().map(ToString::to_string);
        vec![
            cell.id.clone(),
            format!(
                "{} on {}",
                cell.workload_names().join(" + "),
                cell.system.name()
            ),
            params::format_ns(cell.times.time_limit),
            match (
                cell.nemesis.faults.len(),
                cell.nemesis.random_faults.is_empty(),
            ) {
                (count, true) => count.to_string(),
                (0, false) => "random".to_owned(),
                (count, false) => format!("{count} + random"),
            },
            expect.unwrap_or_default(),
        ]
    });
    super::print_table(&["cell", "test", "time limit", "faults", "expected"], rows);
    Ok(Exit::Passed)
}

fn cell_to_json(cell: &Cell) -> serde_json::Value {
    json!({
        "id": cell.id,
        "workload": cell.workload.name(),
        "workloads": cell.workload_names(),
        "system": cell.system.name(),
        "backend": backend::name_of(&cell.cluster.backend),
        "nodes": cell.cluster.nodes,
        "time_limit_ms": cell.times.time_limit / 1_000_000,
        "faults": cell.nemesis.faults.iter().map(|fault| fault.fault.name()).collect::<Vec<_>>(),
        "expect": cell.checks.expect.as_ref().map(ToString::to_string),
        "known": cell.checks.known,
    })
}
