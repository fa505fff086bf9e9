//! Tests that the page is complete, bounded in size and escaped, and that it renders in a browser.

use std::path::{Path, PathBuf};

use checkers::Reason;

use super::render;
use crate::fixtures;
use records::night::SuitePlan;
use records::result::{Outcome, RunResult};

const SIZE_MAX: usize = 2_000_000;

#[test]
fn a_violation_report_has_all_sections_in_order() {
    let (run, history) = fixtures::stale_write_run();
    let page = render(&run, &history, None);
    let mut last = 0;
    for part in [
        "✗ VIOLATION",
        &run.sentence,
        "Run it again",
        "schism run plan.toml",
        "data:text/plain;charset=utf-8,name%20%3D%20%22first%22%0A",
        "What happened: stale-writes",
        "with token 33, and it was accepted",
        "id=\"timeline\"",
        "LEADER term 4",
        "id=\"properties\"",
        "id=\"elections\"",
        "id=\"faults\"",
        "state T of 4 processes",
        "id=\"operations\"",
        "id=\"coverage\"",
        "id=\"harness\"",
        "id=\"environment\"",
        "suites/first.toml",
    ] {
        let at = page[last..]
            .find(part)
            .unwrap_or_else(|| panic!("{part} is missing or too early"));
        last += at;
    }
    assert_eq!(
        page.matches("<tr class=\"bad\">").count(),
        1,
        "one row is the violation"
    );
    for element in ["line", "rect", "path", "text"] {
        let opened = page.matches(&format!("<{element} ")).count();
        let closed = page.matches(&format!("</{element}>")).count();
        assert_eq!(opened, closed, "{element}");
    }
    assert!(page.contains("stale leader, term 4"));
    assert!(page.contains("stale holder, token 33"));
    assert!(page.contains("prefers-color-scheme: dark"));
    assert!(
        !page.contains("http://") || page.matches("http://").count() == 1,
        "the only URL is the SVG namespace"
    );
    assert!(
        !page.contains("https://") && !page.contains("src="),
        "nothing is loaded"
    );
}

#[test]
fn a_pass_shows_counts_and_claims_no_proof() {
    let (run, history) = fixtures::passing_register_run();
    let page = render(&run, &history, None);
    assert!(page.contains("<header class=\"good\">"));
    assert!(page.contains(&run.sentence) && page.contains("3 of 3 faults verified"));
    assert!(page.contains("coverage sufficient"));
    for word in ["proved", "proven", "✓ verified"] {
        assert!(!page.contains(word), "{word}");
    }
    assert!(page.contains("3 elections seen, 2 changes of leader, terms 7 to 9"));
    assert!(page.contains("two leaders"));
}

#[test]
fn a_gap_is_drawn_with_its_counted_and_excused_time() {
    for (recovery_s, is_violation) in [(12, false), (28, true)] {
        let (run, history) = fixtures::lost_quorum_run(recovery_s);
        let page = render(&run, &history, None);
        for part in ["<title>without a quorum (fault 1): 5.00–", "</svg>excused"] {
            assert!(page.contains(part), "{part}");
        }
        for part in ["class=\"seg counted over\"", "Over the bound: "] {
            assert_eq!(page.contains(part), is_violation, "{part}");
        }
    }
}

#[test]
fn a_summary_has_the_account_once_unless_the_run_passed() {
    let (passed, history) = fixtures::lost_quorum_run(12);
    let (violated, _) = fixtures::lost_quorum_run(28);
    assert_eq!(
        [passed.outcome, violated.outcome],
        [Outcome::Passed, Outcome::Violation]
    );
    let [mut second, mut long] = [violated.clone(), violated.clone()];
    second.sentence = "A crash. Also violated: availability.".to_owned();
    let violation = long.properties[0].checked.counterexample.as_mut();
    violation
        .unwrap()
        .summary
        .insert_str(0, &"<img> ".repeat(100));
    long.sentence = crate::sentence(&long);
    for run in [passed, violated, second, long] {
        let accounts = |text: &str| text.matches("; the bound is ").count();
        let night = fixtures::suite_run_of(vec![run.clone()]);
        let trends = crate::trends::Trends::default();
        let pages = [
            crate::index::render(&night, night.exit(), &trends, &Default::default(), None),
            crate::index::markdown(&night, night.exit(), &Default::default()),
        ];
        assert!(!pages.concat().contains("<img"));
        let brief = crate::terminal::brief_suite(&night.cells(), 2000);
        let has_failed = run.outcome != Outcome::Passed;
        for text in pages.into_iter().chain([brief]) {
            assert_eq!(accounts(&text), usize::from(has_failed), "{text}");
        }
        assert_eq!(accounts(&crate::terminal::suite(&night.cells(), 2000)), 1);
        if !has_failed {
            for report in [render(&run, &history, None), crate::markdown::render(&run)] {
                let (before, _) = report.split_once("account: ").unwrap();
                assert!(before.rfind("<details") > before.rfind("</details>"));
            }
        }
    }
}

/// Uses four suite runs of one cell, with a violation in the second and the last.
#[test]
fn a_report_shows_first_occurrence_frequency_and_log_links() {
    let suite = tempfile::tempdir().expect("a temporary directory");
    let (mut last, history) = fixtures::stale_write_run();
    let cell = last.cell.clone();
    let dir = |day: u32| {
        let night = format!("2026120{day}T030000Z-3vc94ss6");
        suite.path().join(night).join(&cell)
    };
    for day in 1..4 {
        let (mut run, _) = match day {
            2 => fixtures::stale_write_run(),
            _ => fixtures::fenced_lock_run(),
        };
        run.cell.clone_from(&cell);
        run.id = format!("run{day}");
        run.started += chrono::TimeDelta::days(day.into());
        let text = serde_json::to_vec(&run).expect("a result is JSON");
        std::fs::create_dir_all(dir(day)).expect("a directory");
        std::fs::write(dir(day).join("result.json"), text).expect("a result");
    }
    last.started += chrono::TimeDelta::days(4);
    let logged_at = last.clock_zero.expect("a time") + chrono::TimeDelta::milliseconds(11_400);
    let log = dir(4).join("nodes/n2/conclave.log");
    std::fs::create_dir_all(log.parent().expect("a directory"))
        .expect("the directories are created");
    std::fs::write(&log, format!("{logged_at:?} n2 leads\n")).expect("a log");
    // A run's page is written after `night.json` and before `result.json`.
    let planned = SuitePlan::starting_at(last.started, "first", vec![cell.clone()]);
    planned.write(&dir(4).join("../..")).expect("a plan");

    let page = render(&last, &history, Some(&dir(4)));
    let earlier = "../../../20261202T030000Z-3vc94ss6/frozen-holder/naive/report.html";
    for part in [
        "<b>since 2026-12-02</b>",
        "2 of 3 runs (21 to 94 %)",
        &format!("first seen <a href=\"{earlier}\">2026-12-02</a>"),
        "<a href=\"../../index.html\">first</a>",
        "n2 leads",
        "<td class=\"t\">11.40</td>",
        "href=\"nodes/n2/conclave.log#:~:text=",
        "href=\"result.json\"",
    ] {
        assert!(page.contains(part), "{part} in {page}");
    }
    let page = render(&last, &history, Some(&dir(1)));
    assert!(!page.contains("since 2026") && page.contains("id=\"files\""));
}

#[test]
fn a_transaction_anomaly_shows_its_cycle_contents_and_whole_operations() {
    let (run, history) = fixtures::transactions_run();
    let page = render(&run, &history, None);
    let mut rest = &*page;
    for part in [
        "G0: a cycle of ww dependencies.",
        "<svg class=\"cycle\"",
        ">ww</text>",
        "<a class=\"vertex\" href=\"#event-",
        "<li>append 1 to key 1</li><li>append 2 to &lt;b&gt;</li>",
        "href=\"#event-1-0\"",
        "id=\"event-1-0\"",
        "event 0: invoke txn</b> at 1.000000000 s · process 1 · node n2",
        "event 1: ok txn</b> at 1.001000000 s",
        "G1a: a read of an aborted",
        "error: conflict",
    ] {
        rest = &rest[rest.find(part).unwrap_or_else(|| panic!("{part}"))..];
    }
    assert_eq!(page.matches("<svg class=\"cycle\"").count(), 1);
}

#[test]
fn empty_lanes_and_columns_are_omitted() {
    let [empty, full] = [fixtures::transactions_run(), fixtures::stale_write_run()]
        .map(|(run, history)| render(&run, &history, None));
    for part in ["class=\"lane\"", ">leader seen</th>", ">fault</th>"] {
        assert!(full.contains(part) && !empty.contains(part), "{part}");
    }
}

#[test]
fn a_context_row_is_never_the_violation_and_is_not_published() {
    let (mut run, history) = fixtures::stale_write_run();
    let stories = |run: &RunResult| {
        let mut published = crate::published::PublishedRun::new(run.clone());
        published.tell(&history);
        published.stories
    };
    let before = stories(&run);
    let counterexample = run.properties[0].checked.counterexample.as_mut();
    let last = checkers::Row::context(history.len() - 1, "a later event");
    counterexample.expect("a violation").rows.push(last);
    assert_eq!(stories(&run), before);
    let page = render(&run, &history, None);
    assert!(page.contains(">a later event<") && page.contains("data-moment=\"11607000000\""));
}

#[test]
fn inconclusive_and_failed_runs_are_not_styled_as_passes() {
    let (run, history) = fixtures::inconclusive_run();
    let page = render(&run, &history, None);
    assert!(page.contains("<header class=\"warn\">"));
    assert!(page.contains("not applicable: no lock was granted"));
    assert!(page.contains("#2 cut n2 27.00–38.00 s, not verified"));

    let (run, history) = fixtures::harness_failure_run();
    let page = render(&run, &history, None);
    assert!(page.contains("<header class=\"dull\">"));
    for part in [
        "data directory is locked",
        "the history is empty",
        "No property was checked",
        "no leader was observed",
        "No operation was invoked",
    ] {
        assert!(page.contains(part), "{part}");
    }
    assert!(
        !page.contains("class=\"v good\""),
        "nothing is styled as a pass"
    );
}

#[test]
fn an_expected_violation_is_styled_as_success_and_a_missed_one_as_failure() {
    let (mut run, history) = fixtures::stale_write_run();
    run.expect = Some("invalid:stale-writes".to_owned());
    run.as_expected = Some(true);
    let page = render(&run, &history, None);
    assert!(page.contains("<header class=\"expected\">") && page.contains("✓ expected violation"));
    run.outcome = Outcome::Passed;
    run.as_expected = Some(false);
    let page = render(&run, &history, None);
    assert!(page.contains("<header class=\"bad\">") && page.contains("NOT AS EXPECTED: passed"));
}

#[test]
fn every_text_of_the_run_is_escaped() {
    const EVIL: &str = "</script></style></title><script>alert('x')</script>\"'><img src=x>";
    let evil = || EVIL.to_owned();
    let (mut run, mut history) = fixtures::stale_write_run();
    run.suite = evil();
    run.cell = evil();
    run.workload = evil();
    run.sentence = evil();
    run.replay = evil();
    run.plan = evil();
    run.id = evil();
    run.expect = Some(evil());
    run.argv = vec![evil()];
    run.notes = vec![evil()];
    run.system.name = evil();
    run.environment.insert(evil(), evil());
    run.digests.insert(evil(), evil());
    run.nodes[0].name = evil();
    run.nodes[0].addr = evil();
    run.harness[0].error = Some(evil());
    run.harness[1].name = evil();
    let fault = &mut run.faults[0];
    for text in [&mut fault.evidence, &mut fault.fault, &mut fault.resolved] {
        *text = evil();
    }
    run.properties[1].name = evil();
    run.properties[2].checked = checkers::CheckResult::unknown(Reason::Bug(evil())).note(EVIL);
    if let Some(counterexample) = &mut run.properties[0].checked.counterexample {
        counterexample.summary = evil();
        counterexample.rows[0].note = evil();
    }
    history.header.nodes.push(evil());
    let page = render(&run, &history, None);
    assert!(page.contains("&lt;script&gt;alert"));
    assert_eq!(
        page.matches("<script>").count(),
        1,
        "only the page's own script"
    );
    assert!(!page.contains("<img"));
    let mut night = fixtures::suite_run_of(vec![run]);
    night.planned.suite = evil();
    night.planned.cells.push(format!("{EVIL}2"));
    night.runs[0].dir = evil();
    night.skipped.push(evil());
    let trends = crate::trends::Trends {
        nights: vec![night.clone(), night.clone()],
        skipped: Vec::new(),
    };
    let index = crate::index::render(&night, night.exit(), &trends, &Default::default(), None);
    assert_eq!(index.matches("<script>").count(), 1);
}

#[test]
fn a_million_events_fit_into_a_small_page() {
    let (run, history) = fixtures::huge_run(500_000);
    assert!(history.len() > 1_000_000);
    let page = render(&run, &history, None);
    assert!(page.len() < SIZE_MAX, "{} bytes", page.len());
    assert!(
        page.contains("400 faults verified"),
        "all faults are counted"
    );
    assert!(page.contains("300 more rows are in faults.jsonl"));
}

#[test]
fn a_report_renders_with_an_empty_history() {
    let (mut run, _) = fixtures::stale_write_run();
    let empty = history::HistoryBuilder::new(history::Header::new("", &[])).finish();
    run.nodes.clear();
    run.faults[0].end_ms = None;
    let page = render(&run, &empty, None);
    assert!(page.contains("the history is empty"));
}

fn find_chromium() -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path)
        .flat_map(|dir| {
            ["chromium", "chromium-browser", "google-chrome"].map(|name| dir.join(name))
        })
        .find(|program| program.is_file())
}

/// Runs the browser headless, and returns its standard output and standard error.
fn run_browser(browser: &Path, dir: &Path, args: &[&str]) -> (String, String) {
    #[expect(
        clippy::disallowed_methods,
        reason = "the browser runs on the test host, not on a node"
    )]
    let mut command = std::process::Command::new(browser);
    let output = command
        .args([
            "--headless",
            "--no-sandbox",
            "--disable-gpu",
            "--hide-scrollbars",
        ])
        .args(["--enable-logging=stderr", "--virtual-time-budget=2000"])
        .arg(format!("--user-data-dir={}", dir.join("profile").display()))
        .args(args)
        .output()
        .expect("the browser starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

/// Writes a page into a temporary directory, and returns the directory and the page's URL.
fn write_temporary_page(page: &str) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("page.html");
    std::fs::write(&file, page).expect("the page is written");
    (dir, format!("file://{}", file.display()))
}

/// A script that appends the banners of the framed pages to the page.
const BANNERS_SCRIPT: &str = r"
addEventListener('load', () => document.querySelectorAll('iframe').forEach((frame) =>
  document.body.append(frame.contentDocument.querySelector('header').textContent)));
";

/// The pages share one browser, which takes longer to start than to draw them all.
#[test]
#[ignore = "needs chromium"]
fn a_real_browser_draws_the_pages() {
    let browser = find_chromium().expect("chromium is installed");
    let mut runs = fixtures::all_outcomes();
    runs.push(fixtures::lost_quorum_run(28));
    let pages = Vec::from_iter(runs.iter().map(|(run, history)| render(run, history, None)));
    if let Some(keep) = std::env::var_os("SCHISM_KEEP_REPORTS") {
        let names = ["violation", "passed", "inconclusive", "failed", "outage"];
        for (name, page) in names.iter().zip(&pages) {
            std::fs::write(Path::new(&keep).join(format!("{name}.html")), page)
                .expect("SCHISM_KEEP_REPORTS is a writable directory");
        }
    }
    let frames = maud::html! {
        meta charset="utf-8";
        script { (maud::Html::from_already_escaped_const(BANNERS_SCRIPT)) }
        @for page in &pages { iframe width="1260" height="1600" srcdoc=(page) {} }
    };
    let (dir, url) = write_temporary_page(&frames.into_string());
    let image = dir.path().join("page.png");
    let screenshot = format!("--screenshot={}", image.display());
    let args = ["--window-size=1280,1600", "--dump-dom", &screenshot, &url];
    let (dom, log) = run_browser(&browser, dir.path(), &args);
    let size = std::fs::metadata(&image).map_or(0, |file| file.len());
    assert!(size > 20_000, "a screenshot of {size} bytes");
    assert!(!log.contains("CONSOLE"), "{log}");
    let banners = dom.rsplit("</iframe>").next().unwrap_or_default();
    for (run, _) in &runs {
        assert!(banners.contains(&run.sentence), "{}: {banners}", run.cell);
    }
}

/// A script that checks whether each framed page fits its width, uses the zoom and copy controls,
/// and writes the results into the page.
const INTERACTION_SCRIPT: &str = r#"
const numbers = (svg) => [...svg.querySelectorAll(':scope > rect.seg')].map((one) => +one.getAttribute('x'));
addEventListener('load', () => {
  const said = [...document.querySelectorAll('iframe')].map((frame) => {
    const page = frame.contentDocument;
    const wide = [...page.querySelectorAll('body *')].filter((one) =>
      !one.closest('.scroll') && one.getBoundingClientRect().right > frame.clientWidth + 1);
    return `${frame.width}: ${page.documentElement.scrollWidth <= frame.clientWidth ? 'fits' : 'too wide'} ${wide.length}`;
  });
  const page = document.querySelector('iframe').contentDocument;
  const plot = page.querySelector('svg.plot');
  const before = numbers(plot);
  const press = (name) => [...page.querySelectorAll('#zoom button')].find((one) => one.textContent === name)?.click();
  press('the violation');
  said.push(`shown: ${page.querySelector('#zoom output')?.textContent}`);
  said.push(`inside: ${numbers(plot).every((x) => x >= 96 && x <= 992) && String(numbers(plot)) !== String(before)}`);
  plot.dispatchEvent(new KeyboardEvent('keydown', { key: '0' }));
  said.push(`back: ${numbers(plot).every((x, at) => Math.abs(x - before[at]) < 0.01)}`);
  const code = page.querySelector('code[data-copy]');
  code?.nextElementSibling.click();
  said.push(`selected: ${page.getSelection()}`);
  document.getElementById('said').textContent = said.join('\n');
});
"#;

#[test]
#[ignore = "needs chromium"]
fn pages_fit_and_zoom_in_a_real_browser() {
    let browser = find_chromium().expect("chromium is installed");
    let (run, history) = fixtures::stale_write_run();
    let night = fixtures::suite_run_of(
        fixtures::all_outcomes()
            .into_iter()
            .map(|(run, _)| run)
            .collect(),
    );
    let mut other = night.clone();
    other.name = "20261130T000000Z-efgh".to_owned();
    let trends = crate::trends::Trends {
        nights: vec![night.clone(), other],
        skipped: Vec::new(),
    };
    let index = crate::index::render(&night, night.exit(), &trends, &Default::default(), None);
    let pages = [render(&run, &history, None), index];
    let frames = maud::html! {
        @for page in &pages { @for width in [400, 1280] {
            iframe width=(width) height="900" srcdoc=(page) {}
        } }
        pre id="said" {}
        script { (maud::Html::from_already_escaped_const(INTERACTION_SCRIPT)) }
    };
    let (dir, url) = write_temporary_page(&frames.into_string());
    let (dom, log) = run_browser(&browser, dir.path(), &["--dump-dom", &url]);
    let output = dom
        .rsplit_once("<pre id=\"said\">")
        .map_or("", |(_, output)| output);
    let output = output.split("</pre>").next().unwrap_or_default();
    assert_eq!(
        output.lines().collect::<Vec<_>>(),
        [
            "400: fits 0",
            "1280: fits 0",
            "400: fits 0",
            "1280: fits 0",
            "shown: 10.61 to 12.11 s",
            "inside: true",
            "back: true",
            "selected: schism run plan.toml",
        ],
        "{log}"
    );
}

/// A script that opens operations, reads the logs and zooms, and writes what it sees into the page.
const EXPLORATION_SCRIPT: &str = r#"
addEventListener('load', () => {
  const one = (selector) => document.querySelector(selector);
  const visible = (selector) => [...document.querySelectorAll(selector)].filter((row) => row.offsetParent);
  const click = (selector) => one(selector).dispatchEvent(new MouseEvent('click', { cancelable: true }));
  const said = [];
  for (const link of ['a.event', 'a.event', 'a.vertex']) {
    click(link);
    said.push(`open: ${visible('tr.operation').length}`);
  }
  const inView = (id) => {
    const [row, box] = [id, '#log'].map((selector) => one(selector).getBoundingClientRect());
    return row.height > 0 && row.top >= box.top && row.bottom <= box.bottom;
  };
  said.push(`first event: ${one('#log').scrollTop > 0 && inView('#log-first')}`);
  click('#zoom button');
  said.push(one('#log-range').value, `rows: ${visible('#log tbody tr:not([id])').length}`);
  click('a[href$=log-first]');
  said.push(`rows: ${visible('#log tbody tr:not([id])').length} ${inView('#log-first')}`);
  document.body.textContent = said.join('|');
});
"#;

#[test]
#[ignore = "needs chromium"]
fn operations_open_and_logs_follow_the_zoom_in_a_real_browser() {
    let browser = find_chromium().expect("chromium is installed");
    let (run, history) = fixtures::transactions_run();
    let files = tempfile::tempdir().expect("a temporary directory");
    let zero = run.clock_zero.expect("a time");
    let line = |n: i64| {
        format!(
            "{:?} tick\n",
            zero + chrono::TimeDelta::milliseconds(20 * n)
        )
    };
    let node = files.path().join("nodes/n1");
    std::fs::create_dir_all(&node).expect("a directory");
    std::fs::write(node.join("db.log"), String::from_iter((0..250).map(line))).expect("a log");
    let page = render(&run, &history, Some(files.path()));
    let (dir, url) = write_temporary_page(&format!("{page}<script>{EXPLORATION_SCRIPT}</script>"));
    let (dom, log) = run_browser(&browser, dir.path(), &["--dump-dom", &url]);
    let expected = "open: 1|open: 0|open: 1|first event: true|\
                    Zoomed to 1.25 to 3.75 s: 125 lines.|rows: 125|rows: 250 true";
    let body = dom.rsplit("<body>").next().unwrap_or_default();
    assert!(body.starts_with(expected), "{body:.300}\n{log}");
}

#[test]
fn a_triggered_membership_change_is_shown_from_its_start() {
    let (run, original) = fixtures::stale_write_run();
    let mut builder = history::HistoryBuilder::new(original.header.clone());
    for mut event in original.events().map(|event| event.to_event()) {
        if event.value["phase"] == "begin" {
            event.value["programs"] = "degraded".into();
            event.value["since_ns"] = 70_000_000.into();
            event.value["members"] = serde_json::json!(["n2", "n3", "n9"]);
            event.value["trigger"] =
                serde_json::json!({"event": {"log": "<x>"}, "at_ns": 50_000_000, "nodes": ["n2"]});
        }
        builder.push(&event).unwrap();
    }
    let page = render(&run, &builder.finish(), None);
    for part in [
        "triggered by a log line matching `&lt;x&gt;` on n2 at 0.05 s",
        "members: n2, n3, n9",
        "data-l=\"begin\">0.07<",
    ] {
        assert!(page.contains(part), "{part}");
    }
}

#[test]
fn the_changed_settings_have_a_card() {
    let (mut run, history) = fixtures::stale_write_run();
    assert!(!render(&run, &history, None).contains("Changed settings"));
    run.plan = "[[cell]]\nsystem-params = { batch = 1, compact-every = 65 }".to_owned();
    let keys = "system-params.compact-every".to_owned();
    run.changed_settings = keys.split(", ").map(str::to_owned).collect();
    assert!(render(&run, &history, None).contains("settings</h2><code>compact-every = 65</code>"));
}
