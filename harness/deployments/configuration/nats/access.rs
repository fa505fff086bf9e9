//! Replaces passwords and certificates, and finds the login of the test's client.

use params::SpecError;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::load::UNKNOWN;
use super::server::{Server, is_block};
use crate::configuration::definition::Definition;
use crate::configuration::hosts::Address;
use crate::configuration::passwords::Passwords;
use crate::configuration::rewriter::Rewriter;
use crate::configuration::{NoteKind, nested};

/// A name in every generated certificate, which `verify_and_map` takes for the user.
const CERTIFICATE_USER: &str = "localhost";
const CLIENT_USER: &str = "schism-client";
const ROUTE_LOGIN: [&str; 2] = [
    "cluster.authorization.user",
    "cluster.authorization.password",
];

fn decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text)
        .decode_utf8_lossy()
        .into_owned()
}

/// The user and the password of each route.
pub fn route_logins(server: &Server) -> Vec<Option<[String; 2]>> {
    let routes = server.routes().unwrap_or_default();
    routes
        .iter()
        .map(|route| {
            let (user, password) = route.credentials.as_ref()?.split_once(':')?;
            Some([decode(user), decode(password)])
        })
        .collect()
}

/// The user and the password that the server expects of a route. If one is hashed or unknown, it is
/// taken from the server's own routes.
pub fn expected_route_login(server: &Server) -> Option<[String; 2]> {
    let sent = route_logins(server).into_iter().flatten().next();
    let part = |index: usize| {
        let own = server.value(ROUTE_LOGIN[index])?;
        let is_hidden = ["$2a$", "$2b$", "$2y$", UNKNOWN]
            .iter()
            .any(|start| own.starts_with(start));
        Some(
            sent.as_ref()
                .filter(|_| is_hidden)
                .map_or(own, |sent| &sent[index])
                .to_owned(),
        )
    };
    Some([part(0)?, part(1)?])
}

/// Adds the expected login to a route.
pub fn with_route_login(server: &Server, route: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    expected_route_login(server).map_or(route.to_owned(), |login| {
        let [user, password] = login.map(|part| utf8_percent_encode(&part, ESCAPED).to_string());
        route.replacen("://", &format!("://{user}:{password}@"), 1)
    })
}

fn with_generated_login(route: &str, passwords: &mut Passwords) -> String {
    let Some(mut address) = Address::parse(route) else {
        return route.to_owned();
    };
    let Some(login) = address.credentials.take() else {
        return route.to_owned();
    };
    let parts = Vec::from_iter(
        login
            .splitn(2, ':')
            .map(|part| passwords.replace(&decode(part))),
    );
    address.credentials = Some(parts.join(":"));
    address.to_string()
}

pub fn replace_passwords(
    server: &mut Server,
    rewriter: &mut Rewriter,
    definition: &mut Definition,
) {
    for (key, value) in ROUTE_LOGIN
        .into_iter()
        .zip(expected_route_login(server).into_iter().flatten())
    {
        if server.value(key) != Some(&value) {
            server.set(key, &value).quoted = true;
            definition.note(
                NoteKind::Assumed,
                format!("The routes match `{key}`, which is hashed or unknown."),
            );
        }
    }
    for setting in server
        .settings
        .iter_mut()
        .filter(|setting| !is_block(setting))
    {
        let value = if setting.is_under("cluster.routes") {
            with_generated_login(setting.value.expose(), &mut rewriter.passwords).into()
        } else if let Some(copied) = rewriter.rewrite(setting, "tls") {
            copied.value
        } else {
            continue;
        };
        if setting.value != value {
            setting.value = value;
            setting.quoted = true;
        }
    }
}

/// Returns whether the server uses TLS.
pub fn replace_certificates(server: &mut Server) -> bool {
    let mut blocks = vec![
        "tls",
        "cluster.tls",
        "gateway.tls",
        "leafnodes.tls",
        "websocket.tls",
        "mqtt.tls",
    ];
    blocks.retain(|block| !server.children(block).is_empty());
    for block in &blocks {
        for name in [
            "certs",
            "certificates",
            "cert_store",
            "cert_match",
            "cert_match_by",
            "ca_certs_match",
        ] {
            server.remove(&format!("{block}.{name}"));
        }
        for name in ["cert", "key", "ca"] {
            server.set(&format!("{block}.{name}_file"), &format!("tls/{name}.pem"));
        }
    }
    if server.is_on("cluster.tls.verify_and_map") && server.has("cluster.authorization.user") {
        server.set("cluster.authorization.user", CERTIFICATE_USER);
    }
    !blocks.is_empty()
}

/// When a client begins its TLS handshake with the server, if it does.
pub fn client_handshake(server: &Server) -> Option<&'static str> {
    if server.children("tls").is_empty() {
        None
    } else if server.is_on("tls.handshake_first") {
        Some("first")
    } else {
        Some("after-info")
    }
}

/// The key of the account in which the test keeps its stream, or `None` for the global account.
pub fn account(server: &Server) -> Result<Option<String>, SpecError> {
    let system = nested::join("accounts", server.value("system_account").unwrap_or("$SYS"));
    let mut accounts = server.children("accounts");
    accounts.retain(|account| account.key != system);
    let enabled = accounts
        .iter()
        .filter(|account| server.is_on(&format!("{}.jetstream", account.key)));
    let chosen = enabled.min_by_key(|account| {
        server.number(&format!("{}.jetstream.max_file", account.key)) == Some(0)
    });
    match (chosen, accounts.first()) {
        (None, Some(first)) => Err(first
            .error("no account may use JetStream, so there are no stored messages to test")
            .help("add `jetstream: enabled` to the account of your application")),
        _ => Ok(chosen.map(|account| account.key.clone())),
    }
}

/// Returns the client's fields of `CONNECT`. A list of users gets one more, because the others may
/// be limited to their own subjects, or need a private key.
pub fn admit_client(
    server: &mut Server,
    account: Option<&str>,
    definition: &mut Definition,
) -> Value {
    if account.is_none() {
        if let Some(token) = server.value("authorization.token") {
            return json!({ "auth_token": token });
        }
        if let Some(user) = server.value("authorization.user") {
            return json!({ "user": user, "pass": server.value("authorization.password") });
        }
        if !server.has("authorization.users")
            && !server.has("accounts")
            && !server.is_on("tls.verify_and_map")
        {
            return json!({});
        }
    }
    let users = format!("{}.users", account.unwrap_or("authorization"));
    let user = format!("{users}[{}]", server.children(&users).len());
    definition.note(
        NoteKind::Assumed,
        format!("The test's client is one more user in `{users}`, who may use every subject."),
    );
    for action in ["publish", "subscribe"] {
        server.set(&format!("{user}.permissions.{action}"), ">");
    }
    if server.is_on("tls.verify_and_map") {
        server.set(&format!("{user}.user"), CERTIFICATE_USER);
        return json!({});
    }
    server.set(&format!("{user}.user"), CLIENT_USER);
    server.set(&format!("{user}.password"), CLIENT_USER);
    json!({ "user": CLIENT_USER, "pass": CLIENT_USER })
}
