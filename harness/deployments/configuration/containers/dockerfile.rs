//! Follows the last stage of a Dockerfile.

use std::path::Path;

use params::SpecError;

use super::container::Container;
use crate::configuration::member::Host;
use crate::configuration::setting::Setting;
use crate::configuration::shell::Shell;
use crate::configuration::source::Source;
use crate::configuration::sources::Sources;

/// The instructions: each key is a keyword in capitals, and its value the rest of its lines.
fn instructions(file: &Source) -> Vec<Setting> {
    let mut all: Vec<Setting> = Vec::new();
    let mut is_continued = false;
    for (number, line) in file.lines() {
        let text = line.strip_suffix('\\').unwrap_or(line);
        match all.last_mut().filter(|_| is_continued) {
            Some(last) => last.value = format!("{} {text}", last.value.expose()).into(),
            None => {
                let (keyword, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
                all.push(
                    Setting::new(keyword.to_uppercase(), rest.trim())
                        .at(file.place(number, number).derived()),
                );
            }
        }
        is_continued = line.ends_with('\\');
    }
    all
}

/// The command of `RUN`, `CMD` or `ENTRYPOINT`: a list in JSON, or else a line for the shell.
fn command_of(instruction: &Setting) -> Vec<Setting> {
    let text = instruction.value.expose();
    let words = serde_json::from_str(text)
        .unwrap_or_else(|_| vec!["sh".to_owned(), "-c".to_owned(), text.to_owned()]);
    words
        .into_iter()
        .map(|word| instruction.with_value(word))
        .collect()
}

struct Build<'a> {
    container: Container,
    /// The variables of `ARG`, which the container does not get.
    arguments: Vec<Setting>,
    sources: &'a mut Sources,
}

impl Build<'_> {
    fn shell(&mut self) -> Shell<'_> {
        let mut shell = Shell::new(self.container.files.clone(), self.sources);
        shell.knows_environment = true;
        shell.export(&self.arguments);
        shell.export(&self.container.environment);
        shell
    }

    /// The words of an instruction, with its variables expanded.
    fn words(&mut self, instruction: &Setting) -> Vec<Setting> {
        if instruction.value.starts_with("[") {
            return command_of(instruction);
        }
        let line = instruction.with_value(format!("words {}", instruction.value.expose()));
        let mut shell = self.shell();
        let is_valid = shell.read(&Source::within(&line)).is_ok();
        let invocation = shell.invocations.pop().filter(|_| is_valid);
        invocation.map_or(Vec::new(), |invocation| invocation.words[1..].to_vec())
    }

    fn variables(&mut self, instruction: &Setting) -> Vec<Setting> {
        let words = self.words(instruction);
        match &words[..] {
            [name, values @ ..] if !name.value.contains("=") => {
                let values = Vec::from_iter(values.iter().map(|word| word.value.expose()));
                Vec::from_iter(
                    name.with_value(format!("{}={}", name.value.expose(), values.join(" ")))
                        .as_assignment(),
                )
            }
            _ => words.iter().filter_map(Setting::as_assignment).collect(),
        }
    }

    fn copy(&mut self, instruction: &Setting, context: &Path) {
        let mut words = self.words(instruction);
        if words.iter().any(|word| word.value.starts_with("--from")) {
            return;
        }
        words.retain(|word| !word.value.starts_with("--"));
        let Some(target) = words.pop() else {
            return;
        };
        let target = target.value.expose();
        for word in &words {
            let pattern = format!(
                "{}/{}",
                glob::Pattern::escape(&context.to_string_lossy()),
                word.value.expose().trim_start_matches('/')
            );
            for path in glob::glob(&pattern).into_iter().flatten().flatten() {
                let name = path
                    .file_name()
                    .unwrap_or_default()
                    .to_string_lossy()
                    .into_owned();
                // Only the image knows whether the target is a directory, so a file may get both paths.
                if path.is_file() && Path::new(target).extension().is_none() {
                    self.container
                        .files
                        .mount(&format!("{target}/{name}"), path.clone());
                }
                if path.is_dir() || !(target.ends_with('/') || target == ".") {
                    self.container.files.mount(target, path);
                }
            }
        }
    }

    fn follow(&mut self, instruction: &Setting, context: &Path) {
        match instruction.key.as_str() {
            "ARG" => {
                let mut new = self.variables(instruction);
                new.retain(|variable| self.arguments.iter().all(|given| given.key != variable.key));
                self.arguments.extend(new);
            }
            "ENV" => {
                let new = self.variables(instruction);
                self.container.environment.extend(new);
            }
            "WORKDIR" => {
                if let Some(dir) = self.words(instruction).first() {
                    self.container.files.dir = self.container.files.absolute(dir.value.expose());
                }
            }
            "COPY" | "ADD" => self.copy(instruction, context),
            "RUN" => {
                // Packages are installed before the files are edited, and a failure would end the build.
                let mut shell = self.shell();
                shell.presumes_success = true;
                if shell.execute(&command_of(instruction)).is_ok() {
                    self.container.files = shell.files;
                }
            }
            "CMD" => self.container.command = Some(command_of(instruction)),
            "ENTRYPOINT" => {
                self.container.entrypoint = Some(command_of(instruction));
                if !instruction.value.starts_with("[") {
                    self.container.command = None;
                }
            }
            _ => {}
        }
    }
}

/// A container of the image that `file` builds from the directory `context`.
pub fn container(
    host: Host,
    file: &Source,
    context: &Path,
    arguments: Vec<Setting>,
    sources: &mut Sources,
) -> Result<Container, SpecError> {
    sources.record(file);
    let all = instructions(file);
    let Some(start) = all
        .iter()
        .rposition(|instruction| instruction.key == "FROM")
    else {
        return Err(file
            .error(0, "the Dockerfile has no `FROM`")
            .help("check that the file is complete"));
    };
    let mut build = Build {
        container: Container::new(host.clone(), all[start].clone()),
        arguments,
        sources,
    };
    for instruction in all[..start]
        .iter()
        .filter(|instruction| instruction.key == "ARG")
    {
        build.follow(instruction, context);
    }
    let words = build.words(&all[start]);
    let image = words.into_iter().find(|word| !word.value.starts_with("--"));
    build.container = Container::new(host, image.unwrap_or_else(|| all[start].clone()));
    for instruction in &all[start + 1..] {
        build.follow(instruction, context);
    }
    Ok(build.container)
}
