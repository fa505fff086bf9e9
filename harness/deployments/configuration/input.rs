//! Turns what the user gave into members, reads their settings, and accounts for every file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use params::SpecError;

use super::clusters::Wanted;
use super::containers::{compose, manifests};
use super::data::Data;
use super::files::Files;
use super::limits::{self, SETTINGS_MAX};
use super::member::{Configured, Member};
use super::product::{Collected, Product};
use super::products::{PRODUCTS, product_of};
use super::program::Program;
use super::reader::{COPY_RUNNING, Reader, Watched};
use super::setting::{self, Setting};
use super::shell::Shell;
use super::source::{Source, Unfollowed, path_error};
use super::sources::Sources;
use super::system_copy::{Note, NoteKind};
use super::{clusters, indirect, live, unit};

/// A file with one of these endings may have settings, so it matters if it cannot be read.
const SETTINGS_ENDINGS: &[&str] = &[
    "acl",
    "cfg",
    "conf",
    "d",
    "env",
    "properties",
    "service",
    "sh",
    "yaml",
    "yml",
];

/// One cluster, with everything that was read for it.
pub struct Deployment {
    pub product: &'static dyn Product,
    /// The members of the product, and then those of its store.
    pub members: Vec<Configured>,
    pub sources: Sources,
    pub notes: Vec<Note>,
}

/// Where the members come from.
enum Input {
    /// Containers, pods or running processes, of any product.
    Listed(Vec<Member>),
    Collected(Vec<Source>),
}

struct Reading {
    sources: Sources,
    notes: Vec<Note>,
    /// That of the product which is being read.
    data: Data,
    wanted: Wanted,
}

/// Returns `None` if the files have no server of a product that can be copied.
pub fn read_files(paths: &[PathBuf]) -> Result<Option<Deployment>, SpecError> {
    let mut reading = Reading::new(Sources::read(paths)?);
    let mut files = reading.sources.given().to_vec();
    let mut listed = compose::members(&files, &mut reading.sources, &mut reading.notes)?;
    if first_product(&listed).is_none() {
        listed = manifests::members(&files, &mut reading.sources, &mut reading.notes)?;
    }
    if let Some(product) = first_product(&listed) {
        return reading.finish(product, &Input::Listed(listed)).map(Some);
    }
    reading.notes.clear();
    let manifest = files.iter().find(|file| manifests::has_pods(file)).cloned();
    files.retain(|file| !compose::is_compose_file(file) && !manifests::has_pods(file));
    let files = reading.with_written_files(files);
    let recognizes = |product: &&&dyn Product| files.iter().any(|file| product.recognizes(file));
    let Some(&product) = PRODUCTS.iter().find(recognizes) else {
        indirect::refuse(reading.sources.given())?;
        return manifest.map_or(Ok(None), |file| Err(without_server(&file)));
    };
    indirect::refuse_named(reading.sources.given())?;
    let files = without_templates(files, product)?;
    reading.finish(product, &Input::Collected(files)).map(Some)
}

fn without_server(manifest: &Source) -> SpecError {
    if !manifest.text.contains("apiVersion") {
        return manifest
            .error(0, "this manifest has no `apiVersion`")
            .help("add it, or correct its spelling");
    }
    let message =
        "found no container that starts etcd, ZooKeeper, Patroni, Redis with Sentinel or NATS";
    manifest.error(0, message).help(format!(
        "also pass the manifests of any sentinels. If a program of the image starts the server, {COPY_RUNNING}"
    ))
}

pub fn read_running(addresses: &[String]) -> Result<Deployment, SpecError> {
    let mut reading = Reading::new(Sources::default());
    let members = live::members(addresses, &mut reading.notes)?;
    let mut selectors = live::selectors(addresses);
    let mut products = members.iter().map(|member| product_of(member.program));
    let named = products.find(|product| selectors.iter().any(|it| it == product.name()));
    selectors.retain(|it| named.is_none_or(|product| it != product.name()));
    reading.wanted = Wanted::Asked(selectors);
    let Some(product) = named.or(first_product(&members)) else {
        return Err(path_error(
            Path::new(&addresses[0]),
            "found no server of etcd, ZooKeeper, Patroni, Sentinel or NATS",
        )
        .help(
            "also name the hosts of any sentinels. For another product, see `schism docs attach`",
        ));
    };
    reading.finish(product, &Input::Listed(members))
}

/// Redis alone is no cluster that fails over.
fn first_product(members: &[Member]) -> Option<&'static dyn Product> {
    let programs = members.iter().map(|member| member.program);
    programs
        .filter(|program| *program != Program::Redis)
        .min()
        .map(product_of)
}

/// Refuses a template that was named or is the product's, unless its rendered file lies beside it. Forgets the others.
fn without_templates(
    mut files: Vec<Source>,
    product: &dyn Product,
) -> Result<Vec<Source>, SpecError> {
    for file in &files {
        let rendered = file.path.with_extension("");
        let has_rendered =
            rendered != file.path && files.iter().any(|other| other.path == rendered);
        if file.named || (product.recognizes(file) && !has_rendered) {
            file.check_rendered()?;
        }
    }
    files.retain(|file| file.check_rendered().is_ok());
    Ok(files)
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().display().to_string()
}

impl Reading {
    fn new(sources: Sources) -> Reading {
        Reading {
            sources,
            notes: Vec::new(),
            data: Data::default(),
            wanted: Wanted::Likely(Vec::new()),
        }
    }

    /// Replaces each script that installs a server by the files that it writes.
    fn with_written_files(&mut self, files: Vec<Source>) -> Vec<Source> {
        let mut all = Vec::new();
        for file in files {
            let mut written = Vec::new();
            let mut starts_server = false;
            if file.is_script() && file.text.contains(">") {
                let mut scratch = self.sources.clone();
                let mut shell = Shell::new(Files::given(Vec::new()), &mut scratch);
                if shell.read(&file).is_ok() {
                    written.extend(
                        shell
                            .files
                            .written_below(Path::new("/"))
                            .into_iter()
                            .map(|(_, file)| file),
                    );
                    starts_server = shell
                        .invocations
                        .iter()
                        .any(|one| Program::of(&one.words).is_some());
                    self.sources.record_places(&shell.assignments);
                }
            }
            let is_configuration =
                |file: &Source| PRODUCTS.iter().any(|product| product.recognizes(file));
            if starts_server || !written.iter().any(is_configuration) {
                all.push(file);
            } else {
                all.extend(written);
            }
        }
        all
    }

    fn finish(
        mut self,
        product: &'static dyn Product,
        input: &Input,
    ) -> Result<Deployment, SpecError> {
        let mut members = self.read_product(product, input)?;
        if members.is_empty() {
            return Err(path_error(
                Path::new(product.name()),
                "none of these servers has a vote",
            )
            .help("name the hosts of the voting members"));
        }
        self.note_on_cluster(&members);
        self.notes
            .extend(std::mem::take(&mut self.data).notes(true));
        let store = product.store(&members).map(product_of);
        if let Some(store) = store {
            // Of several stores, the members name theirs by its port.
            let values = all_settings(&members).map(|setting| setting.value.expose());
            let numbers = values.flat_map(|value| value.split(|c: char| !c.is_ascii_digit()));
            self.wanted = Wanted::Likely(numbers.map(str::to_owned).collect());
            members.extend(self.read_product(store, input)?);
            self.notes.extend(self.data.notes(false));
        }
        if let Input::Listed(all) = input {
            self.note_other_servers(all, &members);
        }
        for Unfollowed { place, what } in self.sources.unfollowed.clone() {
            self.note(NoteKind::Unresolved, format!("The script of {place} uses {what}, which schism does not follow, so the copy may have other settings. To test what really runs, {COPY_RUNNING}."));
        }
        self.account_for_files(product, matches!(input, Input::Collected(_)));
        Ok(Deployment {
            product,
            members,
            sources: self.sources,
            notes: self.notes,
        })
    }

    fn read_product(
        &mut self,
        product: &dyn Product,
        input: &Input,
    ) -> Result<Vec<Configured>, SpecError> {
        let members: Vec<Member> = match input {
            Input::Listed(all) => {
                let own = all
                    .iter()
                    .filter(|member| member.program.product() == product.name());
                own.cloned().collect()
            }
            Input::Collected(files) if files.iter().any(|file| product.recognizes(file)) => product
                .members_in(&mut Collected {
                    files,
                    sources: &mut self.sources,
                    notes: &mut self.notes,
                })?,
            Input::Collected(_) => Vec::new(),
        };
        if let Some(first) = members.first() {
            // Redis and Sentinel may share each host.
            limits::check_members(members.len() / 2, &first.arguments)?;
        }
        let mut read = Vec::new();
        let mut watched = Watched::new();
        // The sentinels say which servers of Redis may be sent a password.
        let mut order = Vec::from_iter(0..members.len());
        order.sort_by_key(|&index| members[index].program == Program::Redis);
        for index in order {
            let mut notes = Vec::new();
            match self.read_member(product, &members[index], &mut notes, &mut watched)? {
                Some(configured) => read.push((index, configured, notes)),
                None => self.notes.append(&mut notes),
            }
        }
        read.sort_by_key(|(index, ..)| *index);
        let all = Vec::from_iter(read.iter().map(|(_, configured, _)| configured.clone()));
        let selected = match input {
            Input::Listed(_) => clusters::select(product, &all, &self.wanted)?,
            Input::Collected(_) => BTreeSet::from_iter(0..all.len()),
        };
        let mut kept = Vec::new();
        for (position, (index, configured, mut notes)) in read.into_iter().enumerate() {
            if selected.contains(&position) {
                self.notes.append(&mut notes);
                self.data.add(product, &members[index], &configured);
                kept.push(configured);
            } else {
                let text = format!(
                    "A server on {} that is no member of this cluster.",
                    configured.name
                );
                self.note(NoteKind::LeftOut, text);
            }
        }
        Ok(kept)
    }

    fn read_member(
        &mut self,
        product: &dyn Product,
        member: &Member,
        notes: &mut Vec<Note>,
        watched: &mut Watched,
    ) -> Result<Option<Configured>, SpecError> {
        self.sources.record_places(&member.arguments);
        let mut reader = Reader::new(member, &mut self.sources, notes);
        reader.watched.clone_from(watched);
        let mut configured = Configured::of(member, product.read(&mut reader)?);
        reader.note_edited_files();
        *watched = reader.watched;
        if reader.is_left_out {
            return Ok(None);
        }
        if !member.host.is_known() {
            configured.name = reader.main_file.unwrap_or_default();
        }
        configured.version = reader.version.or(configured.version);
        configured.fork = reader.fork;
        configured.reported = reader.reported;
        if configured.settings.len() > SETTINGS_MAX {
            let message = format!("a server has more than {SETTINGS_MAX} settings");
            return Err(setting::file_error(&configured.settings, message)
                .help("remove most of those that only repeat others, such as users"));
        }
        self.sources.record_places(&configured.settings);
        Ok(Some(configured))
    }

    /// What only a running cluster tells.
    fn note_on_cluster(&mut self, members: &[Configured]) {
        let found = members.len();
        if let Some(size) = members
            .iter()
            .filter_map(|member| member.reported.members)
            .max()
            .filter(|size| *size > found)
        {
            self.note(NoteKind::Unresolved, format!("The cluster reports {size} members, but only {found} were read. Name the hosts of all, or remove a member that no longer exists."));
        }
        let zones = members.iter().filter_map(|member| {
            Some(format!("{} in {}", member.name, member.host.zone.as_ref()?))
        });
        let mut zones = Vec::from_iter(zones);
        zones.dedup();
        if !zones.is_empty() {
            self.note(
                NoteKind::Limit,
                format!(
                    "The hosts have zones: {}. An assessment takes them over only if all servers have the same settings; otherwise pass `--zones`.",
                    zones.join(", ")
                ),
            );
        }
    }

    fn note(&mut self, kind: NoteKind, text: String) {
        self.notes.push(Note::new(kind, text));
    }

    fn note_other_servers(&mut self, all: &[Member], copied: &[Configured]) {
        for member in all {
            if copied.iter().all(|other| other.program != member.program) {
                let program = member.program;
                self.note(NoteKind::Warning, format!("The servers of {program:?} are not part of the copy. Assess them on their own."));
            }
        }
    }

    /// Decides for every given file whether it was used, is unrelated, or may have settings that the copy lacks.
    fn account_for_files(&mut self, product: &dyn Product, is_collected: bool) {
        let mut unrelated = Vec::new();
        for file in self.sources.given().to_vec() {
            if self.sources.is_used(&file) {
                continue;
            }
            let name = file.path.display();
            let is_of =
                |product: &dyn Product| product.recognizes(&file) && file.check_rendered().is_ok();
            let is_sample = ["sample", "example", ".dynamic"]
                .iter()
                .any(|word| file.name().contains(word));
            let is_wrapper = compose::is_compose_file(&file) || manifests::has_pods(&file);
            if file.named {
                self.note(NoteKind::Unresolved, format!("No server reads {name}, so nothing in it was tested. Leave it out, or also name the unit or the file that leads a server to it."));
            } else if is_sample || !(is_collected || is_wrapper) {
                unrelated.push(file_name(&file.path));
            } else if is_of(product) && !is_wrapper && !unit::is_unit(&file) && !file.is_script() {
                self.note(NoteKind::Unresolved, format!("{name} has settings of this product, but nothing leads a server to it. Name only the files that the servers read."));
            } else if is_wrapper || PRODUCTS.iter().any(|&other| is_of(other)) {
                self.note(NoteKind::Warning, format!("{name} is not part of the copy. If it starts one of these servers, name it instead of its directory."));
            } else {
                unrelated.push(file_name(&file.path));
            }
        }
        for (path, reason) in self.sources.unreadable().to_vec() {
            let has_settings = path.is_dir()
                || path
                    .extension()
                    .is_some_and(|ending| SETTINGS_ENDINGS.iter().any(|known| ending == *known));
            if has_settings && is_collected {
                self.note(NoteKind::Unresolved, format!("{} could not be read: {reason}. Correct that, or name only the files that the servers read.", path.display()));
            } else {
                unrelated.push(file_name(&path));
            }
        }
        if !unrelated.is_empty() {
            self.note(
                NoteKind::LeftOut,
                format!("No setting was taken from {}.", unrelated.join(", ")),
            );
        }
    }
}

/// All settings of these members, one member after the other.
pub fn all_settings(members: &[Configured]) -> impl Iterator<Item = &Setting> {
    members.iter().flat_map(|member| &member.settings)
}
