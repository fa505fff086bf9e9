//! A single HTTP/1.1 connection to a server, with failures classified as definite or indefinite.
//!
//! It uses `hyper::client::conn::http1`, which has no pooling, retries or redirects. A connection
//! is opened on demand and reused. One that breaks, or is left with a request pending, is dropped;
//! only the *next* operation reconnects.
//!
//! A failure before any byte of the request could be sent is definite (`unreachable`); any later
//! failure is indefinite.

pub(crate) mod stream;
mod tls;

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::Poll;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderMap, HeaderValue};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::client::{Failure, OpTimeout, TimedOut};

/// The maximum response size, enough for a set with a million elements.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

type Sender = SendRequest<Full<Bytes>>;
type Driver = Pin<Box<http1::Connection<TokioIo<Box<dyn Socket>>, Full<Bytes>>>>;

/// A TCP connection, with or without TLS.
trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Sync + std::fmt::Debug {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync + std::fmt::Debug> Socket for T {}

/// A server's address, and the connection to it if one is open.
#[derive(Debug)]
pub struct Endpoint {
    addr: SocketAddr,
    host: HeaderValue,
    open: Option<IdleConnection>,
    may_use_tls: bool,
    /// The headers of every request besides `Host` and `Content-Type`.
    headers: HeaderMap,
}

#[derive(Debug)]
struct IdleConnection {
    sender: Sender,
    /// Performs the connection's I/O. The waiting operation polls it, rather than a separate task,
    /// so that a response that has already arrived wins over a timeout.
    driver: Driver,
}

/// An HTTP response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// The whole body.
    pub body: Bytes,
}

impl Endpoint {
    /// Creates an endpoint without connecting.
    pub fn new(addr: SocketAddr) -> Endpoint {
        let host = HeaderValue::from_str(&addr.to_string()).expect("an address is a header value");
        Endpoint {
            addr,
            host,
            open: None,
            may_use_tls: false,
            headers: HeaderMap::new(),
        }
    }

    /// Creates an endpoint that uses TLS if the environment has `TLS_CA`.
    pub(crate) fn with_optional_tls(addr: SocketAddr) -> Endpoint {
        Endpoint {
            may_use_tls: true,
            ..Endpoint::new(addr)
        }
    }

    /// Sets the `Authorization` header of later requests. An empty token removes it.
    pub(crate) fn set_authorization(&mut self, token: &str) {
        match HeaderValue::from_str(token)
            .ok()
            .filter(|it| !it.is_empty())
        {
            Some(token) => self.headers.insert(AUTHORIZATION, token),
            None => self.headers.remove(AUTHORIZATION),
        };
    }

    /// Posts a JSON body and waits for the response.
    ///
    /// # Errors
    /// `unreachable` (definite) if connecting failed, so nothing was sent. `timeout` or
    /// `connection-lost` (indefinite) if the request may have arrived.
    pub async fn post<T: Serialize>(
        &mut self,
        path: &'static str,
        body: &T,
        op_timeout: &mut OpTimeout,
    ) -> Result<Answer, Failure> {
        let body = serde_json::to_vec(body).expect("requests serialize to JSON");
        self.request(Method::POST, path, body.into(), op_timeout)
            .await
    }

    /// Sends a GET request and waits for the response.
    ///
    /// # Errors
    /// The same as for [`Endpoint::post`].
    pub async fn get(
        &mut self,
        path: &'static str,
        op_timeout: &mut OpTimeout,
    ) -> Result<Answer, Failure> {
        self.request(Method::GET, path, Bytes::new(), op_timeout)
            .await
    }

    async fn request(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        op_timeout: &mut OpTimeout,
    ) -> Result<Answer, Failure> {
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, self.host.clone())
            .header(CONTENT_TYPE, HeaderValue::from_static("application/json"))
            .body(Full::new(body))
            .expect("paths are constants");
        request.headers_mut().extend(self.headers.clone());
        let open = self.reuse_or_connect(op_timeout).await?;
        // The connection is moved out of `self` during the request, so a timeout or cancellation
        // closes it.
        let (answer, open) = op_timeout
            .wait(round_trip(open, request))
            .await
            .map_err(|TimedOut| Failure::indefinite("timeout"))??;
        self.open = open;
        Ok(answer)
    }

    /// Takes the idle connection if it is still open, or else connects.
    async fn reuse_or_connect(
        &mut self,
        op_timeout: &mut OpTimeout,
    ) -> Result<IdleConnection, Failure> {
        if let Some(mut open) = self.open.take() {
            // The server may have closed the connection. Polling detects that without sending
            // anything.
            let ended = poll_fn(|cx| Poll::Ready(open.driver.as_mut().poll(cx).is_ready())).await;
            if !ended && open.sender.is_ready() {
                return Ok(open);
            }
        }
        let socket = self.connect(op_timeout).await?;
        // The HTTP/1.1 handshake sends no bytes, so a failure is still definite.
        let (sender, driver) = http1::handshake(TokioIo::new(socket))
            .await
            .map_err(|error| unreachable_failure(&error))?;
        let driver = Box::pin(driver);
        Ok(IdleConnection { sender, driver })
    }

    async fn connect(&self, op_timeout: &mut OpTimeout) -> Result<Box<dyn Socket>, Failure> {
        let tls = if self.may_use_tls {
            tls::FROM_ENVIRONMENT
                .as_ref()
                .map_err(|why| unreachable_failure(why))?
        } else {
            &None
        };
        let connecting = async {
            let socket = TcpStream::connect(self.addr).await?;
            socket.set_nodelay(true)?;
            Ok::<Box<dyn Socket>, std::io::Error>(match tls {
                Some(tls) => Box::new(tls.connect(self.addr.ip().into(), socket).await?),
                None => Box::new(socket),
            })
        };
        op_timeout
            .wait(connecting)
            .await
            .map_err(|TimedOut| unreachable_failure(&"connecting timed out"))?
            .map_err(|error| unreachable_failure(&error))
    }
}

fn unreachable_failure(why: &dyn std::fmt::Display) -> Failure {
    Failure::definite(format!("unreachable: {why}"))
}

fn connection_lost_failure(error: &dyn std::fmt::Display) -> Failure {
    Failure::indefinite(format!("connection-lost: {error}"))
}

/// Sends a request and reads the complete response. Also returns the connection if it is reusable.
async fn round_trip(
    open: IdleConnection,
    request: Request<Full<Bytes>>,
) -> Result<(Answer, Option<IdleConnection>), Failure> {
    let IdleConnection {
        mut sender,
        mut driver,
    } = open;
    let mut driver_ended = false;
    let answer = {
        let mut response = pin!(send_and_read(&mut sender, request));
        poll_fn(|cx| {
            if let Poll::Ready(answer) = response.as_mut().poll(cx) {
                return Poll::Ready(answer);
            }
            if !driver_ended && driver.as_mut().poll(cx).is_ready() {
                driver_ended = true;
            }
            response.as_mut().poll(cx)
        })
        .await?
    };
    // The driver must be polled once more to notice that the response is complete.
    let ready = poll_fn(|cx| {
        driver_ended = driver_ended || driver.as_mut().poll(cx).is_ready();
        Poll::Ready(!driver_ended && sender.is_ready())
    })
    .await;
    Ok((answer, ready.then_some(IdleConnection { sender, driver })))
}

async fn send_and_read(
    sender: &mut Sender,
    request: Request<Full<Bytes>>,
) -> Result<Answer, Failure> {
    let response = sender
        .send_request(request)
        .await
        .map_err(|error| connection_lost_failure(&error))?;
    let status = response.status().as_u16();
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX)
        .collect()
        .await
        .map_err(|error| connection_lost_failure(&error))?
        .to_bytes();
    Ok(Answer { status, body })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    const LONG_TIMEOUT: Duration = Duration::from_secs(20);

    async fn listener_and_endpoint() -> (TcpListener, Endpoint) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::new(listener.local_addr().unwrap());
        (listener, endpoint)
    }

    async fn post(endpoint: &mut Endpoint, timeout: Duration) -> Result<Answer, Failure> {
        endpoint
            .post("/x", &serde_json::json!({}), &mut OpTimeout::new(timeout))
            .await
    }

    /// Reads one request, whose body is `{}`.
    async fn read_request(socket: &mut TcpStream) {
        let mut received = Vec::new();
        while !received.ends_with(b"{}") {
            let mut chunk = [0; 1024];
            let n = socket.read(&mut chunk).await.unwrap();
            assert!(n > 0, "the client hung up within a request");
            received.extend_from_slice(&chunk[..n]);
        }
    }

    /// Accepts a connection, reads one request and sends `response`.
    async fn respond_once(listener: &TcpListener, response: &[u8]) -> TcpStream {
        let (mut socket, _) = listener.accept().await.unwrap();
        read_request(&mut socket).await;
        socket.write_all(response).await.unwrap();
        socket
    }

    const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi";

    #[tokio::test]
    async fn a_refused_connection_is_a_definite_failure() {
        let (listener, mut endpoint) = listener_and_endpoint().await;
        drop(listener);
        match post(&mut endpoint, LONG_TIMEOUT).await {
            Err(Failure::Definite(text)) => assert!(text.starts_with("unreachable: "), "{text}"),
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn timeouts_and_closed_connections_are_indefinite() {
        let (listener, mut endpoint) = listener_and_endpoint().await;
        let (socket, answer) = tokio::join!(
            listener.accept(),
            post(&mut endpoint, Duration::from_millis(50))
        );
        assert_eq!(answer, Err(Failure::indefinite("timeout")));
        drop(socket);

        let serve = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            read_request(&mut socket).await;
            drop(socket);
            // The client must not reconnect and retry.
            tokio::time::timeout(Duration::from_millis(50), listener.accept()).await
        };
        let (again, answer) = tokio::join!(serve, post(&mut endpoint, LONG_TIMEOUT));
        assert!(again.is_err(), "the client connected a second time");
        match answer {
            Err(Failure::Indefinite(text)) => {
                assert!(text.starts_with("connection-lost"), "{text}")
            }
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn connections_are_reused_unless_the_server_closed_them() {
        let (listener, mut endpoint) = listener_and_endpoint().await;
        let server = respond_once(&listener, OK);
        let (mut socket, answer) = tokio::join!(server, post(&mut endpoint, LONG_TIMEOUT));
        assert_eq!(answer.unwrap().body, "hi");
        let ((), answer) = tokio::join!(
            async {
                read_request(&mut socket).await;
                socket.write_all(OK).await.unwrap();
            },
            post(&mut endpoint, LONG_TIMEOUT)
        );
        assert_eq!(answer.unwrap().status, 200);

        // The server closes the idle connection; on loopback the FIN arrives immediately.
        drop(socket);
        tokio::time::sleep(Duration::from_millis(50)).await;
        let server = respond_once(&listener, OK);
        let (_, answer) = tokio::join!(server, post(&mut endpoint, LONG_TIMEOUT));
        assert_eq!(answer.unwrap().body, "hi", "over a new connection");
    }

    #[tokio::test]
    async fn a_redirect_is_not_followed() {
        let (listener, mut endpoint) = listener_and_endpoint().await;
        let moved = b"HTTP/1.1 307 Moved\r\nlocation: http://127.0.0.1:1/\r\n\
                    content-length: 0\r\n\r\n";
        let server = respond_once(&listener, moved);
        let (_, answer) = tokio::join!(server, post(&mut endpoint, LONG_TIMEOUT));
        assert_eq!(answer.unwrap().status, 307);
    }
}
