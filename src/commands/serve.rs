//! `schism serve`: serves results to a browser on this host.
//!
//! The server is read-only and local: it listens on 127.0.0.1, accepts GET and HEAD, and rejects
//! requests that name another host, which prevents DNS rebinding. This module handles HTTP;
//! `site.rs` does the routing.

mod site;

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderName,
    HeaderValue, LOCATION, REFRESH,
};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use records::result::Exit;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use crate::commands::cli::ServeArgs;
use site::{Reply, Site};
use support::output;

/// The maximum number of pages rendered at once. Histories may be large, and a suite may be running
/// on this host.
const RENDERS_MAX: usize = 2;
const CHUNK_BYTES: usize = 64 << 10;
/// The refresh interval of the pages of a running suite, in seconds.
const REFRESH_SECONDS: &str = "3";

type Body = UnsyncBoxBody<Bytes, io::Error>;

/// Serves the results until the process is terminated.
pub async fn serve(args: ServeArgs) -> Exit {
    let site = match Site::new(&args.results) {
        Ok(site) => site,
        Err(error) => {
            output::error(format_args!("{}: {error}", args.results.display()));
            output::eprintln(
                "hint: pass the results directory of `schism run` (`results` by default)",
            );
            return Exit::Usage;
        }
    };
    super::result_dirs::warn_unless_root(&args.results);
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, args.port));
    let bound = TcpListener::bind(address).await;
    let bound = bound.and_then(|listener| Ok((listener.local_addr()?, listener)));
    let (address, listener) = match bound {
        Ok(bound) => bound,
        Err(error) => {
            output::error(format_args!("{address}: {error}"));
            output::eprintln("hint: --port 0 picks a free port");
            return Exit::Harness;
        }
    };
    output::line(format_args!("http://{address}/"));
    let server = Arc::new(Server {
        site: Arc::new(site),
        render_slots: Semaphore::new(RENDERS_MAX),
    });
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // Out of file descriptors: wait for other connections to close.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let server = Arc::clone(&server);
        tokio::spawn(async move {
            let handler = service_fn(|request| server.handle(request));
            // An error means that the browser disconnected.
            let _ = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), handler)
                .await;
        });
    }
}

struct Server {
    site: Arc<Site>,
    render_slots: Semaphore,
}

impl Server {
    async fn handle(&self, request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
        let reply = match reject_invalid_request(&request) {
            Some(reply) => reply,
            None => self.render_reply(&request).await,
        };
        Ok(to_response(reply).await)
    }

    async fn render_reply(&self, request: &Request<Incoming>) -> Reply {
        let _slot = self.render_slots.acquire().await;
        let site = Arc::clone(&self.site);
        let path = request.uri().path().to_owned();
        let query = request.uri().query().map(str::to_owned);
        let rendered =
            tokio::task::spawn_blocking(move || site.route(&path, query.as_deref())).await;
        rendered.unwrap_or_else(|_| {
            Reply::refused(
                500,
                "This page could not be rendered. No files were changed.",
            )
        })
    }
}

/// The error response for a request with a forbidden method or host name.
fn reject_invalid_request(request: &Request<Incoming>) -> Option<Reply> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return Some(Reply::refused(405, "This server is read-only."));
    }
    let named = request
        .headers()
        .get_all(HOST)
        .iter()
        .map(HeaderValue::to_str);
    let named: Vec<&str> = named.map(|name| name.unwrap_or_default()).collect();
    let in_line = request.uri().host();
    let is_ours = matches!(named.as_slice(), [name] if is_localhost(name));
    (!is_ours || in_line.is_some_and(|name| !is_localhost(name)))
        .then(|| Reply::refused(421, "These results are served on localhost only."))
}

/// Whether a host name, with an optional port, denotes this host regardless of DNS.
fn is_localhost(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    ["127.0.0.1", "localhost"]
        .iter()
        .any(|own| name.eq_ignore_ascii_case(own))
}

async fn to_response(reply: Reply) -> Response<Body> {
    let mut response = Response::new(full_body(""));
    let mut policy = POLICY.to_owned();
    let set = |response: &mut Response<Body>, name: HeaderName, value: &str| {
        // Omit an invalid value, such as a URL with control characters.
        if let Ok(value) = HeaderValue::from_str(value) {
            response.headers_mut().insert(name, value);
        }
    };
    match reply {
        Reply::Page { html, is_live } => {
            *response.body_mut() = full_body(html);
            set(&mut response, CONTENT_TYPE, "text/html; charset=utf-8");
            if is_live {
                set(&mut response, REFRESH, REFRESH_SECONDS);
            }
        }
        Reply::File { file, bytes, kind } => {
            set(&mut response, CONTENT_TYPE, kind);
            policy.push_str(STORED_FILE_POLICY);
            set(&mut response, CONTENT_LENGTH, &bytes.to_string());
            *response.body_mut() = file_body(tokio::fs::File::from_std(file), bytes);
        }
        Reply::Redirect(path) => {
            *response.status_mut() = StatusCode::FOUND;
            set(&mut response, LOCATION, &path);
        }
        Reply::Refused { status, why } => {
            *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::NOT_FOUND);
            if status == 405 {
                set(&mut response, ALLOW, "GET, HEAD");
            }
            set(&mut response, CONTENT_TYPE, "text/html; charset=utf-8");
            *response.body_mut() = full_body(report::site::refusal(&why));
        }
    }
    for (name, value) in SECURITY_HEADERS {
        set(&mut response, HeaderName::from_static(name), value);
    }
    set(&mut response, CONTENT_SECURITY_POLICY, &policy);
    set(&mut response, CACHE_CONTROL, "no-cache");
    response
}

/// The content security policy: inline styles, scripts and images only, and no requests.
const POLICY: &str =
    "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; img-src data:";

/// Added to the policy for stored files, which anyone may have written, so that they do not share
/// this server's origin.
const STORED_FILE_POLICY: &str =
    "; sandbox allow-scripts allow-downloads allow-top-navigation-by-user-activation";

/// Headers on every response that keep other sites from embedding these pages or seeing their URLs.
const SECURITY_HEADERS: [(&str, &str); 4] = [
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
];

fn full_body(text: impl Into<Bytes>) -> Body {
    Full::new(text.into())
        .map_err(|never| match never {})
        .boxed_unsync()
}

/// Streams the first `bytes` of a file; data appended later is not sent.
fn file_body(file: tokio::fs::File, bytes: u64) -> Body {
    let pieces = stream::unfold(file.take(bytes), async |mut file| {
        let mut piece = vec![0; CHUNK_BYTES];
        match file.read(&mut piece).await {
            Ok(0) => None,
            Ok(read) => {
                piece.truncate(read);
                Some((Ok(Frame::data(Bytes::from(piece))), file))
            }
            Err(error) => Some((Err(error), file)),
        }
    });
    BodyExt::boxed_unsync(StreamBody::new(pieces.boxed()))
}

#[cfg(test)]
mod tests {
    use super::is_localhost;

    #[test]
    fn only_loopback_host_names_are_accepted() {
        for ours in ["127.0.0.1:8410", "localhost", "LocalHost:9", "127.0.0.1"] {
            assert!(is_localhost(ours), "{ours}");
        }
        for foreign in [
            "",
            "evil.example",
            "127.0.0.1.evil.example",
            "localhost.evil:80",
            "10.0.0.1",
            "127.0.0.1:80@evil",
        ] {
            assert!(!is_localhost(foreign), "{foreign}");
        }
    }
}
