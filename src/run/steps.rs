//! Taps the connections of a cell's clients, and adds their messages to the history.

use cluster::Cluster;
use cluster::actions::step::{Message, Recording};
use dispatcher::steps::Steps;
use history::Event;
use history::clock::Clock;
use serde_json::json;
use systems::secrets::Secrets;

use super::observations::observer_event;
use crate::definitions::suite::Cell;

/// How much of a message's text or payload a history keeps.
const TEXT_CHARS: usize = 240;

/// Starts the taps. They miss the connections that a client has opened before.
pub async fn start(cell: &Cell, cluster: &Cluster) -> Result<Steps, cluster::Error> {
    let mut steps = Steps::default();
    let tapped = cell.tapped_clients();
    let mut params = cell.workload.header_params(&cell.workload_params);
    steps.key = params.remove(workloads::HOLDER_KEY);
    let recording = Recording {
        lock: steps
            .key
            .as_ref()
            .and_then(|it| it.as_str())
            .unwrap_or_default()
            .to_owned(),
        has_payloads: cell.system.records_payloads(),
    };
    for (index, name) in cell.roster().clients.into_iter().enumerate() {
        if let Some(node) = cluster.node(&name).filter(|_| tapped.contains(&name)) {
            let tap = cluster.network().tap(node.index())?;
            tap.start(recording.clone()).await?;
            steps.taps.insert(index, (name, tap));
        }
    }
    Ok(steps)
}

/// The messages as events, with the times of the run and without secrets.
pub async fn take_messages(
    steps: &Steps,
    cell: &Cell,
    clock: Clock,
) -> Result<Vec<Event>, cluster::Error> {
    let mut events = Vec::new();
    let began_ns = cluster::clock::monotonic_ns().saturating_sub(clock.now());
    let secrets = [cell.system.secrets(), cell.resource.secrets()];
    for (name, tap) in steps.taps.values() {
        for mut message in tap.take_messages().await? {
            message.at_ns = message.at_ns.saturating_sub(began_ns);
            message.delivered_ns = message.delivered_ns.map(|ns| ns.saturating_sub(began_ns));
            // A secret that the switch has cut short could not be recognized.
            if message.bytes > Message::PAYLOAD_BYTES && secrets.iter().any(|it| !it.is_empty()) {
                message.payload.clear();
            }
            message.text = masked(message.text, &secrets);
            message.payload = masked(message.payload, &secrets);
            events.push(observer_event(checkers::MESSAGE, name, json!(message)));
        }
    }
    Ok(events)
}

/// The printable words at the start of a text, without secrets.
fn masked(text: String, secrets: &[&Secrets]) -> String {
    let text = secrets.iter().fold(text, |text, it| it.hide(text));
    let start = String::from_iter(text.chars().take(TEXT_CHARS));
    Vec::from_iter(
        start
            .split(|c: char| !c.is_ascii_graphic())
            .filter(|word| !word.is_empty()),
    )
    .join(" ")
}
