//! Follows a container from its entry point to its servers.

use std::path::PathBuf;

use params::SpecError;

use super::images::{self, Image};
use crate::configuration::files::Files;
use crate::configuration::member::{Host, Member, Temporary};
use crate::configuration::program::Program;
use crate::configuration::reader::COPY_RUNNING;
use crate::configuration::setting;
use crate::configuration::setting::Setting;
use crate::configuration::shell::{Invocation, Shell};
use crate::configuration::sources::Sources;
use crate::configuration::system_copy::{Note, NoteKind};

#[derive(Clone)]
pub struct Container {
    pub host: Host,
    /// The reference of its image, at the place that errors name.
    pub image: Setting,
    /// `None` for the image's own.
    pub entrypoint: Option<Vec<Setting>>,
    pub command: Option<Vec<Setting>>,
    pub environment: Vec<Setting>,
    pub files: Files,
    pub temporary_dirs: Vec<(PathBuf, Temporary)>,
}

/// What a container has done by the time that its servers run.
pub struct Started {
    pub members: Vec<Member>,
    pub files: Files,
}

/// The numbers with which the tag of an image begins.
pub fn version_in_tag(image: &str) -> Option<String> {
    let name = image.split('@').next()?.rsplit('/').next()?;
    let tag = name.split_once(':')?.1.trim_start_matches('v');
    let end = tag.find(|c: char| !c.is_ascii_digit() && c != '.');
    Some(
        tag[..end.unwrap_or(tag.len())]
            .trim_end_matches('.')
            .to_owned(),
    )
    .filter(|version| !version.is_empty())
}

impl Container {
    /// A container of this image, with those of its files that schism imitates.
    pub fn new(host: Host, image: Setting) -> Container {
        let mut files = Files::of_container();
        if let Some(known) = Image::find(image.value.expose()) {
            known.install(&mut files, &image);
        }
        Container {
            host,
            image,
            entrypoint: None,
            command: None,
            environment: Vec::new(),
            files,
            temporary_dirs: Vec::new(),
        }
    }

    fn name(&self) -> &str {
        self.host
            .names
            .first()
            .map_or("the container", String::as_str)
    }

    fn words(&self, texts: &[&str]) -> Vec<Setting> {
        texts
            .iter()
            .map(|text| self.image.with_value(*text))
            .collect()
    }

    /// The server that an unknown image most likely starts.
    fn likely_program(&self) -> Option<Program> {
        let is_for_patroni = |variable: &Setting| {
            variable.key.starts_with("PATRONI_") || variable.key == "SPILO_CONFIGURATION"
        };
        if self.environment.iter().any(is_for_patroni) {
            return Some(Program::Patroni);
        }
        images::program_named_by(self.image.value.expose())
    }

    fn command_line(&self, known: Option<&Image>) -> Vec<Setting> {
        let entrypoint = known.map_or(&[][..], |image| image.entrypoint);
        let mut words = self
            .entrypoint
            .clone()
            .unwrap_or_else(|| self.words(entrypoint));
        match (&self.command, known) {
            (Some(command), _) => words.extend(command.iter().cloned()),
            (None, Some(image)) if self.entrypoint.is_none() => {
                words.extend(self.words(image.command))
            }
            (None, _) => {}
        }
        words
    }

    /// The command with which an unknown image presumably starts its server, if the container gives it only options.
    fn presumed_command(&self, words: &[Setting], sources: &Sources) -> Option<Vec<Setting>> {
        let program = self.likely_program()?;
        if self.entrypoint.is_some()
            || words
                .first()
                .is_some_and(|word| !word.value.starts_with("-"))
        {
            return None;
        }
        let (launcher, file_names) = images::usual_start(program);
        let mut command = self.words(launcher);
        let mut mounted = Vec::new();
        for target in self.files.targets() {
            let target = target.to_string_lossy();
            for pattern in [target.to_string(), format!("{target}/*")] {
                mounted.extend(
                    self.files
                        .find(&pattern, &PathBuf::new(), sources)
                        .unwrap_or_default(),
                );
            }
        }
        let is_main = |name: &str| {
            file_names
                .iter()
                .any(|(start, end)| name.starts_with(start) && name.ends_with(end))
        };
        let main = mounted
            .iter()
            .find(|file| is_main(file.name()))
            .and_then(|file| file.seen_as.as_ref());
        if let Some(path) = main.filter(|_| words.is_empty()) {
            command.extend(self.words(if program == Program::Nats {
                &["-c"]
            } else {
                &[]
            }));
            command.push(self.image.with_value(path.to_string_lossy()));
        }
        command.extend(words.iter().cloned());
        Some(command)
    }

    /// Follows the container's start. `hosts` are those whose names it can resolve.
    pub fn start(
        &self,
        hosts: &[Host],
        sources: &mut Sources,
        notes: &mut Vec<Note>,
    ) -> Result<Started, SpecError> {
        let known = Image::find(self.image.value.expose());
        let is_server = known.is_some() || self.likely_program().is_some();
        let mut words = self.command_line(known);
        let presumed = self
            .presumed_command(&words, sources)
            .filter(|_| known.is_none());
        let mut shell = Shell::new(self.files.clone(), sources);
        shell.hosts = [std::slice::from_ref(&self.host), hosts].concat();
        shell.knows_environment = known.is_some();
        if let Some(name) = self.host.names.first() {
            shell.export(&[Setting::new("HOSTNAME", name)]);
        }
        shell.export(&known.map_or(Vec::new(), |image| image.defaults(&self.image)));
        shell.export(&self.environment);
        if let Some(command) = &presumed {
            words.clone_from(command);
        }
        match shell.execute(&words) {
            Err(error) if is_server => return Err(error),
            _ => {}
        }
        let servers = self.servers_among(&shell.invocations)?;
        let members = Vec::from_iter(
            servers
                .into_iter()
                .map(|server| self.member(server, &shell.files, known)),
        );
        if !members.is_empty() {
            // Flags that reach etcd or NATS directly leave little to an entry point.
            if presumed.is_some()
                && (self.command.is_none() || members[0].program == Program::Patroni)
            {
                self.note_unresolved(notes, "has an image that schism does not know, whose entry point may change its settings");
            }
            self.note_gaps(&shell, known, notes);
        } else if let Some(script) = shell.missing_scripts.first().filter(|_| is_server) {
            let message = format!(
                "{} starts with the script {}, which is part of its image",
                self.name(),
                script.file_name()
            );
            return Err(script.error(message).help(COPY_RUNNING));
        }
        Ok(Started {
            members,
            files: shell.files,
        })
    }

    /// One start of each server. Starts under different conditions must agree.
    fn servers_among<'i>(
        &self,
        invocations: &'i [Invocation],
    ) -> Result<Vec<&'i Invocation>, SpecError> {
        let mut servers: Vec<&Invocation> = Vec::new();
        for invocation in invocations {
            let Some((program, words)) = Program::of(&invocation.words) else {
                continue;
            };
            let is_rival = |other: &&&Invocation| {
                Program::of(&other.words).is_some_and(|(own, _)| own == program)
                    && !(other.is_certain && invocation.is_certain)
            };
            let texts =
                |words: &[Setting]| Vec::from_iter(words.iter().map(|word| word.value.clone()));
            match servers.iter().find(is_rival) {
                None => servers.push(invocation),
                Some(other) if texts(&other.words) == texts(&invocation.words) => {}
                Some(_) => {
                    let message = format!(
                        "how {} starts its server depends on what it finds when it runs",
                        self.name()
                    );
                    return Err(words[0].error(message).help(COPY_RUNNING));
                }
            }
        }
        Ok(servers)
    }

    fn member(&self, server: &Invocation, files: &Files, known: Option<&Image>) -> Member {
        let (program, words) = Program::of(&server.words).expect("it is a server");
        let mut files = files.clone();
        files.dir.clone_from(&server.dir);
        let image = self.image.value.expose();
        let version_of = known.map_or(version_in_tag as fn(&str) -> _, |known| known.version);
        let is_products_tag = images::program_named_by(image)
            .is_some_and(|named| named.product() == program.product())
            && program != Program::Patroni;
        Member {
            host: self.host.clone(),
            image: Some(self.image.value.clone()),
            version: version_of(image).filter(|_| is_products_tag),
            environment: server.environment.clone(),
            temporary_dirs: self.temporary_dirs.clone(),
            ..Member::new(program, words.to_vec(), files)
        }
    }

    fn note_unresolved(&self, notes: &mut Vec<Note>, what: &str) {
        let place = self.image.place.clone().unwrap_or_default();
        notes.push(Note::new(
            NoteKind::Unresolved,
            format!("The container of {place} {what}. To test what really runs, {COPY_RUNNING}."),
        ));
    }

    fn note_gaps(&self, shell: &Shell<'_>, known: Option<&Image>, notes: &mut Vec<Note>) {
        for script in &shell.missing_scripts {
            self.note_unresolved(
                notes,
                &format!(
                    "runs the script {} of its image, which may change its settings",
                    script.file_name()
                ),
            );
        }
        let Some(image) = known.filter(|_| shell.consulted.contains(images::MARKER)) else {
            return;
        };
        let mut names = Vec::from_iter(
            self.environment
                .iter()
                .map(|variable| variable.key.as_str()),
        );
        names.retain(|name| {
            let is_off = matches!(
                setting::value(&self.environment, name),
                Some("" | "no" | "false")
            );
            image.may_read(name) && !shell.consulted.contains(*name) && !is_off
        });
        if !names.is_empty() {
            self.note_unresolved(
                notes,
                &format!(
                    "has {}, whose effect in this image schism does not know",
                    names.join(", ")
                ),
            );
        }
    }
}
