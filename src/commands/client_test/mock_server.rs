//! Loopback servers that fail in one fixed way.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Behavior {
    Refuses,
    NeverReplies,
    /// Closes the connection when a request arrives.
    Disconnects,
}

/// Runs until it is dropped.
pub(super) struct MockServer {
    pub addr: SocketAddr,
    requests: Arc<AtomicUsize>,
    _task: JoinSet<()>,
    /// Reserves the port of a server that refuses connections.
    _socket: Option<TcpSocket>,
}

impl MockServer {
    pub(super) fn start(behavior: Behavior) -> io::Result<MockServer> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 1], 0).into())?;
        let addr = socket.local_addr()?;
        let requests = Arc::default();
        let mut task = JoinSet::new();
        let reserved = if behavior == Behavior::Refuses {
            Some(socket)
        } else {
            let listener = socket.listen(128)?;
            let requests = Arc::clone(&requests);
            task.spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(serve(stream, behavior, Arc::clone(&requests)));
                }
            });
            None
        };
        Ok(MockServer {
            addr,
            requests,
            _task: task,
            _socket: reserved,
        })
    }

    /// The number of connections that carried a request.
    pub(super) fn request_count(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }
}

async fn serve(mut stream: TcpStream, behavior: Behavior, requests: Arc<AtomicUsize>) {
    if stream.read_u8().await.is_ok() {
        requests.fetch_add(1, Ordering::Relaxed);
    }
    if behavior == Behavior::NeverReplies {
        let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
    }
}
