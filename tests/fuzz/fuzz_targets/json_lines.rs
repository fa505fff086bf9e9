//! Differential fuzzing of the custom `history.jsonl` parser against `serde_json`. Both must accept
//! the same lines and produce the same events.

#![no_main]

use history::Event;

const HEADER: &str = "{\"schism\":1,\"kind\":\"history\"}\n";

libfuzzer_sys::fuzz_target!(|lines: &str| {
    let usual = format!("{HEADER}{lines}");
    // `serde_json` ignores a leading space, but the space bypasses the custom parser.
    let spaced: String = lines
        .split_inclusive('\n')
        .map(|line| format!(" {line}"))
        .collect();
    let unusual = format!("{HEADER}{spaced}");
    let events = |text: &str| -> Option<Vec<Event>> {
        let read = schism_fuzz::read(Some("schism"), text.as_bytes())?;
        Some(
            read.history
                .events()
                .map(|event| event.to_event())
                .collect(),
        )
    };
    assert_eq!(events(&usual), events(&unusual));
});
