//! `replica-state` for conclave: a node's state machine, at the last index that it applied.

use conclave::api::{Dump, SetReadRequest, SetReadResponse};
use serde_json::{Value, json};

use super::Connections;
use crate::client::{Call, Failure};
use crate::replica_state::Entries;

impl Connections {
    pub(super) async fn replica_state(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let dump: Dump = self.request(call, "/dump", &json!({})).await?;
        let mut entries = Entries::default();
        let mut insert = |name: String, value: Value, details: String| {
            entries.insert(name, value.to_string().as_bytes(), &details);
        };
        for (key, register) in dump.kv {
            let details = format!(" (revision {})", register.revision);
            insert(format!("key {key}"), register.value, details);
        }
        for (id, session) in dump.sessions {
            let details = format!(" ms (renewal {})", session.generation);
            insert(format!("session {id}"), session.ttl_ms.into(), details);
        }
        for (key, holder) in dump.holders {
            let details = format!(" (session {}, token {})", holder.session, holder.token);
            insert(format!("lock {key}"), holder.value, details);
        }
        // A dump has only the size of each set.
        for key in dump.sets.into_keys() {
            let read = SetReadRequest { key, local: true };
            let set: SetReadResponse = self.request(call, "/set/read", &read).await?;
            if set.applied != dump.applied {
                return Err(Failure::definite("busy: the log grew during the read"));
            }
            for element in set.values {
                let name = format!("element {element} of set {}", read.key);
                insert(name, "present".into(), String::new());
            }
        }
        Ok(entries.at_position(dump.applied))
    }
}
