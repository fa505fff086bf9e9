use history::{Event, Header, HistoryBuilder, Kind, Process};
use params::MS;
use serde_json::{Value, json};

use super::*;
use crate::{diagnostics, fixtures};

/// A history of successful calls, each as time, function and key, and of messages, each as the
/// time and the fields that differ from a delivered request.
fn history_of(calls: &[(u64, &str, &str)], messages: &[(u64, Value)]) -> History {
    let mut header = Header::new("conversation", &[]);
    header.params.insert("holder_key".to_owned(), json!("L1"));
    let (mut builder, mut end) = (HistoryBuilder::new(header), 0);
    for &(ms, f, key) in calls {
        end = (ms + 9) * MS;
        for (time, kind) in [(ms * MS, Kind::Invoke), (end, Kind::Ok)] {
            builder
                .push(&Event::new(time, Process::Number(0), kind, f, Value::Null).with_key(key))
                .unwrap();
        }
    }
    for (ms, fields) in messages {
        let mut value = json!({
            "at_ns": ms * MS, "delivered_ns": ms * MS, "server": "n1", "connection": 1,
            "direction": "request", "step": "acquire", "command": "SET", "text": "L1",
        });
        value
            .as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        builder
            .push(
                &Event::new(end, Process::observer(), Kind::Info, "message", value).with_node("c1"),
            )
            .unwrap();
    }
    builder.finish()
}

fn lines_of(history: &History, rows_max: usize) -> Vec<String> {
    let conversation =
        Conversation::of(&fixtures::passing_register_run().0, history, None).unwrap();
    conversation.as_lines(rows_max, 0, 120)
}

#[test]
fn messages_are_placed_by_their_own_time_without_the_warm_up_and_repetitions() {
    let mut calls = vec![(0, "acquire", "warm"), (100, "acquire", "L1")];
    calls.extend((2..7).map(|n| (n * 100, "renew", "L1")));
    let messages = [
        (1, json!({"step": ""})),
        (101, json!({"fault": 1, "delivered_ns": 3101 * MS})),
    ];
    let lines = lines_of(&history_of(&calls, &messages), 15);
    let expected = [
        "calls acquire",
        "#1 → n1 SET request LATE by 3",
        "acquire ok",
        "renew ok (and 4 more",
        "the late SET request arrives",
    ];
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    for (line, part) in lines.iter().zip(expected) {
        assert!(line.contains(part), "{lines:#?}");
    }
}

#[test]
fn a_shortened_timeline_keeps_the_lost_message() {
    let calls =
        Vec::from_iter((0..500).map(|n| (n * 10, ["acquire", "release"][n as usize % 2], "L1")));
    let lines = lines_of(
        &history_of(&calls, &[(4001, json!({"fault": 1, "delivered_ns": null}))]),
        15,
    );
    assert_eq!(lines.len(), 15);
    assert!(
        lines
            .iter()
            .any(|it| it.starts_with('>') && it.contains("LOST")),
        "{lines:#?}"
    );
}

#[test]
fn only_a_run_with_messages_has_the_section_and_its_payloads_and_keys_stay_text() {
    let (dir, (run, plain)) = (
        tempfile::tempdir().unwrap(),
        fixtures::passing_register_run(),
    );
    assert!(!crate::html::render(&run, &plain, None).contains("conversation"));
    diagnostics::write(
        dir.path(),
        "n1",
        "diagnose",
        Content::HookOutput,
        "<img key>",
    )
    .unwrap();
    let history = history_of(
        &[(0, "acquire", "L1")],
        &[(1, json!({"text": "<img>\u{1b}\n"}))],
    );
    let page = crate::html::render(&run, &history, Some(dir.path()));
    assert!(
        page.contains("&lt;img&gt;")
            && page.contains("n1: &lt;img key&gt;")
            && !page.contains("<img")
    );
    assert!(!lines_of(&history, 15).concat().contains(char::is_control));
}

#[test]
fn a_shortened_timeline_keeps_the_message_that_precedes_the_violation() {
    let calls =
        Vec::from_iter((0..500).map(|n| (n * 10, ["acquire", "release"][n as usize % 2], "L1")));
    let mut messages = Vec::from_iter((1..9).map(|n| (n * 100, json!({"text": n.to_string()}))));
    messages.extend([(1, json!({"fault": 1})), (3995, json!({"command": "DEL"}))]);
    let rows = rows::read(&history_of(&calls, &messages), &[801].into());
    let lines = Conversation { rows, keys: None }.as_lines(15, 0, 120);
    assert!(lines.concat().contains("DEL request"), "{lines:#?}");
}
