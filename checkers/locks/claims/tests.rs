use crate::{Budget, Verdict, script};

const HEADER: &str = r#"nodes n1
    param evidence "claims"
    param ttl_ms 2000
    param renews "background"
    param holder_key "L"
    param free_within_ms 6000
    param clients {"A":"c1","B":"c2","C":"c2"}
    20000 observer script-ended - null"#;

/// The kinds of the violations, and `unknown` for each undecided property.
fn judge(text: &str) -> Vec<String> {
    let history = script::history("conversation", &format!("{HEADER}\n{text}"));
    let names = [
        "mutual-exclusion",
        "lease-early",
        "lease-stuck",
        "loss-notice",
    ];
    let all = names.map(|name| {
        crate::find(name)
            .unwrap()
            .check(&history, &Budget::unlimited())
    });
    let failed = all.into_iter().filter(|it| it.verdict != Verdict::Valid);
    failed
        .map(|it| {
            it.counterexample
                .map_or("unknown".to_owned(), |it| it.kind.unwrap().id().to_owned())
        })
        .collect()
}

/// A fault on c1 from 1 s to 5 s.
fn under(effect: &str, text: &str) -> Vec<String> {
    judge(&format!(
        r#"{text}
        1000 nemesis f - {{"id":1,"phase":"begin","target":"c1","programs":"{effect}"}}
        5000 nemesis f - {{"id":1,"phase":"end","target":"c1"}}"#
    ))
}

const BOTH: &str = "0-10 A acquire L null -> null\n1100-3000 B acquire L null -> null";

#[test]
fn only_a_holder_with_a_fault_may_lose_its_lock() {
    assert_eq!(judge(BOTH), ["two-holders"]);
    assert!(under("degraded", BOTH).is_empty());
    let granted_at = |ms| {
        under(
            "frozen",
            &format!("0-10 B acquire L null -> null\n900-{ms} A acquire L null -> null"),
        )
    };
    assert!(granted_at(7000).is_empty());
    assert_eq!(granted_at(7001), ["two-holders"]);
    let lost = "0-10 A acquire L null -> null\n3000 A lost L";
    assert_eq!(judge(lost), ["healthy-holder"]);
    assert!(under("degraded", lost).is_empty());
    let late = "param renews \"asked\"\n0-9 A acquire L null -> fail held\n1100-5000 B acquire L null -> null\n5200-5201 B renew L null -> fail not-held";
    assert_eq!(judge(late), ["healthy-holder"]);
    assert!(under("frozen", late).is_empty());
    let stall =
        r#"3100 observer host - {"why":"stopped","from_ns":1000000000,"until_ns":2900000000} @c1"#;
    assert_eq!(judge(&format!("{lost}\n{stall}")), ["unknown"]);
}

#[test]
fn a_brief_fault_before_a_grant_explains_no_rival_within_half_a_lease() {
    let rival_at = |ms: u64| {
        judge(&format!(
            r#"0-100 A acquire L null -> null
            200-{ms} B acquire L null -> null
            10 nemesis f - {{"id":1,"phase":"begin","target":"c1","programs":"degraded"}}
            50 nemesis f - {{"id":1,"phase":"end","target":"c1"}}"#
        ))
    };
    assert_eq!(rival_at(999), ["two-holders"]);
    assert!(rival_at(1000).is_empty());
}

#[test]
fn delays_of_the_host_add_up_and_count_however_late_the_loss_is_noticed() {
    let waited = |node: &str, from_ms: u64| {
        let value = serde_json::json!({"why": "waited", "from_ns": from_ms * 1_000_000,
            "until_ns": (from_ms + 700) * 1_000_000, "waited_ns": 600_000_000});
        format!("9000 observer host - {value} @{node}\n")
    };
    for lost_ms in [2400, 6000] {
        let lost = format!(
            "0-10 A acquire L null -> null\n{lost_ms} A lost L\n{}",
            waited("c1", 1000)
        );
        assert_eq!(judge(&lost), ["healthy-holder"]);
        assert_eq!(judge(&(lost + &waited("n1", 1600))), ["unknown"]);
    }
}

#[test]
fn a_running_holder_must_be_told_at_once_and_a_paused_one_within_a_lease() {
    let claim_at = |ms: u64| format!("{BOTH}\n{ms}-{ms} A renew L null -> null");
    assert!(under("degraded", &claim_at(3200)).is_empty());
    assert_eq!(under("degraded", &claim_at(3201)), ["late-signal"]);
    assert!(under("frozen", &claim_at(7000)).is_empty());
    assert_eq!(under("frozen", &claim_at(7001)), ["unnoticed-loss"]);
    let asked = format!("param renews \"asked\"\n{}", claim_at(5100));
    // A lease counts from its request, so B cannot rely on one that it waited 1.9 s for.
    assert!(under("frozen", &asked).is_empty());
    let asked = asked.replace("1100-", "2900-");
    assert_eq!(under("frozen", &asked), ["two-holders"]);
}

#[test]
fn a_late_grant_is_wrong_only_if_the_server_decided_it_during_another_hold() {
    let exchange = |command: &str, ms: u64| {
        let line = |direction| {
            let value = serde_json::json!({"at_ns": ms * 1_000_000, "delivered_ns": ms * 1_000_000, "connection": 1,
                "direction": direction, "command": command, "keep_alive": false, "bytes": 9});
            format!("9000 observer message - {value} @c1\n")
        };
        ["request", "reply"].map(line).concat()
    };
    let calls = "0-10 A acquire W null -> null\n990-5100 A acquire L null -> null\n1100-3000 B acquire L null -> null";
    let with = |command, ms| {
        under(
            "frozen",
            &format!("{calls}\n{}{}", exchange("list", 5), exchange(command, ms)),
        )
    };
    assert!(with("list", 995).is_empty() && with("unwatch", 5050).is_empty());
    assert_eq!(with("list", 5050), ["two-holders"]);
}

#[test]
fn a_newcomer_tells_an_orphaned_lock_from_a_sleeping_waiter() {
    let with = |rest: &str| {
        under(
            "degraded",
            &format!("0-10 A acquire L null -> null\n900-910 A release L null -> null\n{rest}"),
        )
    };
    assert!(with("1100-10900 B acquire L null -> null").is_empty());
    assert_eq!(
        with("1100- B acquire L\n13000-13010 C acquire L null -> fail held"),
        ["orphaned-lock"]
    );
    assert_eq!(
        with("1100- B acquire L\n13000-13010 C acquire L null -> null"),
        ["sleeping-waiter"]
    );
    assert_eq!(with("1100- A release L"), ["stuck-client"]);
}

#[test]
fn a_grant_during_the_fault_excuses_a_late_signal_only_if_it_may_have_been_lost_on_arrival() {
    let with = |own_ms: u64, rival_ms: u64| {
        let calls = format!(
            "990-{own_ms} A acquire L null -> null\n1100-{rival_ms} B acquire L null -> null\n4800-4801 A renew L null -> null"
        );
        under("degraded", &calls)
    };
    for own_ms in [999, 1001, 2999] {
        assert_eq!(with(own_ms, 3500), ["late-signal"], "{own_ms}");
    }
    assert!(with(3000, 3500).is_empty());
    assert!(with(2500, 2400).is_empty());
}

/// A count of `lease-stuck`; `None` if the history is valid.
fn unmet(count: &str, text: &str) -> Option<u64> {
    let history = script::history("conversation", &format!("{HEADER}\n{text}"));
    let checked = crate::find("lease-stuck")
        .unwrap()
        .check(&history, &Budget::unlimited());
    (checked.verdict != Verdict::Valid).then(|| checked.counted(count).unwrap_or(0))
}

#[test]
fn a_conversation_passes_only_if_its_calls_work_until_the_fault() {
    let rival = "0-10 B acquire L null -> null\n500-510 B release L null -> null";
    let holder = "600-610 A acquire L null -> null";
    for (before, call, broken) in [
        (
            rival,
            "20-30 A acquire L null -> info unknown: TypeError()",
            Some(1),
        ),
        (rival, "20-30 A acquire L null -> info timeout", Some(0)),
        (
            rival,
            r#"20-30 A acquire L {"wait_ms":30000} -> fail held"#,
            Some(1),
        ),
        (
            rival,
            r#"20-420 A acquire L {"wait_ms":400} -> fail held"#,
            None,
        ),
        (
            rival,
            r#"20-520 A acquire L {"wait_ms":30000} -> null"#,
            None,
        ),
        (
            holder,
            "700-710 A renew L null -> info unknown: KeyError()",
            Some(1),
        ),
        (holder, "700-710 A renew L null -> fail no-script", Some(1)),
        (holder, "700-710 A renew L null -> fail not-leader", None),
        (holder, "700-710 A release L null -> fail not-held", Some(0)),
        (
            holder,
            "700-710 B acquire L null -> info unknown: TypeError()",
            Some(1),
        ),
    ] {
        let text = format!("{before}\n{call}");
        assert_eq!(unmet("broken_calls", &text), broken, "{call}");
    }
    let idle_rival = format!("{rival}\n{holder}\n2600-2610 B acquire L null -> info unknown");
    assert!(judge(&idle_rival).is_empty());
    assert_eq!(
        judge(&format!(
            "{idle_rival}\n2300-2310 B acquire L null -> fail held"
        )),
        ["unknown"]
    );
    let fails_at = |ms| {
        under(
            "degraded",
            &format!("{holder}\n900-{ms} A renew L null -> info unknown"),
        )
    };
    assert_eq!(fails_at(999), ["unknown"]);
    assert!(fails_at(1001).is_empty());
    assert_eq!(
        judge(&format!("param holder_dies true\n{rival}\n{holder}")),
        ["unknown"]
    );
}

#[test]
fn a_fault_on_a_refusal_that_overtook_the_release_is_no_pass() {
    let message = |direction: &str, command: &str, ms: u64| {
        let value = serde_json::json!({"at_ns": ms * 1_000_000, "server": "n1", "connection": 1, "step": "handover",
            "direction": direction, "command": command, "keep_alive": false, "fault": (ms == 1000).then_some(1)});
        format!("9000 observer message - {value} @c1\n")
    };
    let missed = |request_ms: u64, rest: &str| {
        let calls = "0-10 B acquire L null -> null\n980-990 B release L null -> null";
        let poll = message("request", "SET", request_ms) + &message("reply", "SET", 1000);
        unmet("missed_grants", &format!("{calls}\n{poll}{rest}"))
    };
    let rival_at =
        |ms| format!("20-5000 A acquire L null -> fail held\n1001-{ms} C acquire L null -> null\n");
    assert_eq!(missed(985, &rival_at(1010)), Some(1));
    assert_eq!(
        missed(985, &rival_at(3000)),
        None,
        "the poll had won the lock"
    );
    assert_eq!(
        missed(995, &rival_at(1010)),
        None,
        "it followed the release"
    );
    assert_eq!(missed(25, &rival_at(1010)), None, "it waited in the server");
    assert_eq!(
        missed(985, &(rival_at(1010) + &message("reply", "push", 983))),
        None
    );
    let own = "20-1800 A acquire L null -> null\n".to_owned();
    assert_eq!(missed(985, &own), None);
    assert_eq!(
        missed(985, &(own + &message("request", "SET", 1790))),
        Some(1)
    );
}
