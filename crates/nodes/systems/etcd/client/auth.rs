//! Logs in as an etcd user, if the environment has `ETCD_PASSWORD`.
//!
//! The workers of a process share their tokens, because a login costs the server a password hash.
//! Each member keeps the oldest token that it accepts: a partitioned one would wait for the log entry
//! of a newer token, and so stop serving the stale reads that a test looks for.

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::MemberConnections;
use crate::client::{Failure, OpTimeout};
use crate::etcd::gateway::{INVALID_TOKEN, parse_response};
use crate::http::Answer;

/// The user's name and password.
static USER: LazyLock<Option<(String, String)>> = LazyLock::new(|| {
    let variable = |name| std::env::var(name).ok().filter(|it| !it.is_empty());
    let name = variable("ETCD_USER").unwrap_or_else(|| "root".to_owned());
    Some((name, variable("ETCD_PASSWORD")?))
});

/// The token for each member, by its index. It is empty if authentication is disabled.
fn tokens() -> MutexGuard<'static, BTreeMap<usize, String>> {
    static TOKENS: Mutex<BTreeMap<usize, String>> = Mutex::new(BTreeMap::new());
    TOKENS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn says(response: &Answer, message: &str) -> bool {
    response.status != 200 && memchr::memmem::find(&response.body, message.as_bytes()).is_some()
}

impl MemberConnections {
    /// Posts a request to a member. If that rejects the token, which it does before it looks at the
    /// request, the request is sent once more with a new token.
    pub(super) async fn post_as_user<T: Serialize>(
        &mut self,
        member: usize,
        path: &'static str,
        body: &T,
        timeout: &mut OpTimeout,
    ) -> Result<Answer, Failure> {
        let Some(user) = &*USER else {
            return self.endpoints[member].post(path, body, timeout).await;
        };
        if tokens().is_empty() {
            // All workers start at once, and their logins would keep the servers busy for seconds.
            static FIRST_LOGIN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
            let turn = timeout.wait(FIRST_LOGIN.lock()).await;
            let _turn = turn.map_err(|_| Failure::definite("unavailable: the login timed out"))?;
            if tokens().is_empty() {
                let logged_in = self.log_in(member, user, timeout).await;
                logged_in.map_err(Failure::harmless)?;
            }
        }
        let known = tokens().get(&member).cloned();
        if let Some(token) = known {
            self.endpoints[member].set_authorization(&token);
            let response = self.endpoints[member].post(path, body, timeout).await?;
            if !INVALID_TOKEN.iter().any(|message| says(&response, message)) {
                return Ok(response);
            }
        }
        // A login changes no data.
        let logged_in = self.log_in(member, user, timeout).await;
        logged_in.map_err(Failure::harmless)?;
        self.endpoints[member].post(path, body, timeout).await
    }

    /// Gives a member's endpoint a valid token. A stream cannot be sent again.
    pub(super) async fn prepare_stream(
        &mut self,
        member: usize,
        timeout: &mut OpTimeout,
    ) -> Result<(), Failure> {
        if USER.is_some() {
            let key = super::to_base64(format!("{}watch/", self.key_prefix));
            let range = json!({ "key": key, "serializable": true });
            let posted = self.post_as_user(member, "/v3/kv/range", &range, timeout);
            posted.await.map_err(Failure::harmless)?;
        }
        Ok(())
    }

    async fn log_in(
        &mut self,
        member: usize,
        (name, password): &(String, String),
        timeout: &mut OpTimeout,
    ) -> Result<(), Failure> {
        #[derive(Deserialize)]
        struct Login {
            token: String,
        }
        let endpoint = &mut self.endpoints[member];
        endpoint.set_authorization("");
        let login = json!({ "name": name, "password": password });
        let response = endpoint
            .post("/v3/auth/authenticate", &login, timeout)
            .await?;
        let token = if says(&response, "authentication is not enabled") {
            String::new()
        } else {
            parse_response::<Login>(&response)?.token
        };
        endpoint.set_authorization(&token);
        let mut tokens = tokens();
        for other in 0..self.endpoints.len() {
            tokens.entry(other).or_insert_with(|| token.clone());
        }
        tokens.insert(member, token);
        Ok(())
    }
}
