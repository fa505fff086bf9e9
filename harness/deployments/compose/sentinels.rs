//! Keeps the sentinels of a Compose file as a role, through which the client finds the primary.

use serde_json::{Map, Value, json};

use super::group::ServiceGroup;
use super::product::{KnownProduct, find_setting_by_regex};
use super::service::{Service, image_repository};

const PORT: &str = r"(?:--port |\bport |^(?:redis|valkey)_sentinel_port_number=)(\d+)";
const DEFAULT_PORT: u16 = 26379;
const DOWN_AFTER: &str = r"down.after.milliseconds(?:=| \S+ )(\d+)";
const DEFAULT_DOWN_AFTER_MS: u64 = 30_000;

/// The mounted files do not tell, because servers and sentinels often share a directory.
pub(super) fn is_sentinel(service: &Service) -> bool {
    let words = service.plain_argv.iter().flat_map(|it| it.split(' '));
    let mut words = words.chain([image_repository(&service.image)]);
    service.name.to_lowercase().contains("sentinel")
        || words.any(|word| word.ends_with("-sentinel"))
}

pub(super) fn port(sentinel: &Service) -> u16 {
    let port = find_setting_by_regex(sentinel, PORT).and_then(|text| text.parse().ok());
    port.unwrap_or(DEFAULT_PORT)
}

/// The sentinels that watch the servers, which are the first group.
pub(super) fn of(groups: &[ServiceGroup]) -> Vec<&Service> {
    let is_redis = |product: &KnownProduct| product.name == "redis";
    let others = groups[1..].iter().flat_map(|group| &group.services);
    let has_redis = KnownProduct::of_service(&groups[0].services[0]).is_some_and(is_redis);
    others
        .filter(|service| has_redis && is_sentinel(service))
        .collect()
}

pub(super) fn down_after_ms(sentinel: &Service) -> u64 {
    let ms = find_setting_by_regex(sentinel, DOWN_AFTER).and_then(|text| text.parse().ok());
    ms.unwrap_or(DEFAULT_DOWN_AFTER_MS)
}

/// The client's variable `REDIS_SERVERS`.
pub(super) fn servers_for_client(servers: &[Service], sentinels: &[&Service]) -> String {
    let entry = |service: &Service, port| (service.node.clone(), json!({ "port": port }));
    let redis = servers.iter().map(|server| entry(server, server.port));
    let sentinels = sentinels.iter().map(|one| entry(one, Some(port(one))));
    let all = json!({
        "redis": Value::Object(Map::from_iter(redis)),
        "sentinel": Value::Object(Map::from_iter(sentinels)),
    });
    all.to_string()
}
