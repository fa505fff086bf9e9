//! A node's log on standard error: one line per event, with the time, level, node and message.

use std::fmt;

use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use crate::clock::timestamp;

/// Logs the events of level info and above from now on. A process has one log, so the first name stays.
pub fn start(node: &str) {
    let subscriber = tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .log_internal_errors(false)
        .event_format(Line {
            node: node.to_owned(),
        });
    let _ = subscriber.try_init();
}

struct Line {
    node: String,
}

impl<S, N> FormatEvent<S, N> for Line
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut line: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        write!(
            line,
            "{} {} {} ",
            timestamp(),
            event.metadata().level(),
            self.node
        )?;
        context.format_fields(line.by_ref(), event)?;
        writeln!(line)
    }
}
