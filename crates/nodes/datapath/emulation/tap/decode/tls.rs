//! TLS records (RFC 8446, section 5), to tell the handshake from application data. In TLS 1.3, session
//! tickets and the records after a client's certificate look like application data.

use super::parser::{Parser, Segment, Stop, number, require};

/// A ClientHello.
pub(super) const OPENINGS: &[&[u8]] = &[b"\x16\x03???\x01"];

const CHANGE_CIPHER_SPEC: u8 = 20;
const HANDSHAKE: u8 = 22;
const APPLICATION_DATA: u8 = 23;

#[derive(Default)]
pub(super) struct Tls {
    client_encrypts: bool,
    is_established: bool,
}

impl Parser for Tls {
    fn read(
        &mut self,
        is_request: bool,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<usize, Stop> {
        let length = number(input, 3, 2)?;
        require((CHANGE_CIPHER_SPEC..=APPLICATION_DATA).contains(&input[0]) && input[1] == 3)?;
        match input[0] {
            APPLICATION_DATA if self.is_established => segment.is_encrypted = true,
            CHANGE_CIPHER_SPEC if is_request => self.client_encrypts = true,
            // The client's Finished, in TLS 1.2 and in TLS 1.3.
            HANDSHAKE if is_request && self.client_encrypts => self.is_established = true,
            APPLICATION_DATA if is_request => self.is_established = true,
            _ => {}
        }
        Ok(5 + length)
    }
}
