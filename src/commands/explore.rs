//! `schism explore`: searches a system for bugs, without a suite.

mod discover;

use std::path::Path;
use std::time::Duration;

use cluster::Backend;
use params::shell;
use random::Seed;
use report::result::Exit;
use report::results::{short_id, wall_clock};

pub(in crate::commands) use self::discover::control_cell;
use super::prepare::HINT;
use super::{CommandResult, capture, exact_error, harness_error, parse_duration_flag, usage_error};
use crate::cli::ExploreArgs;
use crate::error::error_text;
use crate::explore::record::{SCHEMA, Search, Settings};
use crate::explore::scheduler::{self, Limits};
use crate::explore::space::Space;
use crate::explore::store::{self, Store};
use crate::explore::{first_run, opening_sweep, publish};
use crate::{exact, interrupt, output};

/// Runs or resumes a search, and prints its findings.
pub async fn explore(args: ExploreArgs) -> CommandResult {
    let within_ns = parse_within(&args)?;
    if let Some(within) = &args.capture {
        capture::parse_within("--capture", within)?;
        exact::host::check_prerequisites().map_err(exact_error)?;
    }
    let interrupt = interrupt::listen();
    let (mut space, left_out) = discover::discover(&args).await?;
    let mut other_scenarios = discover::choose_scenarios(&args, &mut space)?;
    if let Some(exit) = *interrupt.borrow() {
        return Err(exit);
    }
    let new = new_search(&args, &space, left_out);
    let (mut store, mut search) = match find_earlier(&args, &new)? {
        Some(dir) => {
            let store = Store::open(&dir).map_err(usage_error)?;
            let mut search = store::read(&dir).map_err(harness_error)?;
            search.set_control(new.control);
            let current = space
                .base
                .checks
                .known
                .iter()
                .filter(|it| it.expires >= new.started.date_naive());
            search.set_known(current.cloned().collect());
            (store, search)
        }
        None => (
            Store::create(&args.results, &new).map_err(harness_error)?,
            new,
        ),
    };
    let first_run = match first_run::calibrate(&mut space, &args, &store.dir, &interrupt).await {
        Ok((run, left_out)) => {
            let removed = space.remove_inapplicable_scenarios();
            if let Some((name, why)) = removed.iter().find(|it| args.scenario.contains(&it.0)) {
                store.remove_scratch();
                return Err(usage_error(format_args!(
                    "the scenario `{name}` does not apply: {why}"
                )));
            }
            other_scenarios.extend(removed);
            search.describe_space(&space, left_out, other_scenarios);
            run
        }
        Err((exit, why)) => {
            store.remove_scratch();
            if let Some(signal) = *interrupt.borrow() {
                return Err(signal);
            }
            error_text(why)
                .lines()
                .map(report::printable)
                .enumerate()
                .for_each(|(at, line)| match at {
                    0 => output::error(line),
                    _ => output::eprintln(line),
                });
            output::eprintln("hint: `schism client-test` tries each function of a client");
            return Err(exit);
        }
    };
    let within = Duration::from_nanos(within_ns);
    let swept =
        opening_sweep::run(&space, (&mut search, &store), (&args, within), &interrupt).await;
    // Each run needs exclusive use of the SSH hosts, or of this host for its VMs.
    let is_exclusive = matches!(
        space.base.cluster.backend,
        Backend::Machines(_) | Backend::Guests(_)
    );
    let limits = Limits {
        within_ns,
        jobs: is_exclusive.then_some(1).or(args.jobs.map(usize::from)),
        fail_fast: args.fail_fast,
    };
    let result = scheduler::run(
        &space,
        &mut search,
        &mut store,
        (&limits, first_run),
        &interrupt,
    )
    .await;
    let exit = publish::conclude(&store.dir, &search);
    if let Some(within) = &args.capture {
        capture::capture_findings(&search, &store.dir, within, &args.results, &interrupt).await;
    }
    let failure = swept.and(result).err().map(error_text).map(harness_error);
    if failure.is_some() {
        output::eprintln(HINT);
    }
    // A violation outranks an interruption, which outranks everything else.
    Ok(match exit {
        Exit::Violation => exit,
        _ => (*interrupt.borrow()).or(failure).unwrap_or(exit),
    })
}

/// The time of `--within`, in nanoseconds.
pub(super) fn parse_within(args: &ExploreArgs) -> Result<u64, Exit> {
    let within_ns = parse_duration_flag("--within", Some(&args.within))?;
    within_ns
        .filter(|&ns| ns > 0)
        .ok_or_else(|| usage_error("--within: a search needs time; try `--within 10m`"))
}

fn new_search(args: &ExploreArgs, space: &Space, left_out: Vec<String>) -> Search {
    let system = &space.base.system;
    let nodes = Vec::from_iter(args.nodes.iter().map(u32::to_string));
    let lists = [
        ("system-param", &args.system_param),
        ("workload-param", &args.workload_param),
        ("checker-param", &args.checker_param),
        ("nodes", &nodes),
        ("workload", &args.workload),
        ("skip-workload", &args.skip_workload),
        ("fault", &args.fault),
        ("skip-fault", &args.skip_fault),
        ("scenario", &args.scenario),
        ("start-within", &Vec::from_iter(args.start_within.clone())),
        ("backend", &Vec::from_iter(args.backend.backend.clone())),
        ("image", &Vec::from_iter(args.backend.image.clone())),
        (
            "seed",
            &Vec::from_iter(args.seed.map(|seed| seed.to_string())),
        ),
        (
            "attach",
            &Vec::from_iter(args.attach.iter().map(|path| path.display().to_string())),
        ),
        (
            "known",
            &Vec::from_iter(args.known.iter().map(|path| path.display().to_string())),
        ),
    ];
    let options = lists.iter().flat_map(|(flag, values)| {
        let values = values.iter();
        values.map(move |value| format!("--{flag} {}", shell::quote(value)))
    });
    Search {
        schema: SCHEMA,
        id: short_id(),
        settings: Settings {
            system: system.name().to_owned(),
            installed: space.version.clone(),
            definition: system.folder().digest(),
            options: options.collect(),
        },
        run_id: args.run_id.clone(),
        shard: args.shard,
        seed: args.seed.unwrap_or_else(|| Seed::fresh().number()),
        started: wall_clock(),
        left_out,
        control: args.control.clone(),
        system_dir: system.directory().map(|dir| dir.display().to_string()),
        ..Search::default()
    }
}

/// The directory of the search that `--resume` or `--run-id` continues.
fn find_earlier(args: &ExploreArgs, new: &Search) -> Result<Option<std::path::PathBuf>, Exit> {
    if !args.resume && args.run_id.is_none() {
        return Ok(None);
    }
    let parent = store::searches_dir(&args.results, &new.settings.system);
    let read = |dir: &Path| store::read_head(dir).ok();
    let all = store::find(std::slice::from_ref(&parent)).into_iter();
    let mut same_shard: Vec<_> = all
        .filter_map(|dir| Some((read(&dir)?, dir)))
        .filter(|(old, _)| !old.is_merged && (&old.run_id, old.shard) == (&new.run_id, new.shard))
        .collect();
    same_shard.sort_by_key(|(old, _)| (old.settings == new.settings, old.started));
    match same_shard.pop() {
        Some((old, dir)) if old.settings == new.settings => Ok(Some(dir)),
        Some((old, dir)) => Err(usage_error(format_args!(
            "{} cannot be resumed: {}. Use its settings, or start a new search {}",
            dir.display(),
            match old.settings.options.join(" ") {
                _ if old.settings.options == new.settings.options => {
                    "the system's files or its version have changed".to_owned()
                }
                none if none.is_empty() => "it has no options".to_owned(),
                options => format!("its options are `{options}`"),
            },
            if args.run_id.is_some() {
                "with another `--run-id`"
            } else {
                "without `--resume`"
            },
        ))),
        None if args.resume => Err(usage_error(format_args!(
            "{} has no search to resume: check `--results`, `--shard` and `--run-id`, or leave \
             out `--resume`",
            parent.display()
        ))),
        None => Ok(None),
    }
}
