//! The controller's side of the emulated network: it sends requests to the switch.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use crate::backend::Fabric;
use crate::channel::Peer;
use crate::emulation::protocol::SwitchRequest;
use crate::error::Error;
use crate::links::{Applied, LinkCounters, LinkMatrix};
use crate::traffic::Traffic;

#[derive(Debug)]
pub(crate) struct Emulated {
    pub peer: Arc<Peer>,
}

#[async_trait]
impl Fabric for Emulated {
    fn switch(&self) -> Option<&Arc<Peer>> {
        Some(&self.peer)
    }

    async fn apply(&self, matrix: &LinkMatrix) -> Result<Applied, Error> {
        let links = matrix.impaired_links()?;
        let request = SwitchRequest::Apply { links };
        Ok(self.peer.call(request, Bytes::new()).await?.0)
    }

    async fn counters(&self) -> Result<LinkCounters, Error> {
        let request = SwitchRequest::Counters;
        Ok(self.peer.call(request, Bytes::new()).await?.0)
    }

    async fn traffic(&self) -> Result<Option<Traffic>, Error> {
        let request = SwitchRequest::Traffic;
        Ok(Some(self.peer.call(request, Bytes::new()).await?.0))
    }
}
