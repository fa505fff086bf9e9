//! Waits until a followed file on a node has grown.

use cluster::Node;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::log::ObservedLog;

pub(super) struct Growth {
    log: ObservedLog,
    node: Node,
    path: String,
    /// The request that the agent is working on. It outlives a cancelled wait, so that requests do not pile up.
    request: Option<BoxFuture<'static, Result<(bool, i64), cluster::Error>>>,
    /// The file had no unread bytes at this time of the log's clock.
    pub quiet_ns: i64,
}

impl Growth {
    pub fn new(log: &ObservedLog, node: &Node, path: &str) -> Growth {
        Growth {
            log: log.clone(),
            node: node.clone(),
            path: path.to_owned(),
            request: None,
            quiet_ns: 0,
        }
    }

    /// Returns when the file has had unread bytes. It may be cancelled.
    pub async fn wait(&mut self) -> Result<(), cluster::Error> {
        loop {
            let request = self.request.get_or_insert_with(|| {
                let (node, path, asked_ns) =
                    (self.node.clone(), self.path.clone(), self.log.now_ns());
                async move {
                    let (has_bytes, quiet) = node.await_bytes(&path).await?;
                    Ok((has_bytes, asked_ns + quiet.as_nanos() as i64))
                }
                .boxed()
            });
            let result = request.await;
            self.request = None;
            let (has_bytes, quiet_ns) = result?;
            self.quiet_ns = quiet_ns.min(self.log.now_ns());
            if has_bytes {
                return Ok(());
            }
        }
    }
}
