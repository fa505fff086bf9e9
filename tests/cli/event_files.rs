//! Tests that event files are read correctly across encodings, line endings and log rotation.

use crate::files::write;
use crate::support::{schism, suite_run_dir};

/// A Python application that logs 60 events, one with a stale token, in the style given as its
/// argument.
const APPLICATION: &str = r#"
import datetime, json, os, shutil, sys, time
style = sys.argv[1]
def create(name, mode="w"):
    return open(name, mode, buffering=1, newline="", encoding="utf-8-sig" if style == "windows" else "utf-8")
def link(name):
    os.symlink(name, "new"); os.rename("new", "app.events")
    return create(name)
log = link("app.events.0") if style == "link" else create("app.events", "a")
for number in range(1, 61):
    now = time.time()
    event = {"f": "put", "by": "n1", "value": number, "token": 1 if number == 60 else number, "time": now}
    end = {"windows": "\r\n", "mac": "\r"}.get(style, "\n")
    if style == "logger":
        local = datetime.datetime.fromtimestamp(now, datetime.timezone(datetime.timedelta(hours=9)))
        times = [int(now * 1000), local.strftime("%Y-%m-%dT%H:%M:%S.%f%z"), local.strftime("%Y-%m-%d %H:%M:%S,%f")]
        event.update(level="info", token=str(event["token"]), time=times[number % 3])
        log.write("INFO not an event\n")
    log.write(json.dumps(event) + ("" if number == 60 else end))
    log.flush()
    if number % 20 == 10 and style == "rotate":
        os.rename("app.events", f"app.events.{number}"); log = create("app.events")
    elif number % 20 == 10 and style == "copy":
        shutil.copy("app.events", f"app.events.{number}"); log.truncate(0)
    elif number % 20 == 10 and style == "truncate":
        time.sleep(0.5); log = create("app.events")
    elif number % 20 == 10 and style == "link":
        log = link(f"app.events.{number}")
    time.sleep(0.01)
time.sleep(600)
"#;

#[test]
#[ignore = "needs python3: ./test all"]
fn every_event_is_read_once_across_encodings_and_log_rotation() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write(dir, "app/app.py", APPLICATION);
    let system = "start = 'exec python3 {{folder}}/app.py {{style}}'\nparams.style = ''\n\
        [events]\nfollow = 'app.events'\nignore = '^INFO '\ntime-zone = 'Asia/Tokyo'";
    write(dir, "app/system.toml", system);
    let styles = [
        "windows", "mac", "logger", "rotate", "copy", "truncate", "link",
    ];
    let cells =
        styles.map(|style| format!("[[cell]]\nid = '{style}'\nsystem-params.style = '{style}'\n"));
    let defaults = "[defaults]\nsystem = './app'\nnodes = 1\ntime-limit = '5s'\nsettle = '1s'";
    write(
        dir,
        "s.toml",
        format!(
            "name = 't'\njobs = 4\nfollow-up = '0s'\n{defaults}\n{}",
            cells.concat()
        ),
    );
    let out = schism(dir, &["run", "s.toml"]);
    for style in styles {
        let run = suite_run_dir(dir, "t").join(style);
        let result = records::results::read_result(&run).unwrap().unwrap();
        let violated = result.properties.iter().filter(|it| it.is_violated());
        assert!(
            violated.map(|it| &it.name).eq(["stale-writes"]),
            "{style}: {}{}",
            result.sentence,
            out.stderr
        );
        let history = history::read_path(&run.join("history.jsonl"))
            .unwrap()
            .history;
        let written = history
            .ops_of(&["put"])
            .filter_map(|op| op.input().get("v")?.as_u64());
        assert_eq!(Vec::from_iter(written), Vec::from_iter(1..=60), "{style}");
    }
}
