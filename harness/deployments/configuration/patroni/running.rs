//! Asks a running Patroni for its version, its members and the dynamic configuration.

use super::super::reader::Reader;
use super::super::running::{Endpoint, Running};
use super::super::{Setting, Source, setting};
use super::members::addresses;

fn endpoint(settings: &[Setting]) -> Option<Endpoint> {
    let listen = addresses(setting::last(settings, "restapi.listen")?)
        .ok()?
        .pop()?;
    let endpoint = Endpoint::new(&listen.host, listen.port?);
    let value = |key| setting::value(settings, key);
    Some(match value("restapi.certfile") {
        Some(own) => endpoint.with_tls(
            value("ctl.certfile").or(Some(own)),
            value("ctl.keyfile").or(value("restapi.keyfile")),
        ),
        None => endpoint,
    })
}

/// Returns the dynamic configuration, if the member tells it.
pub fn ask(settings: &[Setting], server: &dyn Running, reader: &mut Reader<'_>) -> Option<Source> {
    let endpoint = endpoint(settings)?;
    let status = server.get(&endpoint, "/patroni")?;
    reader.version = status["patroni"]["version"].as_str().map(str::to_owned);
    reader.reported.postgresql_major = status["server_version"].as_u64().map(|it| it / 10_000);
    reader.reported.members = server
        .get(&endpoint, "/cluster")
        .and_then(|cluster| Some(cluster["members"].as_array()?.len()));
    let dynamic = server.get(&endpoint, "/config")?;
    Some(Source::new(
        "The dynamic configuration of the cluster",
        &format!("{dynamic:#}\n"),
    ))
}
