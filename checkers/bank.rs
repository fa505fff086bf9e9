//! `bank`: transfers preserve the total balance.

mod ledger;

use std::borrow::Cow;

use history::{EventRef, History, NONE, ValueRef};
use rustc_hash::FxHashSet;
use serde_json::Value;
use verdict::params::{Param, Takes};

use crate::collections::elements::{entry_mut, key_index, op_key_id};
use crate::ident::integer;
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Situation,
    Subject, ViolationKind,
};
use analysis::unknown::not_applicable;

const WRONG_BALANCES: ViolationKind = ViolationKind::new("wrong-balances", "Wrong balances");

const READS: &[&str] = &["read", "final-read"];

pub(crate) static BANK: Property = Property {
    name: "bank",
    aliases: &[],
    promise: "Every read of all accounts sums to the same total despite concurrent transfers; no \
     balance is missing, or negative unless allowed. At the end of a run, the balances reflect every \
     acknowledged transfer exactly once.",
    method: "\
A `read` returns a map from accounts to balances, or a list for accounts 0, 1 and so on. Snapshot
isolation keeps their total constant.

A lost or repeated transfer preserves the total, so a run also checks each server's last read
after healing. It must equal the opening balances, plus all acknowledged transfers, plus a subset
of the indeterminate ones. The search for that subset reports no violation if it gives up.

Source: Jepsen's bank test.

### Example

Then the first read sums to 10, and the second to 11.",
    declaration: Declaration::reading(Functions::Named(&["transfer", "read", "final-read"]))
        .needing(&[Situation::CaughtUp]),
    params: &[
        Param {
            name: "total_amount",
            takes: Takes::Count,
            default: "the total of the first read",
            about: "expected sum of all balances",
        },
        Param {
            name: "accounts",
            takes: Takes::Names,
            default: "not checked",
            about: "the expected accounts, as named in reads",
        },
        Param {
            name: "negative_balances",
            takes: Takes::Flag,
            default: "false",
            about: "whether a balance may be negative",
        },
    ],
    counts: metrics! {
        number "transfers": "successful transfers",
        number "reads": "reads that returned balances",
        number "wrong_total": "reads with an incorrect total",
        number "negative": "reads with a negative balance that is not allowed",
        number "nil": "reads with a non-integer balance",
        number "unexpected": "reads with an unexpected account",
        number "missing": "reads that omit an expected account",
    },
    evidence: &[Evidence::of(&["reads"], 1)],
    example: Example {
        history: r#"0-1 A read - null -> {"a":10,"b":0}
            2-3 A read - null -> {"a":7,"b":3}"#,
        change: ("3}", "4}"),
    },
    laws: &[Law::Longer, Law::Timeless, Law::Lasting],
    check,
    violations: Some(|history, _| {
        let ledger = ledger::check_ledger(history).and_then(|found| found.counterexample);
        Vec::from_iter(ledger.filter(|_| history.header.has_known_violation("bank")))
    }),
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let rules = BalanceRules::of(history);
    let mut found = BalanceFindings::default();
    let mut first_reads: Vec<Option<(i128, EventRef<'_>)>> = Vec::new();
    let mut malformed = None;
    for op in history.ops() {
        if op.f() == "transfer" {
            found.tried = true;
            found.transfers += u64::from(op.is_ok());
        }
        let response = op.completion.filter(|_| op.is_ok());
        let Some(response) = response.filter(|_| READS.contains(&op.f())) else {
            continue;
        };
        let Some(summary) = rules.summarize(response.value()) else {
            malformed = malformed.or(Some(response));
            continue;
        };
        found.reads += 1;
        let first = entry_mut(&mut first_reads, key_index(op.key_id()));
        let (total, other) = match (rules.total, *first) {
            (Some(total), _) => (total, None),
            (None, Some((total, read))) => (total, Some(read)),
            (None, None) => (summary.total, None),
        };
        if first.is_none() && summary.is_complete() {
            *first = Some((summary.total, response));
        }
        found.record_read(response, &summary, total, other, rules.accounts.as_ref());
    }
    // Other tools record an unanswered read as null.
    let malformed = malformed.filter(|_| found.tried && history.header.is_of_run());
    let result = match (&found.first, malformed) {
        (Some(wrong), _) => wrong.explain(history),
        (_, Some(read)) => CheckResult::unknown(Reason::Coverage(format!(
            "a read by {} returned {} instead of the balances; a client must answer `fail` if it has none",
            words::who(read),
            words::value(read.value())
        ))),
        _ if found.reads > 0 => ledger::check_ledger(history).unwrap_or_else(CheckResult::valid),
        _ if found.tried => {
            CheckResult::unknown(Reason::Coverage("no balances were read".to_owned()))
        }
        _ => not_applicable("there are no accounts"),
    };
    result
        .count("transfers", found.transfers)
        .count("reads", found.reads)
        .count("wrong_total", found.wrong_total)
        .count("negative", found.negative)
        .count("nil", found.nil)
        .count("unexpected", found.unexpected)
        .count("missing", found.missing)
}

struct BalanceRules<'h> {
    total: Option<i128>,
    accounts: Option<FxHashSet<&'h str>>,
    may_be_negative: bool,
}

/// How a read identifies an account.
#[derive(Clone, Copy)]
enum Account<'h> {
    /// A key in a map.
    Named(&'h str),
    /// An index in a list.
    Index(usize),
}

impl<'h> Account<'h> {
    fn name(self) -> Cow<'h, str> {
        match self {
            Account::Named(name) => Cow::Borrowed(name),
            Account::Index(index) => Cow::Owned(index.to_string()),
        }
    }
}

/// The balances that a read returned; `None` unless it returned a map, or a list of numbers.
fn balances(read: ValueRef<'_>) -> Option<impl Iterator<Item = (Account<'_>, ValueRef<'_>)>> {
    let map = read.as_map();
    let is_balance = |item: ValueRef<'_>| item.is_null() || integer(item).is_some();
    let list = read.as_list().filter(|_| {
        let mut items = read.as_list().into_iter().flatten();
        items.all(is_balance)
    });
    let is_any = map.is_some() || list.is_some();
    let named = map.into_iter().flatten();
    let named = named.map(|(name, balance)| (Account::Named(name), balance));
    let indexed = list.into_iter().flatten().enumerate();
    let indexed = indexed.map(|(index, balance)| (Account::Index(index), balance));
    is_any.then(|| named.chain(indexed))
}

fn has_account(read: ValueRef<'_>, account: &str) -> bool {
    let mut all = balances(read).into_iter().flatten();
    all.any(|(known, _)| known.name() == account)
}

/// The total and the anomalous balances of one read.
#[derive(Default)]
struct BalanceSummary<'h> {
    total: i128,
    negative: Option<(Account<'h>, ValueRef<'h>)>,
    nil: Option<(Account<'h>, ValueRef<'h>)>,
    unexpected: Option<Account<'h>>,
    missing: u64,
}

impl BalanceSummary<'_> {
    /// Whether the read has an integer balance for exactly the expected accounts.
    fn is_complete(&self) -> bool {
        self.nil.is_none() && self.unexpected.is_none() && self.missing == 0
    }
}

impl<'h> BalanceRules<'h> {
    fn of(history: &'h History) -> BalanceRules<'h> {
        let params = &history.header.params;
        let names = params.get("accounts").and_then(Value::as_array);
        BalanceRules {
            total: history.header.param_u64("total_amount").map(i128::from),
            accounts: names.map(|names| names.iter().filter_map(Value::as_str).collect()),
            may_be_negative: params.get("negative_balances") == Some(&Value::Bool(true)),
        }
    }

    /// Summarizes the balances of a read; `None` if it has none.
    fn summarize(&self, read: ValueRef<'h>) -> Option<BalanceSummary<'h>> {
        let mut summary = BalanceSummary::default();
        let mut known = 0;
        for (account, balance) in balances(read)? {
            match &self.accounts {
                Some(accounts) if !accounts.contains(&*account.name()) => {
                    summary.unexpected.get_or_insert(account);
                }
                _ => known += 1,
            }
            match integer(balance) {
                None => {
                    summary.nil.get_or_insert((account, balance));
                }
                Some(amount) => {
                    summary.total += amount;
                    if amount < 0 && !self.may_be_negative {
                        summary.negative.get_or_insert((account, balance));
                    }
                }
            }
        }
        let all = self.accounts.as_ref().map_or(known, FxHashSet::len);
        summary.missing = (all - known) as u64;
        Some(summary)
    }
}

/// A read with invalid balances.
struct InvalidRead<'h> {
    read: EventRef<'h>,
    description: String,
    /// The earlier read that established the total, with that total.
    other: Option<(EventRef<'h>, i128)>,
}

#[derive(Default)]
struct BalanceFindings<'h> {
    tried: bool,
    transfers: u64,
    reads: u64,
    wrong_total: u64,
    negative: u64,
    nil: u64,
    unexpected: u64,
    missing: u64,
    first: Option<InvalidRead<'h>>,
}

impl<'h> BalanceFindings<'h> {
    fn record_read(
        &mut self,
        read: EventRef<'h>,
        summary: &BalanceSummary<'h>,
        total: i128,
        other: Option<EventRef<'h>>,
        accounts: Option<&FxHashSet<&'h str>>,
    ) {
        let has_wrong_total = summary.nil.is_none() && summary.total != total;
        self.wrong_total += u64::from(has_wrong_total);
        self.negative += u64::from(summary.negative.is_some());
        self.nil += u64::from(summary.nil.is_some());
        self.unexpected += u64::from(summary.unexpected.is_some());
        self.missing += u64::from(summary.missing > 0);
        if self.first.is_some() {
            return;
        }
        let mut against = None;
        let description = if let Some(account) = summary.unexpected {
            format!("unexpected account {}", account.name())
        } else if summary.missing > 0 {
            let all = accounts.map_or(0, FxHashSet::len);
            describe_missing_accounts(read.value(), accounts.into_iter().flatten().copied(), all)
        } else if let Some((account, balance)) = summary.nil {
            let account = account.name();
            format!("{} as the balance of {account}", words::value(balance))
        } else if has_wrong_total {
            against = other.map(|other| (other, total));
            let total = format!("a total of {} instead of {total}", summary.total);
            let before = other.and_then(|other| balances(other.value()));
            let before = before.into_iter().flatten();
            let before: Vec<Cow<'_, str>> = before.map(|(account, _)| account.name()).collect();
            if before.iter().all(|name| has_account(read.value(), name)) {
                total
            } else {
                let names = before.iter().map(|name| &**name);
                format!(
                    "{total}; {}",
                    describe_missing_accounts(read.value(), names, before.len())
                )
            }
        } else if let Some((account, balance)) = summary.negative {
            let account = account.name();
            format!(
                "account {account} has a balance of {}",
                words::value(balance)
            )
        } else {
            return;
        };
        self.first = Some(InvalidRead {
            read,
            description,
            other: against,
        });
    }
}

/// Describes which of the `all` expected accounts a read omits.
fn describe_missing_accounts<'n>(
    read: ValueRef<'_>,
    accounts: impl Iterator<Item = &'n str>,
    all: usize,
) -> String {
    const NAMED_MAX: usize = 5;
    let mut missing: Vec<&str> = accounts.filter(|name| !has_account(read, name)).collect();
    missing.sort_unstable();
    let named = match missing.len() {
        0..=NAMED_MAX => format!(": {}", missing.join(", ")),
        _ => String::new(),
    };
    let are = if missing.len() == 1 { "is" } else { "are" };
    format!("{} of {all} accounts {are} missing{named}", missing.len())
}

impl InvalidRead<'_> {
    fn explain(&self, history: &History) -> CheckResult {
        let mut story = Story::default();
        let read = self.read;
        let invoke = read.partner().unwrap_or(read);
        let who = words::who(read);
        let of = words::of_key(history, op_key_id(read).unwrap_or(NONE));
        if let Some((other, total)) = self.other {
            let of_other = words::who(other);
            story.add(
                other,
                format!("{of_other} reads balances that add up to {total}"),
            );
        }
        story.add(invoke, format!("{who} invokes a read of all balances{of}"));
        story.add(read, format!("{who} reads {}", words::value(read.value())));
        let meanwhile = (invoke.index().saturating_sub(1000)..read.index())
            .rev()
            .map(|index| history.event(index))
            .filter(|event| event.f() == "transfer" && op_key_id(*event) == op_key_id(read));
        for event in meanwhile.take(4) {
            let what = words::value(event.partner().unwrap_or(event).value());
            let what = match event.kind() {
                history::Kind::Invoke => format!("invokes transfer {what}"),
                history::Kind::Ok => format!("completes transfer {what}: ok"),
                history::Kind::Fail => format!("completes transfer {what}: failed"),
                history::Kind::Info => format!("completes transfer {what}: outcome unknown"),
            };
            story.add(event, format!("{} {what}", words::who(event)));
        }
        story.add_faults_within(history);
        let subject = Subject::key(history, op_key_id(read));
        let kind = match subject {
            Subject::System => WRONG_BALANCES.of("read"),
            _ => WRONG_BALANCES,
        };
        let summary = format!("{WRONG_BALANCES}{of} read by {who}: {}", self.description);
        CheckResult::invalid(story.violation(kind, subject, summary))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, Verdict, script};

    fn check_script(text: &str) -> CheckResult {
        BANK.check(&script::history("bank", text), &Budget::unlimited())
    }

    const GOOD: &str = r#"
        0-1 A read - null -> {"a":10,"b":0}
        2-3 B transfer - {"from":"a","to":"b","amount":3} -> null
        4-5 A read - null -> {"a":7,"b":3}"#;

    #[test]
    fn a_read_with_a_wrong_total_is_reported() {
        assert_valid(&check_script(GOOD));
        let bad = check_script(&GOOD.replace("\"a\":7", "\"a\":8"));
        assert_eq!(bad.counted("wrong_total"), Some(1));
        assert_eq!(
            violation_summary(&bad),
            "Wrong balances read by A: a total of 11 instead of 10"
        );
        let given = check_script(&format!("param total_amount 11\n{GOOD}"));
        assert_eq!(given.counted("wrong_total"), Some(2));
    }

    /// Older Jepsen tests return the balances as a vector indexed by account.
    #[test]
    fn balances_may_be_a_list() {
        let list = GOOD
            .replace(r#"{"a":10,"b":0}"#, "[10,0]")
            .replace(r#"{"a":7,"b":3}"#, "[7,3]");
        assert_valid(&check_script(&list));
        let summary_of = |text: &str| violation_summary(&check_script(text));
        assert_eq!(
            summary_of(&list.replace("[7,3]", "[7,1]")),
            "Wrong balances read by A: a total of 8 instead of 10"
        );
        assert_eq!(
            summary_of(&list.replace("[7,3]", "[7]")),
            "Wrong balances read by A: a total of 7 instead of 10; 1 of 2 accounts is missing: 1"
        );
        let names = check_script(&list.replace("[7,3]", r#"["a","b"]"#));
        assert_eq!(names.counted("reads"), Some(1));
    }

    #[test]
    fn missing_accounts_are_named() {
        assert_eq!(
            violation_summary(&check_script(
                &GOOD.replace(r#"{"a":7,"b":3}"#, r#"{"b":3}"#)
            )),
            "Wrong balances read by A: a total of 3 instead of 10; 1 of 2 accounts is missing: a"
        );
    }

    #[test]
    fn negative_and_null_balances_are_reported() {
        let negative = GOOD.replace("\"a\":7,\"b\":3", "\"a\":-1,\"b\":11");
        assert_eq!(check_script(&negative).counted("negative"), Some(1));
        let allowed = check_script(&format!("param negative_balances true\n{negative}"));
        assert_valid(&allowed);
        let nil = check_script(&GOOD.replace("\"b\":3", "\"b\":null"));
        assert_invalid(&nil);
        assert_eq!(nil.counted("nil"), Some(1));
    }

    #[test]
    fn reads_are_compared_with_the_declared_accounts() {
        let named = format!("param accounts [\"a\",\"b\"]\n{GOOD}");
        assert_valid(&check_script(&named));
        let more = check_script(&named.replace("\"b\":3", "\"b\":1,\"c\":2"));
        assert_eq!(more.counted("unexpected"), Some(1));
        let fewer = check_script(&named.replace("\"a\":7,\"b\":3", "\"a\":10"));
        assert_invalid(&fewer);
        assert_eq!(fewer.counted("missing"), Some(1));
    }

    #[test]
    fn a_run_does_not_pass_with_a_read_that_has_no_balances() {
        let mut history = script::history("bank", &format!("{GOOD}\n20-21 A read - null -> null"));
        let verdict = |history: &History| BANK.check(history, &Budget::unlimited()).verdict;
        assert_eq!(verdict(&history), Verdict::Valid);
        history.header = history.header.clone().with_end();
        assert!(matches!(verdict(&history), Verdict::Unknown(_)));
    }
}
