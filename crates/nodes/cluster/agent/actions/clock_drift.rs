//! Clock drift: the wall clock of a service's processes runs at a wrong rate. `../clock.rs` patches
//! the processes; this module measures the result.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::context::Context;
use crate::actions::clock_drift::ClockDrift;
use crate::actions::{ActionCall, ActionReport, Stage};
use crate::agent::clock::DRIFT_LEAD_NS;
use crate::error::Refusal;
use crate::journal::{self, Change, ServiceState};

/// The delays between clock readings. Measuring continues until the result rules out the true rate.
const WAITS_MS: [u64; 5] = [50, 200, 1000, 3000, 10_000];

pub(super) async fn run_stage(
    drift: &ClockDrift,
    node: &Context<'_>,
    call: &ActionCall,
) -> Result<ActionReport, Refusal> {
    let (services, percent) = (call.services.iter(), drift.percent);
    let summary = match call.stage {
        Stage::Prepare | Stage::Arm => "nothing to prepare".to_owned(),
        Stage::Install => {
            for service in services {
                node.skews.drift(service, percent).await?;
                record_in_journal(node, service, call.stage);
            }
            sleep(Duration::from_nanos(DRIFT_LEAD_NS.unsigned_abs())).await;
            format!("wall clocks were set to {percent}% of the true rate")
        }
        Stage::Verify | Stage::Recheck => {
            let rates = services.map(|service| measure_rates(drift, node, service));
            let rates = try_join_all(rates).await?.concat();
            return Ok(ActionReport {
                summary: format!(
                    "wall clocks run at {percent}% of the true rate ({} measured)",
                    rates.len()
                ),
                facts: rates.into(),
            });
        }
        Stage::Heal => {
            let healed = join_all(services.clone().map(|service| node.skews.unskew(service)));
            for (service, healed) in services.zip(healed.await) {
                healed?;
                record_in_journal(node, service, call.stage);
            }
            "wall clocks were restored".to_owned()
        }
        Stage::VerifyHealed => {
            for service in services {
                let clocks = node.skews.read_clocks(service).await?.processes;
                if clocks.iter().any(|clock| !clock.own) {
                    return Err(not_verified_error(service, "a clock is still patched"));
                }
            }
            "wall clocks are unpatched".to_owned()
        }
    };
    Ok(summary.into())
}

/// Measures the clock rate in every process of a service that survives the measurement.
async fn measure_rates(
    drift: &ClockDrift,
    node: &Context<'_>,
    service: &str,
) -> Result<Vec<Value>, Refusal> {
    let mut earlier = node.skews.sample_wall_clock(service).await?;
    let mut problem = "no process is running".to_owned();
    let mut mismatches = 0;
    for wait_ms in WAITS_MS {
        // An `exec` between two readings resets the clock, which can explain one mismatch.
        if earlier.is_empty() || mismatches > 1 {
            break;
        }
        sleep(Duration::from_millis(wait_ms)).await;
        let later = node.skews.sample_wall_clock(service).await?;
        let rates = later.iter().filter_map(|(process, second)| {
            let id = (process.pid, process.start_time);
            let (_, first) = earlier
                .iter()
                .find(|(old, _)| (old.pid, old.start_time) == id)?;
            let name = format!("{} ({})", process.command, process.pid);
            let Some((first, second)) = first.zip(*second) else {
                return Some(Err(format!("the clock of {name} is not patched")));
            };
            let rate = second.rate_percent_since(first);
            let (least, most) = (rate.start(), rate.end());
            let matches = rate.contains(&f64::from(drift.percent));
            mismatches += u32::from(!matches);
            Some(if matches && !rate.contains(&100.0) {
                Ok(json!({ "process": process, "percent": [least, most] }))
            } else {
                Err(format!(
                    "the clock of {name} runs at {least:.1}% to {most:.1}% of the true rate"
                ))
            })
        });
        match rates.collect::<Result<Vec<_>, _>>() {
            Ok(rates) if rates.is_empty() => {}
            Ok(rates) => return Ok(rates),
            Err(why) => problem = why,
        }
        earlier = later;
    }
    Err(not_verified_error(service, &problem))
}

fn not_verified_error(service: &str, why: &str) -> Refusal {
    Refusal::not_verified(format!("`{service}`: {why}"))
}

fn record_in_journal(node: &Context<'_>, service: &str, stage: Stage) {
    journal::record(|| Change::Service {
        node: node.name.to_owned(),
        service: service.to_owned(),
        state: ServiceState::Skewed,
        active: stage == Stage::Install,
    });
}
