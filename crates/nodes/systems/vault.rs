//! The client for schism's built-in protected resource: `put`, `insert`, `get`, `delete` and
//! `fence`, with the lock holder's fencing token.

use async_trait::async_trait;
use conclave::api::{VaultAck, VaultFence, VaultKey, VaultPut, VaultValue};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::client::{Client, DEFAULT_KEY, Failure, Op, OpTimeout, Program};
use crate::conclave::{ResponseError, parse_response};
use crate::http::Endpoint;

pub(crate) static PROGRAM: Program = Program {
    name: "vault",
    can: &["put", "get", "delete", "fence", "insert"],
    client: |setup, _| Box::new(Vault(Endpoint::new(setup.nodes[0].addr))),
};

struct Vault(Endpoint);

impl Vault {
    async fn request<T: Serialize, R: DeserializeOwned>(
        &mut self,
        path: &'static str,
        body: &T,
        timeout: &mut OpTimeout,
    ) -> Result<R, Failure> {
        parse_response(&self.0.post(path, body, timeout).await?)
            .map_err(ResponseError::into_failure)
    }
}

#[async_trait(?Send)]
impl Client for Vault {
    async fn invoke(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let key = op.key_or(DEFAULT_KEY);
        if op.f == "get" {
            let got = self.request("/get", &VaultKey { key }, timeout).await;
            // A read has no effect, so any failure is definite.
            let VaultValue { v, token, seq } = got.map_err(Failure::harmless)?;
            return Ok(json!({ "v": v, "token": token, "seq": seq }));
        }
        let Some(token) = op.int("token") else {
            return Err(Failure::bad_argument(op, "{\"token\": N}"));
        };
        let path = match &*op.f {
            "put" | "insert" => {
                let Some(v) = op.value.get("v").cloned() else {
                    return Err(Failure::bad_argument(op, "{\"v\": ..., \"token\": N}"));
                };
                let put = VaultPut { key, v, token };
                let path = if op.f == "put" { "/put" } else { "/insert" };
                let VaultAck { seq } = self.request(path, &put, timeout).await?;
                return Ok(json!({ "v": put.v, "token": token, "seq": seq }));
            }
            "delete" => "/delete",
            "fence" => "/fence",
            _ => return Err(Failure::unknown_function(op)),
        };
        let VaultAck { seq } = self
            .request(path, &VaultFence { key, token }, timeout)
            .await?;
        Ok(json!({ "token": token, "seq": seq }))
    }
}
