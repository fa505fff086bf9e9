//! `schism render`: generates a scheduler job for a sharded suite run. The job relies only on the
//! exit codes of `schism run --shard` and `schism merge`, so any other scheduler can do the same
//! (`docs/nights.md`).

use report::result::Exit;

use super::{CommandResult, usage_error};
use crate::cli::{RenderArgs, Scheduler};
use crate::output;

const SLURM: &str = include_str!("render/slurm.sh");
const GITHUB: &str = include_str!("render/github.yml");

pub fn render(args: &RenderArgs) -> CommandResult {
    let suite = super::read_suite(&args.spec)?;
    let cells = suite.cells.len();
    if args.shards == 0 || args.shards > cells {
        let cells = report::plural(cells as u64, "cell");
        return Err(usage_error(format_args!(
            "{} has {cells}: --shards must be between 1 and the number of cells",
            suite.name
        )));
    }
    let Some(spec) = args
        .spec
        .to_str()
        .filter(|spec| !spec.contains(char::is_control))
    else {
        return Err(usage_error(
            "the suite path must be valid UTF-8 without control characters",
        ));
    };
    let plain = |c: &char| c.is_ascii_alphanumeric() || "-_.".contains(*c);
    let job: String = "night-"
        .chars()
        .chain(suite.name.chars().filter(plain))
        .collect();
    let numbers: Vec<String> = (1..=args.shards).map(|number| number.to_string()).collect();
    let template = match args.scheduler {
        Scheduler::Slurm => SLURM,
        Scheduler::Github => GITHUB,
    };
    let file = [
        ("@NAME@", suite.name.replace("${{", "$ {{")),
        ("@JOB@", job.clone()),
        ("@FILE@", format!("{job}.sh")),
        ("@SHARDS@", args.shards.to_string()),
        ("@NUMBERS@", numbers.join(", ")),
        ("@SUITE@", format!("'{}'", spec.replace('\'', r"'\''"))),
        // JSON is YAML. GitHub evaluates `${{` in any string, so that becomes a literal.
        (
            "@SUITE_YAML@",
            serde_json::Value::from(spec.replace("${{", "${{ '${{' }}")).to_string(),
        ),
    ];
    // Substitute in one pass, so that inserted text is not expanded again.
    let (mut out, mut rest) = (String::new(), template);
    while let Some(start) = rest.find('@') {
        let (before, at) = rest.split_at(start);
        out.push_str(before);
        let (taken, text) = (file.iter())
            .find(|(name, _)| at.starts_with(name))
            .map_or((1, "@"), |(name, text)| (name.len(), text.as_str()));
        out.push_str(text);
        rest = &at[taken..];
    }
    output::print(out + rest);
    Ok(Exit::Passed)
}
