//! `schism check` on histories with foreign function names and fields, with and without `--map`.

use crate::assertions::assert_contains;
use crate::files::write;
use crate::support::{ProcessOutput, schism};

/// Checks sequential operations `PROCESS FUNCTION ARGUMENT -> TYPE RESULT [FIELDS]`, separated by
/// semicolons. They are 10 ms apart; `wait` adds a minute.
fn run_check_on_operations(ops: &str, args: &str) -> ProcessOutput {
    let (mut edn, mut time) = (String::new(), 0u64);
    for op in ops.split(';').map(str::trim) {
        if op == "wait" {
            time += 60_000_000_000;
            continue;
        }
        let (process, op) = op.split_once(' ').unwrap();
        let (f, op) = op.split_once(' ').unwrap();
        let (argument, completion) = op.split_once(" -> ").unwrap();
        for (kind, value) in [("invoke", argument), completion.split_once(' ').unwrap()] {
            time += 5_000_000;
            edn += &format!(
                "{{:process {process} :time {time} :type :{kind} :f :{f} :value {value}}}\n"
            );
        }
    }
    let dir = tempfile::tempdir().unwrap();
    write(&dir, "h.edn", edn.replace('\'', "\""));
    let args: Vec<&str> = ["check", "h.edn"]
        .into_iter()
        .chain(args.split_whitespace())
        .collect();
    schism(&dir, &args)
}

/// Asserts the exit code for each combination of history ending and arguments.
fn assert_exit_codes<const N: usize>(start: &str, args: [&str; N], endings: &[(&str, [i32; N])]) {
    for (ending, codes) in endings {
        for (args, code) in args.iter().zip(codes) {
            let out = run_check_on_operations(&format!("{start}; {ending}"), args);
            assert_eq!(
                out.code, *code,
                "{ending} with `{args}`\n{}{}",
                out.stdout, out.stderr
            );
        }
    }
}

#[test]
fn fencing_tokens_are_checked_in_any_field() {
    assert_exit_codes(
        "0 acquire nil -> ok {:token 8}; 0 release nil -> ok nil",
        ["", "--map .value.token=ignore", "--param fencing=false"],
        &[
            ("1 acquire nil -> ok {:token 9}", [0, 0, 0]),
            ("1 acquire nil -> ok {:token 8}", [1, 0, 0]),
            ("1 acquire nil -> ok {:token 7}", [1, 0, 0]),
        ],
    );
    assert_exit_codes(
        "0 acquire 5 -> ok 5 :token 8; 0 release 5 -> ok 5",
        [
            "",
            "--checker stale-writes",
            "--map .value=key,.token=token",
        ],
        &[
            ("1 acquire 5 -> ok 5 :token 9", [0, 0, 0]),
            ("1 acquire 5 -> ok 5 :token 7", [1, 1, 1]),
            ("1 acquire 6 -> ok 6 :token 1", [3, 3, 0]),
        ],
    );
    assert_exit_codes(
        "0 acquire nil -> ok nil :epoch 1; 1 acquire nil -> ok nil :epoch 2; 1 store 4 -> ok 4 :epoch 2",
        ["", "--map .epoch=token,store=put"],
        &[
            ("0 store 3 -> fail 3 :epoch 1", [3, 0]),
            ("0 store 3 -> ok 3 :epoch 1", [3, 1]),
        ],
    );
}

#[test]
fn an_argument_may_name_the_lock() {
    assert_exit_codes(
        "0 acquire 1 -> ok 1; 1 acquire 2 -> ok 2",
        ["", "--map .value=key", "--map .value=ignore"],
        &[
            ("0 release 1 -> ok 1; 1 acquire 1 -> ok 1", [3, 0, 1]),
            ("2 acquire 1 -> ok 1", [1, 1, 1]),
        ],
    );
    assert_exit_codes(
        "0 acquire {:lock :a} -> ok nil",
        ["", "--map .value.lock=key"],
        &[
            ("1 acquire {:lock :b} -> ok nil", [3, 0]),
            ("1 acquire {:lock :a} -> ok nil", [1, 1]),
        ],
    );
}

#[test]
fn a_lock_with_a_ttl_may_be_reacquired_after_expiry() {
    assert_exit_codes(
        "0 acquire 1 -> ok 1 :ttl 20",
        ["", "--map .ttl=ttl_s", "--param ttl_ms=20000"],
        &[
            ("1 acquire 1 -> ok 1 :ttl 20", [1, 1, 1]),
            ("wait; 1 acquire 1 -> ok 1 :ttl 20", [3, 0, 0]),
            ("0 renew 1 -> ok 1; 1 acquire 1 -> ok 1 :ttl 20", [3, 1, 1]),
        ],
    );
    assert_exit_codes(
        "0 acquire nil -> ok {:token 2}",
        ["", "--model mutex", "--model lease"],
        &[
            ("wait; 1 acquire nil -> ok {:token 3}", [3, 1, 0]),
            ("wait; 1 acquire nil -> ok {:token 1}", [1, 1, 1]),
        ],
    );
}

const LOCK: &str = "--map lock=acquire,refresh=renew,unlock=release,.value=key";

#[test]
fn a_renewal_proves_that_the_lock_was_held() {
    assert_exit_codes(
        "0 lock :a -> ok :h1",
        ["", LOCK],
        &[
            ("1 lock :a -> ok :h2; 0 refresh :a -> ok :h1", [3, 1]),
            ("1 lock :b -> ok :h2; 0 refresh :a -> ok :h1", [3, 0]),
            ("1 lock :a -> ok :h2; 0 refresh :a -> fail :a", [3, 0]),
            ("1 lock :a -> ok :h2; 0 refresh :a -> ok nil", [3, 0]),
            ("1 lock :a -> ok ''; 0 refresh :a -> ok :h1", [3, 0]),
            ("1 lock :a -> info :a; 0 refresh :a -> ok :h1", [3, 0]),
            ("0 unlock :a -> ok 'true'; 0 refresh :a -> ok :h1", [3, 1]),
            ("1 lock :a -> ok :h2; 0 unlock :a -> ok 'true'", [3, 1]),
            ("1 lock :a -> ok :h2; 0 unlock :a -> ok 'false'", [3, 3]),
            ("0 refresh :a -> info :a; 5 refresh :a -> ok :h1", [3, 3]),
        ],
    );
}

#[test]
fn clients_may_own_and_reenter_a_lock() {
    assert_exit_codes(
        "0 acquire :u1 -> ok {:client :a :fence 1 :uid :u1}",
        ["", "--map .value.client=owner"],
        &[
            ("1 release :u2 -> ok {:client :a :uid :u2}", [3, 0]),
            ("1 acquire :u2 -> ok {:client :b :fence 2 :uid :u2}", [1, 1]),
            ("0 acquire :u2 -> ok {:client :a :fence 1 :uid :u2}", [3, 3]),
        ],
    );
}

#[test]
fn only_one_put_if_absent_may_succeed() {
    assert_exit_codes(
        "0 read [1 nil] -> ok [1 nil]",
        ["", "--checker linearizable", "--map claim=put-if-absent"],
        &[
            (
                "1 claim [1 nil] -> ok [1 :a]; 2 claim [1 nil] -> ok [1 :b]",
                [3, 3, 1],
            ),
            (
                "1 claim [1 nil] -> ok [1 :a]; 2 claim [2 nil] -> ok [2 :b]",
                [3, 3, 0],
            ),
            (
                "1 claim [1 :a] -> ok [1 true]; 2 claim [1 :b] -> ok [1 false]",
                [3, 3, 0],
            ),
            (
                "1 claim [1 nil] -> ok [1 :a]; 0 read [1 nil] -> ok [1 :a]",
                [3, 3, 0],
            ),
            (
                "1 claim [1 nil] -> ok [1 :a]; 0 read [1 nil] -> ok [1 nil]",
                [3, 3, 1],
            ),
            (
                "1 claim [1 nil] -> info [1 nil]; 0 read [1 nil] -> ok [1 :a]",
                [3, 3, 0],
            ),
            (
                "1 claim [1 nil] -> info [1 :a]; 0 read [1 nil] -> ok [1 :a]",
                [3, 3, 0],
            ),
            (
                "1 claim [1 nil] -> info [1 :b]; 0 read [1 nil] -> ok [1 :a]",
                [3, 3, 1],
            ),
        ],
    );
}

const LEADER: &str = "--map who=leader,.value.0=leader,.value.1=term";

#[test]
fn mapped_leader_observations_are_checked_per_term() {
    assert_exit_codes(
        "0 who [nil 0] -> ok [:a 2]",
        ["", LEADER],
        &[
            ("1 who [nil 0] -> ok [:b 2]", [3, 1]),
            (
                "1 who [nil 0] -> ok [:b 3]; 0 who [nil 0] -> ok [:a 2]",
                [3, 0],
            ),
            (
                "1 who [nil 0] -> ok [:b 3]; 0 who [nil 0] -> ok [:a 3]",
                [3, 1],
            ),
            ("1 who [:b 1] -> ok [nil 2]", [3, 0]),
            ("1 who [:b 2] -> info [:b 2]", [3, 0]),
        ],
    );
}

#[test]
fn call_ids_are_not_mistaken_for_semaphore_permit_counts() {
    let args = ["--model semaphore --param permits=2"];
    assert_exit_codes(
        "0 acquire :a -> ok :a; 1 acquire :b -> ok :b",
        args,
        &[
            ("0 release :c -> ok :c; 2 acquire :d -> ok :d", [0]),
            ("2 acquire :d -> ok :d", [1]),
        ],
    );
    assert_exit_codes(
        "0 acquire 11 -> ok 11",
        args,
        &[("1 acquire 12 -> ok 12", [3])],
    );
}

#[test]
fn a_final_counter_read_must_be_a_sum_of_additions() {
    assert_exit_codes(
        "0 add 2 -> ok 2; 1 add -5 -> info -5",
        ["", "--param lagging_reads=allowed"],
        &[
            ("0 read nil -> ok 2 :final? true", [0, 0]),
            ("0 read nil :final? true -> ok -3", [0, 0]),
            ("0 read nil -> ok 1 :final? true", [1, 1]),
            ("0 read nil -> ok 0 :final? true", [1, 1]),
            (
                "0 read nil -> ok 0; 0 read nil -> ok 2 :final? true",
                [3, 0],
            ),
        ],
    );
}

#[test]
fn every_final_read_must_contain_every_broadcast() {
    assert_exit_codes(
        "0 broadcast 7 -> ok 7",
        ["", "--checker set-full", "--map broadcast=add"],
        &[
            (
                "1 read nil -> ok []; 1 read nil -> ok [7] :final? true",
                [3, 3, 0],
            ),
            (
                "1 read nil -> ok [] :final? true; 0 read nil -> ok [7] :final? true",
                [3, 3, 1],
            ),
        ],
    );
    assert_exit_codes(
        "0 add {:m 7} -> ok nil",
        ["--map add.value.m=value,.last=final,.on=node"],
        &[
            (
                "1 read nil -> ok [] :last true :on :a; 0 read nil -> ok [7] :last true :on :a",
                [0],
            ),
            (
                "1 read nil -> ok [] :last true :on :a; 0 read nil -> ok [7] :last true :on :b",
                [1],
            ),
        ],
    );
}

#[test]
fn an_unknown_function_is_skipped_only_if_mapped_to_ignore() {
    assert_exit_codes(
        "0 write 1 -> ok 1; 0 stats nil -> ok 5",
        ["", "--checker linearizable", "--map stats=ignore"],
        &[
            ("1 read nil -> ok 1", [3, 3, 0]),
            ("1 read nil -> ok nil", [3, 3, 1]),
        ],
    );
}

#[test]
fn hints_suggest_the_map_option() {
    for (ops, hint) in [
        ("0 who nil -> ok [:a 2]", LEADER),
        (
            "0 lock :a -> ok :h; 1 lock :b -> ok :i; 0 refresh :a -> ok :h; 0 unlock :a -> ok true",
            LOCK,
        ),
        ("0 frob 1 -> ok 1", "--map frob=FUNCTION"),
    ] {
        let out = run_check_on_operations(ops, "--json");
        assert!(
            out.stdout.contains(hint) && out.stderr.contains(hint),
            "{}",
            out.stderr
        );
    }
}

#[test]
fn invalid_map_rules_are_usage_errors() {
    for (rules, message) in [
        ("lock", "expected FROM=TO"),
        ("lock=aquire", "`acquire`"),
        ("acquire=lock", "`lock=acquire`"),
        ("key=.value", "`.value=key`"),
        ("value=key", "`.value=key`"),
        (".value=kye", "unknown role `kye`"),
        (".value.=key", "after each dot"),
        (".epoch=token", "no operation has the field `.epoch`"),
        ("value.0=key", "no function `value`"),
        (".value=token", "expected an integer"),
        (".value=key", "`unlock` of event 2 has no key"),
        ("lock=acquire,lock=renew", "already mapped"),
        (".a=key,.b=key", "already taken"),
        ("lock=leader", "name its fields"),
    ] {
        let out = run_check_on_operations(
            "0 lock :a -> ok :a; 0 unlock nil -> ok nil",
            &format!("--map {rules}"),
        );
        assert_eq!(out.code, 2, "{rules}");
        assert_contains(&out.stderr, &[message]);
    }
}
