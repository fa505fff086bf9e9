//! Asks a running server about its state, with requests that only read.

use std::path::Path;

use serde_json::Value;

use super::hosts;

/// A listener of a server, as its own host reaches it.
pub struct Endpoint {
    pub host: String,
    pub port: u16,
    /// With TLS, the paths of the certificate and the key that the request presents. They may be empty.
    pub tls: Option<[String; 2]>,
}

impl Endpoint {
    pub fn new(host: &str, port: u16) -> Endpoint {
        let host = if hosts::is_wildcard(host) {
            "127.0.0.1"
        } else {
            host
        };
        Endpoint {
            host: host.to_owned(),
            port,
            tls: None,
        }
    }

    pub fn with_tls(self, certificate: Option<&str>, key: Option<&str>) -> Endpoint {
        Endpoint {
            tls: Some(
                [certificate, key.or(certificate)].map(|path| path.unwrap_or_default().to_owned()),
            ),
            ..self
        }
    }
}

/// Each method returns `None` if its host gives no answer, or has no means for the question.
pub trait Running: Send + Sync {
    /// All that the server replies until it closes the connection.
    fn ask(&self, _endpoint: &Endpoint, _request: &str) -> Option<Vec<u8>> {
        None
    }

    /// The output of a program of the server's image.
    fn output_of(&self, _command: &[&str]) -> Option<Vec<u8>> {
        None
    }

    /// When its process started, in seconds since 1970.
    fn started_s(&self) -> Option<u64> {
        None
    }

    fn is_paused(&self) -> bool {
        false
    }

    fn kilobytes_in(&self, _dir: &Path) -> Option<u64> {
        None
    }

    /// The JSON at a path of an HTTP server, whatever the status.
    fn get(&self, endpoint: &Endpoint, path: &str) -> Option<Value> {
        // Without a body, etcd's peer port often keeps the connection open for 5 s after its reply.
        let host = &endpoint.host;
        let request = format!("GET {path} HTTP/1.0\r\nHost: {host}\r\nContent-Length: 1\r\n\r\n.");
        let reply = String::from_utf8_lossy(&self.ask(endpoint, &request)?).into_owned();
        serde_json::from_str(reply.split_once("\r\n\r\n")?.1).ok()
    }
}
