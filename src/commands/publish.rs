//! `schism publish` and `schism verify`.

use records::result::Exit;

use crate::commands::cli::{PublishArgs, VerifyArgs};
use crate::publish::{self, Options};
use support::error::Failure;
use support::output;

pub async fn publish(args: PublishArgs) -> Exit {
    let options = Options {
        out: args.out,
        disclose: args.disclose,
        logs: args.logs,
        history_bytes_max: args.history_max.saturating_mul(1024),
        permission: args.custom.permission(),
    };
    let published = publish::publish(&args.dirs, &options).await;
    published.map_or_else(Failure::print, |dir| {
        output::line(dir.display());
        Exit::Passed
    })
}

pub async fn verify(args: VerifyArgs) -> Exit {
    let verified = publish::verify(&args.report, args.custom.permission()).await;
    verified.unwrap_or_else(Failure::print)
}
