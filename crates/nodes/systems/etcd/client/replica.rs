//! `replica-state` for etcd: a member's keys and revision, at an index of the Raft log.
//!
//! The revision is part of the state and not the position, because members that have diverged count
//! differently.

use serde::Deserialize;
use serde_json::{Value, json};

use super::{FILL_PREFIX, MemberConnections, prefix_range_end};
use crate::client::{Call, Failure};
use crate::etcd::gateway::{Header, from_base64, int_from_string, to_base64};
use crate::replica_state::Entries;

/// The number of keys in one response, which fits even with the largest `value-size`.
const PAGE_KEYS: u64 = 2_000;

#[derive(Deserialize)]
struct Page {
    header: Header,
    #[serde(default)]
    kvs: Vec<StoredKey>,
    #[serde(default)]
    more: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredKey {
    key: String,
    value: String,
    #[serde(deserialize_with = "int_from_string")]
    create_revision: u64,
    #[serde(deserialize_with = "int_from_string")]
    mod_revision: u64,
    #[serde(deserialize_with = "int_from_string")]
    version: u64,
    lease: Option<String>,
}

impl MemberConnections {
    /// Reads the member's store. A linearizable read is served from that store, once the member has
    /// applied all that was committed. So if its commit index is the same before and after the read,
    /// the result is the state at exactly that index.
    pub(in crate::etcd) async fn replica_state(
        &mut self,
        call: &mut Call<'_>,
    ) -> Result<Value, Failure> {
        let position = self.query_status(call).await?.commit_index;
        let entries = self.read_all_keys(call).await?;
        if self.query_status(call).await?.commit_index == position {
            Ok(entries.at_position(position))
        } else {
            Err(Failure::definite("busy: the log grew during the read"))
        }
    }

    async fn read_all_keys(&mut self, call: &mut Call<'_>) -> Result<Entries, Failure> {
        let (first, end) = match self.key_prefix.as_str() {
            "" => (vec![0], to_base64([0])),
            prefix => (prefix.into(), prefix_range_end(prefix)),
        };
        let filling = format!("{}{FILL_PREFIX}", self.key_prefix);
        let mut entries = Entries::default();
        let before = json!({"range_end": to_base64(&filling)});
        self.add_range(call, first, before, &mut entries).await?;
        // The values of `fill` are too large to read within a request's timeout.
        let rest = json!({"range_end": end, "keys_only": true});
        self.add_range(call, filling.into(), rest, &mut entries)
            .await?;
        Ok(entries)
    }

    async fn add_range(
        &mut self,
        call: &mut Call<'_>,
        mut from: Vec<u8>,
        mut range: Value,
        entries: &mut Entries,
    ) -> Result<(), Failure> {
        let decode = |text: &str| {
            from_base64(text).ok_or_else(|| Failure::definite("bad-answer: invalid Base64"))
        };
        range["limit"] = PAGE_KEYS.into();
        loop {
            range["key"] = to_base64(&from).into();
            let page: Page = self.request(call, "/v3/kv/range", &range).await?;
            for stored in &page.kvs {
                let lease = stored.lease.as_ref().map(|id| format!(", lease {id}"));
                let details = format!(
                    " (revision {}, version {}, created at {}{})",
                    stored.mod_revision,
                    stored.version,
                    stored.create_revision,
                    lease.unwrap_or_default()
                );
                from = decode(&stored.key)?;
                let name = format!("key {}", from.escape_ascii());
                entries.insert(name, &decode(&stored.value)?, &details);
                from.push(0);
            }
            if !page.more {
                let revision = page.header.revision.to_string();
                entries.insert("the revision".to_owned(), revision.as_bytes(), "");
                return Ok(());
            }
        }
    }
}
