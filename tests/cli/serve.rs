//! `schism serve` serves results and no other files.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

use crate::adhoc::BackgroundProcess;
use crate::assertions::{assert_contains, split_args};
use crate::files::{dir_with_suite, read, write};
use crate::suite_runs::SUITE;
use crate::support::{command, program_command, run_to_exit, suite_run_dir};

/// A `schism serve` process, killed when dropped.
pub struct Server {
    _process: BackgroundProcess,
    address: String,
}

impl Server {
    pub fn start(dir: &Path) -> Server {
        let mut command = command(dir, &["serve", "--port", "0"]);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        let out = child.stdout.take().unwrap();
        BufReader::new(out).read_line(&mut line).unwrap();
        let address = line
            .trim()
            .trim_start_matches("http://")
            .trim_end_matches('/');
        let address = address.to_owned();
        Server {
            _process: BackgroundProcess(child),
            address,
        }
    }

    /// Sends a request line with a `Host` header, and returns the raw response.
    fn request(&self, line: &str, host: &str) -> String {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        write!(
            stream,
            "{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"
        )
        .unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        String::from_utf8_lossy(&response).into_owned()
    }

    pub fn get(&self, path: &str) -> String {
        self.request(&format!("GET {path}"), &self.address)
    }
}

fn status_code(response: &str) -> &str {
    response.split(' ').nth(1).unwrap_or_default()
}

/// The first link whose URL ends with `end`.
fn find_link<'a>(page: &'a str, end: &str) -> &'a str {
    let links = page
        .split("href=\"")
        .skip(1)
        .filter_map(|rest| rest.split('"').next());
    let mut links = links.filter(|link| link.ends_with(end));
    links
        .next()
        .unwrap_or_else(|| panic!("no link to {end} in {page}"))
}

#[test]
#[ignore = "needs chromium: ./test all"]
fn pages_link_to_running_and_finished_runs() {
    let dir = dir_with_suite(SUITE);
    std::fs::create_dir(dir.path().join("results")).unwrap();
    let server = Server::start(dir.path());
    assert!(server.get("/").contains("No results yet"));

    let mut run = command(&dir, &["run", "s.toml"]);
    let run = run.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    let mut run = run.unwrap();
    let mut seen_live = false;
    while run.try_wait().unwrap().is_none() {
        let page = server.get("/t/latest/index.html");
        let all = server.get("/t/");
        assert!(["200", "404"].contains(&status_code(&page)), "{page}");
        seen_live |= all.contains("refresh: 3") && all.contains("to come");
    }
    assert!(seen_live, "no page showed the running suite");

    let suites = server.get("/");
    assert!(!suites.contains("refresh:"), "{suites}");
    let suite_run = find_link(&suites, "/index.html");
    let page = server.get(&format!("/{suite_run}"));
    assert!(page.contains("✗ VIOLATION"), "{page}");
    let directory = suite_run.trim_end_matches("index.html");
    let run = find_link(&page, "a/violated/report.html");
    let page = server.get(&format!("/{directory}{run}"));
    assert_contains(&page, &["never said", "id=\"files\""]);
    let history = server.get(&format!("/{directory}a/violated/history.jsonl"));
    assert!(history.contains("text/plain") && history.contains("\"invoke\""));
    let compared = server.get(&format!("/?a={directory}a/passes&b={directory}a/violated"));
    assert!(compared.contains("new: log-pattern"), "{compared}");

    // Truncated files are shown as far as they can be read.
    let suite_run = suite_run_dir(&dir, "t");
    let text = read(suite_run.join("little/history.jsonl"));
    write(&suite_run, "little/history.jsonl", &text[..text.len() / 2]);
    let page = server.get(&format!("/{directory}little/report.html"));
    assert!(
        status_code(&page) == "200" && page.contains("Notes"),
        "{page}"
    );
    write(&suite_run, "little/result.json", "{\"sch");
    let page = server.get(&format!("/{directory}little/report.html"));
    assert!(page.contains("result.json cannot be read"), "{page}");
    let page = server.get(&format!("/{directory}index.html"));
    assert_contains(&page, &["Unreadable results"]);

    assert_renders_in_browser(
        dir.path(),
        &format!("http://{}/{directory}{run}", server.address),
    );
}

/// Asserts that Chromium renders a run's page without console errors.
fn assert_renders_in_browser(dir: &Path, url: &str) {
    let profile = format!("--user-data-dir={}", dir.join("profile").display());
    let flags = "--headless --no-sandbox --disable-gpu --enable-logging=stderr";
    let mut chromium = program_command(dir, "chromium", &split_args(flags));
    chromium.args(["--virtual-time-budget=2000", &profile, "--dump-dom", url]);
    let browser = run_to_exit(&mut chromium);
    assert_contains(&browser.stdout, &["whole run</button>"]);
    assert!(!browser.stderr.contains("CONSOLE"), "{}", browser.stderr);
}

#[test]
fn files_outside_the_results_directory_are_not_served() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("results");

    write(&dir, "secret.txt", "secret");
    write(&root, "t/a b#.log", "inside");
    write(&root, "t/evil.html", "<script>1</script>");
    let link = |to: &str, name: &str| std::os::unix::fs::symlink(to, root.join(name)).unwrap();
    link("../secret.txt", "out.txt");
    link("..", "up");
    link("t", "in");
    nix::unistd::mkfifo(&root.join("t/pipe.log"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    let server = Server::start(dir.path());

    let inside = server.get("/in/a%20b%23.log");
    assert!(
        inside.ends_with("\r\n\r\ninside") && inside.contains("nosniff"),
        "{inside}"
    );
    assert!(server.get("/t/evil.html").contains("sandbox allow-scripts"));
    for path in [
        "/../secret.txt",
        "/%2e%2e/secret.txt",
        "/t/..%2f..%2fsecret.txt",
        "/t/%2e%2e%2f%2e%2e%2fsecret.txt",
        "//etc/passwd",
        "/%2fetc/passwd",
        "/out.txt",
        "/up/secret.txt",
        "/t/pipe.log",
        "/t/%00",
        "/t/%ff",
        "/?a=../&b=../",
        "/?a=/etc&b=t",
    ] {
        let response = server.get(path);
        assert!(
            ["403", "404"].contains(&status_code(&response)),
            "{path}: {response}"
        );
        assert!(
            !response.contains("secret\n") && !response.contains("root:"),
            "{path}"
        );
    }
    for host in ["evil.example", "127.0.0.1.evil.example", ""] {
        assert_eq!(status_code(&server.request("GET /", host)), "421", "{host}");
    }
    for method in ["POST", "PUT", "DELETE", "OPTIONS"] {
        let response = server.request(&format!("{method} /"), "localhost");
        assert_eq!(status_code(&response), "405", "{method}");
    }
    let head = server.request("HEAD /t/evil.html", "localhost:1");
    assert!(
        status_code(&head) == "200" && head.ends_with("\r\n\r\n"),
        "{head}"
    );
}
