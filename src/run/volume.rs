//! Gives a cluster that has just started the `data` and the `bandwidth` of its cell.

use std::time::Duration;

use anyhow::{anyhow, bail};
use cluster::{Cluster, LinkPolicy};
use systems::protocol::{FILL, Hello};
use tokio::time::Instant;

use super::client_session::{ClientSession, RESPONSE_SLACK, Request, Response};
use super::clients::HELLO_WITHIN;
use super::context::RunContext;
use super::deploy::{self, Observers};
use super::observe::FURTHER_OBSERVER;

/// Every product accepts a value of this size with its default settings.
const PIECE_BYTES: u64 = 250_000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The links are limited last, because the data of a real cluster has arrived over a long time.
pub(super) async fn establish(
    run: &RunContext,
    cluster: &Cluster,
    client_script: &str,
    hello: &Hello,
    observers: &Observers,
) -> anyhow::Result<()> {
    let volume = run.cell.cluster.volume;
    if volume.data_bytes > 0 {
        fill(run, cluster, client_script, hello).await?;
        wait_until_ready(run, observers).await?;
    }
    if volume.bits_per_second.is_none() {
        return Ok(());
    }
    let policy = LinkPolicy {
        bits_per_second: volume.bits_per_second,
        ..LinkPolicy::CLEAR
    };
    let mut limits = cluster.network().clear_matrix();
    let servers = run.cell.roster_with_spares().servers;
    for from in &servers {
        for to in servers.iter().filter(|to| *to != from) {
            limits.set(from, to, policy)?;
        }
    }
    cluster.network().extend_baseline(&limits).await?;
    Ok(())
}

async fn fill(
    run: &RunContext,
    cluster: &Cluster,
    client_script: &str,
    hello: &Hello,
) -> anyhow::Result<()> {
    let node = deploy::find_node(cluster, &run.layout.clients[0])?;
    let mut spec = deploy::shell_service(FILL, client_script, run.cell.system.secrets());
    // The exit of a process with such a name is no failure.
    spec.name = format!("{FURTHER_OBSERVER}{FILL}");
    let started = ClientSession::start(node, &spec, hello, HELLO_WITHIN).await;
    let mut session = deploy::explain_client_start(node, FILL, started).await?;
    if !session.supports(FILL) {
        bail!(
            "`data` needs a client with the function `{FILL}`: see `schism docs client-protocol`"
        );
    }
    let total_bytes = run.cell.cluster.volume.data_bytes;
    let within = Duration::from_nanos(run.cell.times.start_within);
    let mut servers = run.layout.servers.clone();
    // The last piece is empty, which tells the client that the data is complete.
    for number in 0..=total_bytes.div_ceil(PIECE_BYTES) {
        let stored_bytes = total_bytes.min(number * PIECE_BYTES);
        let bytes = PIECE_BYTES.min(total_bytes - stored_bytes);
        if let Err(error) = store_piece(&mut session, &mut servers, number, bytes, within).await {
            let megabytes = stored_bytes / 1_000_000;
            bail!("the servers took only {megabytes} MB of the data: {error}");
        }
    }
    Ok(())
}

/// Tries the servers in turn, because only the leader may accept writes. The one that did stays first.
async fn store_piece(
    session: &mut ClientSession,
    servers: &mut [String],
    number: u64,
    bytes: u64,
    within: Duration,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + within;
    let mut first_error = None;
    loop {
        let request = Request {
            key: number.into(),
            value: bytes.into(),
            ..Request::to(&servers[0], FILL, REQUEST_TIMEOUT)
        };
        match session
            .call(&request, REQUEST_TIMEOUT + 2 * RESPONSE_SLACK)
            .await?
        {
            Response::Ok(_) => return Ok(()),
            Response::Fail(error) | Response::Info(error) => {
                let first_error = first_error.get_or_insert(error);
                if Instant::now() >= deadline {
                    return Err(anyhow!("{first_error}"));
                }
            }
        }
        servers.rotate_left(1);
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

/// Followers may still be receiving the data.
async fn wait_until_ready(run: &RunContext, observers: &Observers) -> anyhow::Result<()> {
    let deadline = Instant::now() + Duration::from_nanos(run.cell.times.start_within);
    for observer in observers {
        let mut observer = observer.lock().await;
        while let Err(error) = observer.check_ready(REQUEST_TIMEOUT).await {
            if Instant::now() >= deadline {
                let node = observer.node().name();
                bail!("{node} is not ready after the data was stored: {error}");
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }
    Ok(())
}
