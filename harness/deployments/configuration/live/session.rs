//! A shell on one host or in one container, which answers calls of the functions in `functions.sh`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use params::SpecError;

use crate::configuration::member::{Host, Member};
use crate::configuration::private::Private;
use crate::configuration::source::path_error;

pub const FUNCTIONS: &str = include_str!("functions.sh");
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// Ends the answers to a call.
const END: &str = "schism-end";

/// A host or a container.
pub struct Target {
    /// How messages name it.
    pub address: String,
    /// The words after which a command runs there.
    pub prefix: Vec<String>,
    pub host: Host,
    /// The image of a container, in which there may be no server.
    pub image: Option<Private>,
    /// The servers according to the container's definition, for an image without a shell.
    pub declared: Option<Vec<Member>>,
    /// Whether it also sees the processes of other containers.
    pub shares_processes: bool,
}

impl Target {
    pub fn shell(&self) -> Vec<&str> {
        self.prefix
            .iter()
            .map(String::as_str)
            .chain(["sh"])
            .collect()
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "runs the user's own tool, before there is a node"
)]
fn command(words: &[&str]) -> Command {
    let mut command = Command::new(words[0]);
    command
        .args(&words[1..])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

fn failure(address: &str, program: &str, why: &str) -> SpecError {
    // Some container runtimes end with a line that has only the exit code.
    let why = why
        .trim()
        .lines()
        .rfind(|line| !line.starts_with("command terminated with exit code"))
        .unwrap_or("it ended without a reason");
    path_error(Path::new(address), format!("`{program}` failed: {why}"))
        .help(format!("check the address, and that `{program}` reaches it without asking for anything; `--dry-run` prints the commands"))
}

/// The output of one command of this host. An error names `address`.
pub fn output_of(address: &str, words: &[&str]) -> Result<Vec<u8>, SpecError> {
    let output = command(words).stdin(Stdio::null()).output();
    let output = output.map_err(|error| failure(address, words[0], &error.to_string()))?;
    if !output.status.success() {
        return Err(failure(
            address,
            words[0],
            &String::from_utf8_lossy(&output.stderr),
        ));
    }
    Ok(output.stdout)
}

pub struct Answer {
    pub kind: String,
    pub bytes: Vec<u8>,
}

impl Answer {
    fn parse(line: &str) -> Option<Answer> {
        let (kind, digits) = line.split_once(' ')?;
        let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
        Some(Answer {
            kind: kind.to_owned(),
            bytes: digits
                .trim()
                .as_bytes()
                .chunks(2)
                .map(byte)
                .collect::<Option<_>>()?,
        })
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }
}

pub struct Session {
    pub address: String,
    program: String,
    shell: Mutex<(Child, mpsc::Receiver<String>)>,
}

impl Session {
    pub fn open(target: &Target) -> Result<Session, SpecError> {
        let program = target.prefix[0].clone();
        let child = command(&target.shell()).stdin(Stdio::piped()).spawn();
        let mut child =
            child.map_err(|error| failure(&target.address, &program, &error.to_string()))?;
        let stdout = child.stdout.take().expect("it is a pipe");
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            let mut all = BufReader::new(stdout).split(b'\n').map_while(Result::ok);
            all.try_for_each(|line| sender.send(String::from_utf8_lossy(&line).into_owned()))
        });
        let session = Session {
            address: target.address.clone(),
            program,
            shell: Mutex::new((child, lines)),
        };
        // What a login prints may lack a final line feed.
        session.send(&format!("echo\n{FUNCTIONS}"))?;
        if !session
            .call(&["is_usable"])?
            .iter()
            .any(|answer| answer.text() == "yes")
        {
            return Err(path_error(
                Path::new(&target.address),
                "its shell lacks grep, head, od or tr",
            )
            .help("pass the servers' files instead"));
        }
        Ok(session)
    }

    /// Calls a function. Its arguments travel on standard input, so that no list of processes shows a password.
    pub fn call(&self, words: &[&str]) -> Result<Vec<Answer>, SpecError> {
        self.send(&format!(
            "{} </dev/null 2>/dev/null",
            params::shell::join(words)
        ))
    }

    fn send(&self, text: &str) -> Result<Vec<Answer>, SpecError> {
        let mut shell = self.shell.lock().expect("no call panics");
        let (child, lines) = &mut *shell;
        // If the shell has ended, its error output says why.
        let _ = writeln!(
            child.stdin.as_mut().expect("it is a pipe"),
            "{text}\necho {END}"
        );
        let mut answers = Vec::new();
        loop {
            let why = match lines.recv_timeout(ANSWER_WITHIN) {
                Ok(line) if line == END => return Ok(answers),
                Ok(line) => {
                    // A login may print a banner.
                    answers.extend(Answer::parse(&line));
                    continue;
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    format!("no answer within {ANSWER_WITHIN:?}")
                }
                Err(mpsc::RecvTimeoutError::Disconnected) => {
                    let mut text = String::new();
                    let _ = child
                        .stderr
                        .take()
                        .map(|mut stderr| stderr.read_to_string(&mut text));
                    text
                }
            };
            return Err(failure(&self.address, &self.program, &why));
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // The remote shell ends when its input does. The local program may wait for a host that is gone.
        if let Ok((child, lines)) = self.shell.get_mut() {
            drop(child.stdin.take());
            let _ = lines.recv_timeout(Duration::from_secs(1));
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
