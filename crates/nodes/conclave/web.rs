//! The HTTP/1.1 and JSON server shared by nodes and the protected resource. It defines no routes.

use crate::api::ErrorBody;
use crate::error::Error;
use bytes::Bytes;
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::Instant;

const BODY_BYTES_MAX: usize = 1 << 20;

/// A request with its complete body.
#[derive(Debug)]
pub struct Call {
    /// GET or POST.
    pub method: Method,
    /// The path, without a query.
    pub path: String,
    /// The body.
    pub body: Bytes,
}

impl Call {
    /// Reads the body as JSON; an empty one counts as `{}`.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        let body: &[u8] = if self.body.is_empty() {
            b"{}"
        } else {
            &self.body
        };
        serde_json::from_slice(body).map_err(|e| Failure::bad_request(e.to_string()))
    }
}

/// A response whose body is either complete or a stream of lines.
pub type Answer = Response<Either<Full<Bytes>, Lines>>;

/// A streaming body of lines.
#[derive(Debug)]
pub struct Lines(mpsc::Receiver<Bytes>);

impl Body for Lines {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0
            .poll_recv(context)
            .map(|line| line.map(|line| Ok(Frame::data(line))))
    }
}

/// A response whose status is not 200.
#[derive(Debug)]
pub struct Failure {
    /// The HTTP status.
    pub status: StatusCode,
    /// The body.
    pub body: Box<ErrorBody>,
}

impl Failure {
    /// A failure that changed nothing.
    pub fn definite(status: StatusCode, error: &str) -> Failure {
        let body = ErrorBody {
            error: error.to_owned(),
            definite: true,
            ..ErrorBody::default()
        };
        Failure {
            status,
            body: Box::new(body),
        }
    }

    /// A 400 response to a malformed request.
    pub fn bad_request(detail: impl Into<String>) -> Failure {
        Failure::definite(StatusCode::BAD_REQUEST, "bad-request").with(detail)
    }

    /// Adds a human-readable explanation.
    pub fn with(mut self, detail: impl Into<String>) -> Failure {
        self.body.detail = Some(detail.into());
        self
    }
}

/// A request handler.
pub trait Service: Send + Sync + 'static {
    /// Handles one request.
    fn call(&self, call: Call) -> impl Future<Output = Result<Answer, Failure>> + Send;
}

/// A 200 response with a JSON body.
pub fn ok<T: Serialize>(body: &T) -> Result<Answer, Failure> {
    Ok(json_response(StatusCode::OK, body))
}

/// A 200 response that streams the JSON lines received from `lines`.
pub fn stream(lines: mpsc::Receiver<Bytes>) -> Result<Answer, Failure> {
    let mut answer = Response::new(Either::Right(Lines(lines)));
    answer
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/jsonl"));
    Ok(answer)
}

/// Serializes a value as one JSON line.
pub fn line<T: Serialize>(body: &T) -> Bytes {
    let mut bytes = serde_json::to_vec(body).expect("responses serialize to JSON");
    bytes.push(b'\n');
    bytes.into()
}

fn json_response<T: Serialize>(status: StatusCode, body: &T) -> Answer {
    let mut answer = Response::new(Either::Left(Full::new(line(body))));
    *answer.status_mut() = status;
    answer
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    answer
}

/// How long to retry an address that an exiting process may still hold.
const BIND_RETRY_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn single_thread_runtime() -> Result<tokio::runtime::Runtime, Error> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build();
    runtime.map_err(Error::start_error_mapper("runtime"))
}

/// Binds an address.
pub async fn bind(address: &str) -> Result<TcpListener, Error> {
    let begin = Instant::now();
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(source)
                if source.kind() == ErrorKind::AddrInUse
                    && begin.elapsed() < BIND_RETRY_TIMEOUT =>
            {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            Err(source) => {
                return Err(Error::Listen {
                    address: address.to_owned(),
                    source,
                });
            }
        }
    }
}

/// Accepts connections and serves their requests; never returns.
pub async fn serve<S: Service>(listener: TcpListener, service: S) {
    let service = Arc::new(service);
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // Probably out of file descriptors: wait for connections to close.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        // Avoids waiting for delayed ACKs. Failure only adds latency.
        let _ = stream.set_nodelay(true);
        let service = Arc::clone(&service);
        tokio::spawn(async move {
            let handler = service_fn(|request| handle_request(&*service, request));
            let connection = hyper::server::conn::http1::Builder::new();
            // An error only means that the client disconnected.
            let _ = connection
                .serve_connection(TokioIo::new(stream), handler)
                .await;
        });
    }
}

async fn handle_request<S: Service>(
    service: &S,
    request: Request<Incoming>,
) -> Result<Answer, Infallible> {
    let (head, body) = request.into_parts();
    let answer = match Limited::new(body, BODY_BYTES_MAX).collect().await {
        Ok(body) => {
            let (method, path) = (head.method, head.uri.path().to_owned());
            service
                .call(Call {
                    method,
                    path,
                    body: body.to_bytes(),
                })
                .await
        }
        Err(error) => Err(Failure::bad_request(error.to_string())),
    };
    Ok(answer.unwrap_or_else(|failure| json_response(failure.status, &*failure.body)))
}
