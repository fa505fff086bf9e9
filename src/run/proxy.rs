//! `schism proxy`: one address that follows the primary of a cluster, for drivers that take only one.
//!
//! Like the HAProxy of Patroni's own example, it closes its connections when another server takes over.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::sync::watch;

use super::accounts;
use support::output;

const ASK_EVERY: Duration = Duration::from_secs(1);
/// A server that freezes after it has accepted the connection never answers.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Serves on `port` until it is killed. The shell `command` prints the primary's `ip:port`.
pub async fn serve(port: u16, command: String) -> anyhow::Result<Infallible> {
    let (sender, mut primary) = watch::channel(None);
    tokio::spawn(async move {
        loop {
            if let Some(address) = ask(&command).await
                && *sender.borrow() != Some(address)
            {
                output::line(format_args!("the primary is {address}"));
                sender.send_replace(Some(address));
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    });
    // The open port tells the run that the application can start.
    primary.wait_for(Option::is_some).await?;
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await;
    let listener = listener.with_context(|| format!("cannot listen on port {port}"))?;
    loop {
        let (client, _) = listener.accept().await?;
        let mut primary = primary.clone();
        let address = (*primary.borrow_and_update()).context("there is no primary")?;
        tokio::spawn(async move {
            // Either way, the client sees its connection end.
            tokio::select! {
                _ = relay(client, address) => {}
                _ = primary.changed() => {}
            }
        });
    }
}

async fn ask(command: &str) -> Option<SocketAddr> {
    #[expect(clippy::disallowed_methods, reason = "it runs on a node")]
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).stdin(Stdio::null());
    let answer = tokio::time::timeout(ANSWER_WITHIN, shell.kill_on_drop(true).output());
    let output = answer.await.ok()?.ok()?;
    String::from_utf8_lossy(&output.stdout).trim().parse().ok()
}

async fn relay(mut client: TcpStream, address: SocketAddr) -> std::io::Result<()> {
    let mut server = TcpStream::connect(address).await?;
    // The server's account names only our own end of the connection.
    accounts::append(&json!({ "alias": server.local_addr()?, "client": client.peer_addr()? }))?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await?;
    Ok(())
}
