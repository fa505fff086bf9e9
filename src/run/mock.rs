//! `schism mock`: stands in for an HTTP API that an application calls, on a node of its own.
//!
//! It accepts every request, or passes it to the team's own mock, and logs one line for each. Its account has
//! the calls that would have changed something in a real API.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::http::request::Parts;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use records::results::wall_clock;
use serde_json::{Map, Value, json};
use tokio::net::{TcpListener, TcpStream};

use super::accounts;
use support::error::error_text;
use support::output;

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
            let response = answer(request, caller, behind)
                .await
                .unwrap_or_else(|error| {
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

async fn answer(
    request: Request<Incoming>,
    caller: SocketAddr,
    behind: Option<u16>,
) -> anyhow::Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let response = match behind {
        Some(port) => forward(Request::from_parts(head.clone(), body.clone().into()), port).await?,
        None => accept()?,
    };
    if response.status().is_success() && !head.method.is_safe() && is_new(&head) {
        accounts::append(&effect_of(&head, &body, caller))?;
    }
    Ok(response)
}

/// A real API is assumed to honour an idempotency key.
fn is_new(head: &Parts) -> bool {
    static KEYS: Mutex<BTreeSet<Vec<u8>>> = Mutex::new(BTreeSet::new());
    let mut headers = head.headers.iter();
    let key = headers.find(|(name, _)| name.as_str().contains("idempotency"));
    let mut seen = KEYS.lock().unwrap_or_else(PoisonError::into_inner);
    key.is_none_or(|(_, key)| seen.insert([head.uri.path().as_bytes(), key.as_bytes()].join(&0)))
}

/// PUT, PATCH and DELETE change the resource at their path, and POST adds an item to it.
fn effect_of(head: &Parts, body: &[u8], caller: SocketAddr) -> Value {
    let path = head.uri.path();
    let is_form = (head.headers.get(CONTENT_TYPE)).is_some_and(|kind| {
        kind.as_bytes()
            .starts_with(b"application/x-www-form-urlencoded")
    });
    let mut fields = Map::new();
    let mut pairs = Vec::from_iter(form_urlencoded::parse(
        head.uri.query().unwrap_or_default().as_bytes(),
    ));
    match serde_json::from_slice(body) {
        Ok(Value::Object(object)) => fields = object,
        _ if is_form => pairs.extend(form_urlencoded::parse(body)),
        _ => pairs.push(("body".into(), String::from_utf8_lossy(body))),
    }
    fields.extend(
        pairs
            .into_iter()
            .map(|(name, value)| (name.into_owned(), value.into())),
    );
    let mut effect = json!({
        "client": caller,
        "time": wall_clock().timestamp_micros() as f64 / 1e6,
        "verb": head.method.as_str(),
        "path": path,
    });
    if head.method == Method::POST {
        fields.insert("path".to_owned(), path.into());
        effect["new"] = fields.into();
    } else {
        static RESOURCES: Mutex<BTreeMap<String, Value>> = Mutex::new(BTreeMap::new());
        let mut resources = RESOURCES.lock().unwrap_or_else(PoisonError::into_inner);
        effect["row"] = path.into();
        effect["new"] = json!((head.method != Method::DELETE).then_some(fields));
        effect["old"] = json!(resources.insert(path.to_owned(), effect["new"].clone()));
    }
    effect
}

/// Answers with an object that has a new id, as most APIs do for what they have created.
fn accept() -> anyhow::Result<Response<Full<Bytes>>> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let id = COUNT.fetch_add(1, Ordering::Relaxed) + 1;
    let response = Response::builder().header(CONTENT_TYPE, "application/json");
    Ok(response.body(Full::from(format!(r#"{{"id":"{id}"}}"#)))?)
}

async fn forward(
    request: Request<Full<Bytes>>,
    port: u16,
) -> anyhow::Result<Response<Full<Bytes>>> {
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
