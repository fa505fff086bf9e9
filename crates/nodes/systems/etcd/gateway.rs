//! The JSON gateway of etcd: its messages, and which of its errors are definite.
//!
//! Keys and values are encoded in base64 and 64-bit numbers as strings; zero fields are omitted.
//! See etcd's `rpc.proto` and `rpctypes/error.go`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::client::Failure;
use crate::http::Answer;

pub(super) fn to_base64(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

pub(super) fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

pub(super) fn int_from_string<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let text = std::borrow::Cow::<str>::deserialize(deserializer)?;
    text.parse().map_err(serde::de::Error::custom)
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct Header {
    /// The revision of the store when the request was carried out.
    #[serde(default, deserialize_with = "int_from_string")]
    pub(super) revision: u64,
    #[serde(default, deserialize_with = "int_from_string")]
    pub(super) member_id: u64,
}

/// The response of `/v3/maintenance/status`.
#[derive(Debug, Deserialize)]
pub(super) struct Status {
    #[serde(default)]
    pub(super) header: Header,
    /// The member id of the leader; 0 if there is none.
    #[serde(default, deserialize_with = "int_from_string")]
    pub(super) leader: u64,
    /// The term of the last applied entry.
    #[serde(default, rename = "raftTerm", deserialize_with = "int_from_string")]
    pub(super) raft_term: u64,
    /// The highest index of the Raft log that the member knows to be committed.
    #[serde(default, rename = "raftIndex", deserialize_with = "int_from_string")]
    pub(super) commit_index: u64,
}

/// The response of `/v3/cluster/member/list`.
#[derive(Debug, Deserialize)]
pub(super) struct MemberList {
    #[serde(default)]
    pub(super) members: Vec<Member>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Member {
    #[serde(rename = "ID", deserialize_with = "int_from_string")]
    pub(super) id: u64,
    /// The member's name; absent until it has started.
    pub(super) name: Option<String>,
    #[serde(default, rename = "peerURLs")]
    pub(super) peer_urls: Vec<String>,
}

/// The request body of `/v3/kv/range`.
#[derive(Debug, Serialize)]
pub(super) struct RangeRequest {
    pub(super) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) range_end: Option<String>,
    pub(super) serializable: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct RangeResponse {
    #[serde(default)]
    pub(super) kvs: Vec<KeyValue>,
}

#[derive(Debug, Deserialize)]
pub(super) struct KeyValue {
    pub(super) key: String,
    #[serde(default)]
    pub(super) value: String,
}

/// The request body of `/v3/kv/put`.
#[derive(Debug, Serialize)]
pub(super) struct PutRequest {
    pub(super) key: String,
    pub(super) value: String,
    /// The lease to attach the key to; 0 for none.
    pub(super) lease: String,
}

#[derive(Debug, Deserialize)]
pub(super) struct PutResponse {
    pub(super) header: Header,
}

/// The request body of `/v3/kv/deleterange`.
#[derive(Debug, Serialize)]
pub(super) struct DeleteRequest {
    pub(super) key: String,
}

#[derive(Debug, Deserialize)]
pub(super) struct DeleteResponse {
    #[serde(default)]
    pub(super) header: Header,
    #[serde(default, deserialize_with = "int_from_string")]
    pub(super) deleted: u64,
}

/// A response whose content is ignored.
#[derive(Debug, Deserialize)]
pub(super) struct Done {}

/// The request body of `/v3/kv/txn`, with one condition.
#[derive(Debug, Serialize)]
pub(super) struct TxnRequest {
    pub(super) compare: [Compare; 1],
    pub(super) success: [Operation; 1],
}

/// An equality condition, the gateway's default comparison.
#[derive(Debug, Serialize)]
#[serde(tag = "target")]
pub(super) enum Compare {
    #[serde(rename = "VALUE")]
    Value { key: String, value: String },
    /// The key was created at this revision; 0 means absent.
    #[serde(rename = "CREATE")]
    Create {
        key: String,
        create_revision: String,
    },
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Operation {
    RequestPut(PutRequest),
    RequestDeleteRange(DeleteRequest),
}

#[derive(Debug, Deserialize)]
pub(super) struct TxnResponse {
    pub(super) header: Header,
    #[serde(default)]
    pub(super) succeeded: bool,
}

/// The request body of `/v3/lease/grant`, with the TTL in seconds.
#[derive(Debug, Serialize)]
pub(super) struct GrantRequest {
    #[serde(rename = "TTL")]
    pub(super) ttl: u64,
}

#[derive(Debug, Deserialize)]
pub(super) struct GrantResponse {
    #[serde(rename = "ID", deserialize_with = "int_from_string")]
    pub(super) id: u64,
    /// The granted TTL, which the server may have raised to its minimum.
    #[serde(rename = "TTL", deserialize_with = "int_from_string")]
    pub(super) ttl: u64,
}

/// The request body of `/v3/lease/keepalive` and `/v3/lease/revoke`.
#[derive(Debug, Serialize)]
pub(super) struct LeaseRequest {
    #[serde(rename = "ID")]
    pub(super) id: String,
}

/// One message of a keep-alive response stream.
#[derive(Debug, Deserialize)]
pub(super) struct KeepAlive {
    pub(super) result: KeepAliveResult,
}

#[derive(Debug, Deserialize)]
pub(super) struct KeepAliveResult {
    /// The remaining TTL in seconds; 0 if the lease does not exist.
    #[serde(default, rename = "TTL", deserialize_with = "int_from_string")]
    pub(super) ttl: u64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ErrorClass {
    /// The prefix of etcd's error message.
    pub(crate) message: &'static str,
    /// The protocol error code that the client reports.
    pub(crate) code: &'static str,
    /// Whether the request did not and will not take effect.
    pub(crate) definite: bool,
    pub(crate) why: &'static str,
}

const fn definite_error(
    message: &'static str,
    code: &'static str,
    why: &'static str,
) -> ErrorClass {
    ErrorClass {
        message,
        code,
        definite: true,
        why,
    }
}

const fn indefinite_error(
    message: &'static str,
    code: &'static str,
    why: &'static str,
) -> ErrorClass {
    ErrorClass {
        definite: false,
        ..definite_error(message, code, why)
    }
}

/// The messages for a token that has expired, or that a restarted member has forgotten.
pub(super) const INVALID_TOKEN: [&str; 2] = ["invalid auth token", "revision of auth store is old"];

/// The classified errors. Any other error is indefinite.
pub(crate) static ERRORS: &[ErrorClass] = &[
    definite_error(
        "etcdserver: requested lease not found",
        "no-session",
        "the request was applied but found no lease, so it changed nothing",
    ),
    definite_error(
        "etcdserver: no leader",
        "unavailable",
        "the member checks for a leader before it processes the request",
    ),
    definite_error(
        "etcdserver: too many requests",
        "unavailable",
        "the member checks its backlog before it proposes",
    ),
    definite_error(
        "raft proposal dropped",
        "unavailable",
        "Raft refused the proposal and appended nothing",
    ),
    definite_error(
        "etcdserver: request is too large",
        "unavailable",
        "the size is checked before the proposal",
    ),
    definite_error(
        "etcdserver: mvcc: required revision has been compacted",
        "compacted",
        "the revisions of a request are checked before any of it is applied",
    ),
    definite_error(
        "etcdserver: user name is empty",
        "unauthorized",
        "authentication is enabled, and the request had no token",
    ),
    definite_error(
        "etcdserver: authentication failed",
        "unauthorized",
        "the login was refused, so the request was not sent",
    ),
    definite_error(
        "etcdserver: permission denied",
        "unauthorized",
        "permissions are checked before any of a request is applied",
    ),
    indefinite_error(
        "etcdserver: mvcc: database space exceeded",
        "unknown",
        "a write that exceeds the quota while it is applied takes effect and still gets this error",
    ),
    indefinite_error(
        "etcdserver: request timed out",
        "unknown",
        "the proposal was made and may yet be committed; also with `possibly due to` and a reason",
    ),
    indefinite_error(
        "etcdserver: leader changed",
        "unknown",
        "returned only for reads, so it proves nothing about a write",
    ),
    indefinite_error(
        "etcdserver: server stopped",
        "unknown",
        "the member stopped while the proposal was in flight",
    ),
    indefinite_error(
        "context ",
        "unknown",
        "`context canceled`, `context deadline exceeded`: the gateway gave up, the member may not have",
    ),
];

/// Classifies a response that is not the gateway's JSON. etcd's HTTP server refuses some requests in
/// plain text before the gateway sees them (`server/embed/serve.go`).
fn classify_plain_response(response: &Answer) -> Failure {
    let text = String::from_utf8_lossy(&response.body);
    match (response.status, text.trim()) {
        (400, text) if text.starts_with("CommonName of client") => Failure::definite(
            "unauthorized: with authentication enabled, etcd's JSON gateway refuses a client \
             certificate that has a common name; give `tls-cert` one without, and set `etcd-password`",
        ),
        (404, "404 page not found") => Failure::definite(
            "unavailable: this port has no JSON gateway; etcd needs `enable-grpc-gateway`",
        ),
        (status, "") => Failure::indefinite(format!("bad-answer: status {status}")),
        (status, text) => {
            let text = crate::secrets::excerpt(text, 200);
            Failure::indefinite(format!("bad-answer: status {status}: {text}"))
        }
    }
}

/// Parses a gateway response, classifying errors by [`ERRORS`].
pub(super) fn parse_response<'a, R: Deserialize<'a>>(
    http_response: &'a Answer,
) -> Result<R, Failure> {
    let unparsable = || classify_plain_response(http_response);
    if http_response.status == 200
        && let Ok(response) = serde_json::from_slice(&http_response.body)
    {
        return Ok(response);
    }
    let body: Value = serde_json::from_slice(&http_response.body).map_err(|_| unparsable())?;
    // Stream errors are nested. A member retries forwarding a keep-alive, so an error never proves
    // that the lease was not renewed.
    if let Some(message) = body["error"]["message"].as_str() {
        return Err(Failure::indefinite(format!("unknown: {message}")));
    }
    // Current gateways send only `message`; the oldest only `error`.
    let message = body["message"].as_str().or(body["error"].as_str());
    let message = message.ok_or_else(unparsable)?;
    let known = ERRORS
        .iter()
        .find(|class| message.starts_with(class.message));
    Err(match known {
        Some(class) if class.definite => Failure::definite(class.code),
        _ => Failure::indefinite(format!("unknown: {message}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn http_response(status: u16, body: &str) -> Answer {
        Answer {
            status,
            body: body.to_owned().into(),
        }
    }

    #[test]
    fn known_errors_are_classified_as_listed() {
        for class in ERRORS {
            let body = json!({"error": format!("{}!", class.message), "code": 14}).to_string();
            match parse_response::<Done>(&http_response(503, &body)) {
                Err(Failure::Definite(code)) => assert!(class.definite && code == class.code),
                Err(Failure::Indefinite(text)) => {
                    assert!(!class.definite && text.starts_with(class.code), "{text}");
                }
                Ok(_) => panic!("{body}"),
            }
        }
    }

    #[test]
    fn unknown_errors_and_unparsable_responses_are_indefinite() {
        for (status, body) in [
            (503, r#"{"error":"something new","code":14}"#),
            (500, "<html>"),
            (200, "<html>"),
            (307, ""),
        ] {
            let read = parse_response::<Done>(&http_response(status, body));
            assert!(matches!(read, Err(Failure::Indefinite(_))), "{body}");
        }
    }

    #[test]
    fn a_plain_text_refusal_keeps_its_reason() {
        for (status, body, expected) in [
            (400, "CommonName of client sending a request", "common name"),
            (404, "404 page not found\n", "enable-grpc-gateway"),
            (421, "unknown Host\n", "status 421: unknown Host"),
        ] {
            let failure = parse_response::<Done>(&http_response(status, body)).unwrap_err();
            assert!(failure.text().contains(expected), "{failure:?}");
        }
    }

    #[test]
    fn message_only_and_stream_errors_are_classified() {
        let failure = |status, body: Value| {
            parse_response::<KeepAlive>(&http_response(status, &body.to_string())).unwrap_err()
        };
        let gone = json!({"code": 5, "message": "etcdserver: requested lease not found"});
        assert_eq!(failure(404, gone), Failure::definite("no-session"));
        for status in [200, 503] {
            let streamed = json!({"error": {"code": 14, "message": "etcdserver: no leader"}});
            let expected = Failure::indefinite("unknown: etcdserver: no leader");
            assert_eq!(failure(status, streamed), expected);
        }
    }

    #[test]
    fn a_write_over_the_quota_may_have_been_applied() {
        let message = "etcdserver: mvcc: database space exceeded";
        let body = json!({"error": message, "message": message, "code": 8});
        let failure = parse_response::<Done>(&http_response(429, &body.to_string())).unwrap_err();
        assert_eq!(failure, Failure::indefinite(format!("unknown: {message}")));
    }

    /// The responses were recorded from etcd 3.4.23.
    #[test]
    fn recorded_etcd_responses_are_parsed() {
        const HEADER: &str = r#""header":{"cluster_id":"14841639068965178418","member_id":"10276657743932975437","revision":"2","raft_term":"2"}"#;
        let granted = http_response(
            200,
            &format!(r#"{{{HEADER},"ID":"7587899269176321286","TTL":"2"}}"#),
        );
        let granted: GrantResponse = parse_response(&granted).unwrap();
        assert_eq!((granted.id, granted.ttl), (7_587_899_269_176_321_286, 2));
        let alive = http_response(
            200,
            &format!(r#"{{"result":{{{HEADER},"ID":"77","TTL":"2"}}}}"#),
        );
        assert_eq!(parse_response::<KeepAlive>(&alive).unwrap().result.ttl, 2);
        let gone = http_response(200, &format!(r#"{{"result":{{{HEADER},"ID":"99"}}}}"#));
        assert_eq!(parse_response::<KeepAlive>(&gone).unwrap().result.ttl, 0);
        let empty = http_response(200, &format!("{{{HEADER}}}"));
        assert!(
            parse_response::<RangeResponse>(&empty)
                .unwrap()
                .kvs
                .is_empty()
        );
        assert!(!parse_response::<TxnResponse>(&empty).unwrap().succeeded);
        let kvs = r#""kvs":[{"key":"YQ==","create_revision":"2","mod_revision":"2","version":"1","value":"YQ=="}],"count":"1""#;
        let found = http_response(200, &format!("{{{HEADER},{kvs}}}"));
        let found: RangeResponse = parse_response(&found).unwrap();
        assert_eq!(from_base64(&found.kvs[0].key).unwrap(), b"a");
        let lost = r#"{"error":"etcdserver: requested lease not found","message":"etcdserver: requested lease not found","code":5}"#;
        let lost = parse_response::<PutResponse>(&http_response(404, lost));
        assert_eq!(lost.unwrap_err(), Failure::definite("no-session"));
    }
}
