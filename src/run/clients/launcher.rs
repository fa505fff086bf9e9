//! Starts the client process of a node, and replaces it after a fault has killed it.

use std::time::Duration;

use bytes::Bytes;
use cluster::{Node, PipeReader, ServiceSpec};
use random::Seed;
use systems::protocol::Hello;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::{ClientError, ClientLink, FromClient, HELLO_WITHIN};
use crate::run::client_session::ClientSession;

/// How long a restart waits for the last output of the previous process.
const OUTPUT_WITHIN: Duration = Duration::from_secs(2);

/// Connects the successive client processes of one node to the driver.
pub struct ClientLauncher {
    spec: ServiceSpec,
    hello: Hello,
    functions: Vec<&'static str>,
    index: usize,
    to_driver: mpsc::Sender<(usize, FromClient)>,
    reader: Option<JoinHandle<()>>,
}

impl ClientLauncher {
    /// A launcher for the driver's client number `index`, which must support `functions`.
    pub fn new(
        spec: ServiceSpec,
        hello: Hello,
        functions: Vec<&'static str>,
        index: usize,
        to_driver: mpsc::Sender<(usize, FromClient)>,
    ) -> ClientLauncher {
        ClientLauncher {
            spec,
            hello,
            functions,
            index,
            to_driver,
            reader: None,
        }
    }

    /// Starts the first process.
    pub async fn start(&mut self, node: &Node) -> Result<ClientLink, ClientError> {
        let (link, stdout) = self.connect(node).await?;
        self.spawn_reader(stdout);
        Ok(link)
    }

    /// Starts a new process. The driver receives its link after all output of the previous one.
    pub async fn restart(&mut self, node: &Node) -> Result<(), ClientError> {
        if let Some(mut reader) = self.reader.take()
            && tokio::time::timeout(OUTPUT_WITHIN, &mut reader)
                .await
                .is_err()
        {
            reader.abort();
            let _ = reader.await;
        }
        // A client may derive ids and owner names from its seed.
        self.hello.seed = Seed::new(self.hello.seed).part("restart").number();
        let (link, stdout) = self.connect(node).await?;
        let restarted = FromClient::Restarted(Box::new(link));
        // The driver is gone only during teardown.
        let _ = self.to_driver.send((self.index, restarted)).await;
        self.spawn_reader(stdout);
        Ok(())
    }

    async fn connect(&self, node: &Node) -> Result<(ClientLink, PipeReader), ClientError> {
        let client = ClientSession::start(node, &self.spec, &self.hello, HELLO_WITHIN).await?;
        let missing = self.functions.iter().filter(|f| !client.supports(f));
        let missing = Vec::from_iter(missing.map(ToString::to_string));
        if !missing.is_empty() {
            let client = client.hello.client;
            return Err(ClientError::MissingFunctions { client, missing });
        }
        let stdin = client.stdin;
        let (out, mut to_write) = mpsc::unbounded_channel::<Vec<u8>>();
        tokio::spawn(async move {
            while let Some(bytes) = to_write.recv().await {
                if stdin.write(bytes).await.is_err() {
                    break;
                }
            }
        });
        let link = ClientLink {
            name: node.name().to_owned(),
            hello: client.hello,
            transport: client.transport,
            out,
            is_dead: false,
        };
        Ok((link, client.stdout))
    }

    fn spawn_reader(&mut self, mut stdout: PipeReader) {
        let index = self.index;
        let to_driver = self.to_driver.clone();
        self.reader = Some(tokio::spawn(async move {
            // The empty chunk makes the driver read the messages that arrived with the hello.
            let mut next = Some(Bytes::new());
            while let Some(bytes) = next {
                if to_driver
                    .send((index, FromClient::Bytes(bytes)))
                    .await
                    .is_err()
                {
                    return;
                }
                next = stdout.read().await;
            }
            let _ = to_driver.send((index, FromClient::Closed)).await;
        }));
    }
}
