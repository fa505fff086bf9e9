//! `schism bench cluster`: measures the cost of network emulation, cluster startup and teardown.

use cluster::bench::{self, Effort};

use support::output;

/// Runs the benchmark and prints the results.
pub async fn measure() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    output::eprintln("measuring; this takes about half a minute");
    let report = bench::run(dir.path(), None, &Effort::default()).await?;
    output::line(report);
    Ok(())
}
