//! A streaming request on a dedicated connection, with JSON lines in both directions.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::{Endpoint, RESPONSE_BYTES_MAX, connection_lost_failure, unreachable_failure};
use crate::client::{Failure, OpTimeout, TimedOut};

/// A request body that ends when its sender is dropped.
pub(crate) struct RequestLines(mpsc::UnboundedReceiver<Value>);

impl RequestLines {
    /// A body that starts with these messages, and a sender for more.
    pub(crate) fn new(
        messages: impl IntoIterator<Item = Value>,
    ) -> (RequestLines, mpsc::UnboundedSender<Value>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        for message in messages {
            sender.send(message).expect("the receiver is alive");
        }
        (RequestLines(receiver), sender)
    }
}

impl Body for RequestLines {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let frame = |message: Value| Ok(Frame::data(Bytes::from(format!("{message}\n"))));
        self.0.poll_recv(cx).map(|message| message.map(frame))
    }
}

/// A response body. Dropping it closes the connection.
pub(crate) struct ResponseLines {
    body: Incoming,
    buffer: BytesMut,
    _connection: JoinSet<hyper::Result<()>>,
}

impl ResponseLines {
    /// The next complete line. Cancelling the call loses no data.
    pub(crate) async fn next_line(&mut self) -> Result<Bytes, Failure> {
        loop {
            if let Some(end) = memchr::memchr(b'\n', &self.buffer) {
                return Ok(self.buffer.split_to(end + 1).freeze());
            }
            if self.buffer.len() > RESPONSE_BYTES_MAX {
                return Err(Failure::indefinite("bad-answer: a line is too long"));
            }
            let frame = self
                .body
                .frame()
                .await
                .ok_or_else(|| connection_lost_failure(&"the stream ended"))?;
            if let Some(data) = frame
                .map_err(|error| connection_lost_failure(&error))?
                .data_ref()
            {
                self.buffer.extend_from_slice(data);
            }
        }
    }
}

impl Endpoint {
    /// Posts a stream and waits for the response headers.
    pub(crate) async fn post_streaming(
        &self,
        path: &'static str,
        body: RequestLines,
        op_timeout: &mut OpTimeout,
    ) -> Result<ResponseLines, Failure> {
        let mut request = Request::post(path)
            .header(HOST, self.host.clone())
            .header(CONTENT_TYPE, "application/json")
            // Otherwise Go's server discards the rest of the request before it responds.
            .header(CONNECTION, "close")
            .body(body)
            .expect("paths are constants");
        request.headers_mut().extend(self.headers.clone());
        let socket = TokioIo::new(self.connect(op_timeout).await?);
        let (mut sender, driver) = http1::handshake::<_, RequestLines>(socket)
            .await
            .map_err(|error| unreachable_failure(&error))?;
        let mut connection = JoinSet::new();
        connection.spawn(driver);
        let response = op_timeout
            .wait(sender.send_request(request))
            .await
            .map_err(|TimedOut| Failure::indefinite("timeout"))?
            .map_err(|error| connection_lost_failure(&error))?;
        match response.status().as_u16() {
            200 => Ok(ResponseLines {
                body: response.into_body(),
                buffer: BytesMut::new(),
                _connection: connection,
            }),
            status => Err(Failure::indefinite(format!("bad-answer: status {status}"))),
        }
    }
}
