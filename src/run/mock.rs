//! `schism mock`: stands in for an HTTP API that an application calls, on a node of its own.
//!
//! It accepts every request, or passes it to the team's own mock, and logs one line for each.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};

use crate::base::error::error_text;
use crate::base::output;

const POLL: Duration = Duration::from_millis(50);
/// The state of a listening socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";

/// Serves on `port` until it is killed. With `forwards`, it waits for another program of this node to
/// listen, and passes every request to that.
pub async fn serve(port: u16, forwards: bool) -> anyhow::Result<Infallible> {
    let mut behind = None;
    while forwards && behind.is_none() {
        tokio::time::sleep(POLL).await;
        behind = listening_ports().first().copied();
    }
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await;
    let listener = listener.with_context(|| format!("cannot listen on port {port}"))?;
    loop {
        let (stream, caller) = listener.accept().await?;
        let handler = service_fn(move |request: Request<Incoming>| async move {
            // A query may have a key.
            let call = format!("{} {}", request.method(), request.uri().path());
            let answered = match behind {
                Some(port) => forward(request, port).await,
                None => accept(request).await,
            };
            let response = answered.unwrap_or_else(|error| {
                let mut response = Response::new(Full::from(error_text(error)));
                *response.status_mut() = StatusCode::BAD_GATEWAY;
                response
            });
            let status = response.status().as_u16();
            output::line(format_args!("{} {call} {status}", caller.ip()));
            Ok::<_, Infallible>(response)
        });
        // A real API finishes a request whose caller has gone.
        let mut server = hyper::server::conn::http1::Builder::new();
        let connection = server.half_close(true);
        tokio::spawn(connection.serve_connection(TokioIo::new(stream), handler));
    }
}

/// Answers with an object that has a new id, as most APIs do for what they have created.
async fn accept(request: Request<Incoming>) -> anyhow::Result<Response<Full<Bytes>>> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    request.into_body().collect().await?;
    let id = COUNT.fetch_add(1, Ordering::Relaxed) + 1;
    let response = Response::builder().header(CONTENT_TYPE, "application/json");
    Ok(response.body(Full::from(format!(r#"{{"id":"{id}"}}"#)))?)
}

async fn forward(request: Request<Incoming>, port: u16) -> anyhow::Result<Response<Full<Bytes>>> {
    let stream = TcpStream::connect(("localhost", port)).await?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    let body = body.collect().await?.to_bytes();
    Ok(Response::from_parts(head, Full::new(body)))
}

/// The TCP ports on which this node listens. A team's mock often has a fixed one.
fn listening_ports() -> BTreeSet<u16> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"];
    let text = String::from_iter(tables.map(|it| std::fs::read_to_string(it).unwrap_or_default()));
    let port_of = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        [_, local, _, LISTENING, ..] => u16::from_str_radix(local.rsplit(':').next()?, 16).ok(),
        _ => None,
    };
    text.lines().filter_map(port_of).collect()
}
