//! Follows one command: a builtin, a function, another script, or a program that is only recorded.

use std::path::Path;

use params::SpecError;

use super::scanner::name_at;
use super::state::{Hidden, Invocation, Jump, Scope, Shell, Status, unknown_output};
use crate::configuration::program::{Program, is_wrapper};
use crate::configuration::setting::Setting;
use crate::configuration::source::Source;
use crate::configuration::unknown;

const SHELLS: &[&str] = &["sh", "bash", "ash", "dash"];
/// Where a container looks for a script that is named without a directory.
const PATH: &[&str] = &["/usr/local/bin", "/usr/bin", "/bin"];
/// These change no text of a file, and are taken to succeed.
const HARMLESS: &[&str] = &[
    ":", "addgroup", "adduser", "apk", "apt", "apt-get", "chgrp", "chmod", "chown", "dnf",
    "dos2unix", "groupadd", "logger", "ls", "mkdir", "pip", "pip3", "rm", "shopt", "sleep", "sync",
    "sysctl", "trap", "true", "ulimit", "umask", "useradd", "wait", "yum",
];

/// These builtins change variables or the meaning of later commands in ways that are not modelled.
const UNMODELLED: &[&str] = &[
    "alias",
    "builtin",
    "coproc",
    "enable",
    "getopts",
    "let",
    "mapfile",
    "popd",
    "pushd",
    "readarray",
    "select",
    "time",
];
/// These options of `shopt` change only which files a pattern matches, or nothing that a script computes.
const HARMLESS_OPTIONS: &[&str] = &[
    "-s",
    "-u",
    "dotglob",
    "failglob",
    "globstar",
    "inherit_errexit",
    "nullglob",
];

/// What is not modelled about a command, if anything.
fn unmodelled_part(name: &str, arguments: &[&str]) -> Option<String> {
    let first = arguments.first().copied().unwrap_or_default();
    let is_modelled = match name {
        _ if name[name_at(name).len()..].starts_with('[') && name.contains('=') => {
            return Some("an assignment to an element of an array".to_owned());
        }
        _ if UNMODELLED.contains(&name) => return Some(format!("`{name}`")),
        "break" | "continue" | "shift" => matches!(first, "" | "1"),
        "cp" | "mv" => !arguments
            .iter()
            .any(|it| matches!(*it, "-n" | "-u" | "-t" | "--no-clobber")),
        "env" => !first.starts_with('-') || first == "--",
        "eval" => !arguments.iter().any(|text| unknown::is_in(text)),
        "printf" => first != "-v",
        "." | "source" => arguments.len() <= 1,
        "set" => first.is_empty() || first.starts_with(['-', '+']),
        "shopt" => arguments.iter().all(|it| HARMLESS_OPTIONS.contains(it)),
        "unset" => arguments.iter().all(|it| *it == "-v" || name_at(it) == *it),
        _ => true,
    };
    (!is_modelled).then(|| format!("this form of `{name}`"))
}

/// The command that follows the options of a wrapper such as `gosu redis` or `tini --`.
fn wrapped(words: &[Setting]) -> &[Setting] {
    let takes_user = matches!(words[0].file_name(), "gosu" | "su-exec");
    let mut rest = words.get(1 + usize::from(takes_user)..).unwrap_or_default();
    while let [option, after @ ..] = rest
        && option.value.starts_with("-")
    {
        let has_value = ["-u", "-n", "-c", "--user"].contains(&option.value.expose());
        rest = after.get(usize::from(has_value)..).unwrap_or_default();
    }
    rest
}

impl Shell<'_> {
    /// Follows a command line, as a container or a unit starts it.
    pub fn execute(&mut self, words: &[Setting]) -> Result<(), SpecError> {
        self.invoke(words)?;
        self.end_jumps(Jump::Exit);
        self.output.clear();
        Ok(())
    }

    /// Follows a file in this shell. Whoever reads a file without `#!` exports all its variables.
    pub fn read(&mut self, source: &Source) -> Result<(), SpecError> {
        self.scope.exports_all = !source.is_script();
        self.follow(source.clone(), !source.is_script())?;
        self.end_jumps(Jump::Exit);
        self.report_unfollowed();
        Ok(())
    }

    pub(super) fn invoke_with(
        &mut self,
        variables: &[Setting],
        words: &[Setting],
    ) -> Result<Status, SpecError> {
        if variables.is_empty() {
            return self.invoke(words);
        }
        let hide = |variable: &Setting| {
            let name = &variable.key;
            let outer = self.scope.variables.get(name).cloned();
            (name.clone(), (outer, self.scope.exported.contains(name)))
        };
        let hidden = variables.iter().map(hide).collect();
        self.export(variables);
        let status = self.invoke(words)?;
        self.restore(hidden);
        Ok(status)
    }

    /// Gives variables the values again that a command or a function has hidden.
    fn restore(&mut self, hidden: Hidden) {
        for (name, (outer, is_exported)) in hidden {
            self.scope.variables.remove(&name);
            self.scope.exported.remove(&name);
            self.assignments
                .retain(|it| it.key != name || Some(it) == outer.as_ref());
            self.scope
                .exported
                .extend(is_exported.then(|| name.clone()));
            self.scope
                .variables
                .extend(outer.map(|variable| (name, variable)));
        }
    }

    fn invoke(&mut self, words: &[Setting]) -> Result<Status, SpecError> {
        let Some((first, arguments)) = words.split_first() else {
            return Ok(Some(true));
        };
        let name = first.file_name();
        if let Some((body, source)) = self.scope.functions.get(first.value.expose()).cloned() {
            let outer_arguments = std::mem::replace(&mut self.scope.arguments, arguments.to_vec());
            let outer_source = std::mem::replace(&mut self.source, source);
            let outer_hidden = self.scope.hidden.replace(Hidden::new());
            let outer_jump = self.possible_jump.take();
            self.doubts += usize::from(outer_jump.is_some());
            let status = self.stage(&body)?;
            let status = self.status_after_return(status);
            self.doubts -= usize::from(outer_jump.is_some());
            self.possible_jump = self.possible_jump.max(outer_jump);
            let hidden = std::mem::replace(&mut self.scope.hidden, outer_hidden);
            self.restore(hidden.unwrap_or_default());
            self.scope.arguments = outer_arguments;
            self.source = outer_source;
            return Ok(status);
        }
        let texts = Vec::from_iter(arguments.iter().map(|word| word.value.expose()));
        if let Some(what) = unmodelled_part(first.value.expose(), &texts) {
            self.decline(what);
        } else if self.is_in_doubt() && ["cd", "set", "shift"].contains(&name) {
            self.decline(format!("`{name}` under a condition"));
        } else if name == "rm" {
            self.remove_files(arguments);
        }
        if HARMLESS.contains(&name) {
            return Ok(Some(true));
        }
        if is_wrapper(name)
            && !(name == "command" && arguments.first().is_some_and(|word| word.value == "-v"))
        {
            return self.invoke_wrapped(words);
        }
        if let Some(status) = self.builtin(first, arguments)? {
            return Ok(status);
        }
        if let Some(status) = self.utility(first, arguments)? {
            return Ok(status);
        }
        if SHELLS.contains(&name) || name == "su" {
            return self.invoke_shell(words);
        }
        if Program::of(words).is_none()
            && !first.value.starts_with("-")
            && let Some(script) = self.find_script(first)?
        {
            return self.subprocess(script, arguments);
        }
        self.record(words)
    }

    /// Only the certain removal of a file that the script has written is modelled.
    fn remove_files(&mut self, paths: &[Setting]) {
        for path in paths.iter().map(|path| path.value.expose()) {
            let is_gone = !self.is_in_doubt() && self.files.remove(path);
            let found = self.files.find(path, Path::new(""), self.sources);
            if !is_gone && self.files.are_complete() && found.is_ok_and(|all| !all.is_empty()) {
                self.decline("this form of `rm`");
            }
        }
    }

    fn invoke_wrapped(&mut self, words: &[Setting]) -> Result<Status, SpecError> {
        let command = wrapped(words);
        let variables = Vec::from_iter(command.iter().map_while(Setting::as_assignment));
        let mut command = &command[variables.len()..];
        // The arguments of some wrappers, such as a mask of CPUs, cannot be told from a command.
        if let Some((_, server)) =
            Program::of(words).filter(|_| ["taskset", "chrt"].contains(&words[0].file_name()))
        {
            command = server;
        }
        let status = self.invoke_with(&variables, command)?;
        if words[0].value == "exec" && !command.is_empty() {
            self.jump = Some(Jump::Exit);
        }
        Ok(status)
    }

    fn builtin(
        &mut self,
        first: &Setting,
        arguments: &[Setting],
    ) -> Result<Option<Status>, SpecError> {
        let texts = Vec::from_iter(arguments.iter().map(|word| word.value.expose()));
        match first.value.expose() {
            "false" => return Ok(Some(Some(false))),
            "test" => return self.test(arguments, false).map(Some),
            "[" => {
                return self
                    .test(&arguments[..arguments.len().saturating_sub(1)], false)
                    .map(Some);
            }
            "." | "source" if !arguments.is_empty() => {
                return self.include(&arguments[0]).map(Some);
            }
            "eval" => {
                return self
                    .follow(Source::within(&first.with_value(texts.join(" "))), false)
                    .map(Some);
            }
            "break" => self.jump = Some(Jump::Break),
            "continue" => self.jump = Some(Jump::Continue),
            name @ ("return" | "exit") => {
                self.jump = Some(if name == "exit" {
                    Jump::Exit
                } else {
                    Jump::Return
                });
                let code = texts.first().and_then(|code| code.parse::<u8>().ok());
                return Ok(Some(code.map(|code| code == 0)));
            }
            "cd" => self.files.dir = self.files.absolute(texts.first().unwrap_or(&"/")),
            "shift" if self.scope.arguments.is_empty() => return Ok(Some(Some(false))),
            "shift" if unknown::is_in(self.scope.arguments[0].value.expose()) => {}
            "shift" => drop(
                self.scope
                    .arguments
                    .drain(..self.scope.arguments.len().min(1)),
            ),
            "set" => self.set(arguments),
            name @ ("unset" | "read") => {
                let reply = (name == "read").then_some("REPLY");
                for variable in texts
                    .into_iter()
                    .filter(|text| !text.starts_with('-'))
                    .chain(reply)
                {
                    self.assign(Setting {
                        key: variable.to_owned(),
                        ..unknown_output(first)
                    });
                    if name == "unset" && !self.is_in_doubt() {
                        self.scope.exported.remove(variable);
                        self.scope.variables.remove(variable);
                        self.assignments
                            .retain(|assignment| assignment.key != variable);
                    }
                }
                return Ok(Some((name == "unset").then_some(true)));
            }
            _ => return Ok(None),
        }
        Ok(Some(Some(true)))
    }

    fn set(&mut self, arguments: &[Setting]) {
        for (index, word) in arguments.iter().enumerate() {
            match word.value.expose() {
                "--" => {
                    self.scope.arguments = arguments[index + 1..].to_vec();
                    return;
                }
                "allexport" => {
                    self.scope.exports_all = index > 0 && arguments[index - 1].value == "-o"
                }
                flags if flags.starts_with(['-', '+']) && flags.contains('a') => {
                    self.scope.exports_all = flags.starts_with('-');
                }
                _ => {}
            }
        }
    }

    fn include(&mut self, path: &Setting) -> Result<Status, SpecError> {
        if let Some(file) = self.read_file(path)? {
            let is_lenient = !file.is_script() && !self.files.are_complete();
            return self.follow(file, is_lenient);
        }
        self.missing_scripts.push(path.clone());
        self.knows_environment = false;
        Ok(None)
    }

    /// `sh -c SCRIPT NAME ARGUMENT...`, `su USER -c SCRIPT` or `sh FILE ARGUMENT...`.
    fn invoke_shell(&mut self, words: &[Setting]) -> Result<Status, SpecError> {
        let is_option = |word: &Setting| word.value.starts_with("-") || word.value == "pipefail";
        let has_text = |word: &Setting| {
            is_option(word) && !word.value.starts_with("--") && word.value.contains("c")
        };
        let after_flag = words.iter().position(has_text).map(|at| at + 1);
        let rest = &words[after_flag.unwrap_or(1)..];
        let [operand, arguments @ ..] = &rest[rest
            .iter()
            .take_while(|word| is_option(word) && word.value.expose().len() < 12)
            .count()..]
        else {
            return self.record(words);
        };
        if after_flag.is_some() {
            let mut script = Source::within(operand);
            script.is_stand_in =
                self.source.is_stand_in && self.scope.arguments.iter().all(|word| word != operand);
            return self.subprocess(script, arguments.get(1..).unwrap_or_default());
        }
        match self.read_file(operand)? {
            Some(script) if Program::named(operand.file_name()).is_none() => {
                self.subprocess(script, arguments)
            }
            _ => self.record(&words[words.len() - arguments.len() - 1..]),
        }
    }

    fn find_script(&mut self, program: &Setting) -> Result<Option<Source>, SpecError> {
        let mut paths = vec![program.clone()];
        if !program.value.contains("/") {
            let in_dir = |dir: &&str| {
                program.with_value(
                    Path::new(dir)
                        .join(program.value.expose())
                        .to_string_lossy(),
                )
            };
            paths = PATH
                .iter()
                .filter(|_| self.files.are_complete())
                .map(in_dir)
                .collect();
        }
        for path in paths {
            // A program that is no text is no script.
            if let Some(file) = self.read_file(&path).unwrap_or_default() {
                let interpreter = file.text.expose().lines().next().unwrap_or_default();
                let is_shell = (!file.is_script() && self.files.are_complete())
                    || interpreter
                        .split([' ', '/'])
                        .any(|word| SHELLS.contains(&word));
                return Ok(is_shell.then_some(file));
            }
        }
        Ok(None)
    }

    fn subprocess(&mut self, script: Source, arguments: &[Setting]) -> Result<Status, SpecError> {
        let environment = self.environment();
        let inner = Scope {
            arguments: arguments.to_vec(),
            ..Scope::default()
        };
        let outer = std::mem::replace(&mut self.scope, inner);
        let (dir, outer_jump) = (self.files.dir.clone(), self.possible_jump);
        self.export(&environment);
        let status = self.follow(script, false)?;
        (self.scope, self.files.dir) = (outer, dir);
        (self.jump, self.possible_jump) = (None, outer_jump);
        Ok(status)
    }

    /// Records a program that is not imitated. Unless it is a server, it may have changed any file that it names.
    fn record(&mut self, words: &[Setting]) -> Result<Status, SpecError> {
        if Program::of(words).is_none() && self.files.are_complete() {
            if words[0].value.ends_with(".sh") {
                self.missing_scripts.push(words[0].clone());
            }
            for word in words[1..].iter().filter(|word| word.value.contains(".")) {
                if self.read_file(word).unwrap_or_default().is_some() {
                    self.write_file(word, vec![unknown_output(word)], true)?;
                }
            }
        }
        if Program::of(words).is_some() {
            self.report_unfollowed();
        }
        self.output.push(unknown_output(&words[0]));
        self.invocations.push(Invocation {
            words: words.to_vec(),
            environment: self.environment(),
            dir: self.files.dir.clone(),
            is_certain: !self.is_in_doubt(),
            is_substituted: false,
        });
        Ok(self.presumes_success.then_some(true))
    }
}
