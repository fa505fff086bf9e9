//! Replaces `session.rs` in builds without the `ssh` feature.

use std::convert::Infallible;
use std::io::Write;
use std::os::unix::net::UnixStream;

use crate::spec::Machine;

#[derive(Debug, thiserror::Error)]
pub(super) enum SshError {
    #[error(
        "schism was built without ssh support\n  apt install libssl-dev pkg-config, then rebuild with \
         `--features ssh`"
    )]
    NotBuilt,
}

/// The channel of a remote command. It cannot be constructed.
pub(super) type Channel = Infallible;

/// An SSH session. It cannot be constructed.
pub(super) struct SshSession(Infallible);

impl SshSession {
    pub(super) fn connect(_: &Machine) -> Result<SshSession, SshError> {
        Err(SshError::NotBuilt)
    }

    pub(super) fn run(&self, _: &str, _: &[u8]) -> Result<(bool, String), SshError> {
        match self.0 {}
    }

    pub(super) fn start(&self, _: &str, _: &[&[u8]]) -> Result<Channel, SshError> {
        match self.0 {}
    }

    pub(super) fn relay(
        &self,
        _: &mut Channel,
        _: &UnixStream,
        _: &mut dyn Write,
        _: bool,
    ) -> Result<(), SshError> {
        match self.0 {}
    }
}
