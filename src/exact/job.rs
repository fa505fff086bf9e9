//! A job: everything that a guest gets besides its image. The executable that wrote a job also reads
//! it, so its format may change between releases. That of [`Task::Stress`] may not, because it also
//! runs in the images of bundles.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

pub use records::result::PLAN;
use regex::bytes::Regex;
use serde::{Deserialize, Serialize};
use systems::scratch::Scratch;
use systems::secrets::Exposure;
use systems::software::{ENVIRONMENT, IN_IMAGES};
use systems::{System, encryption, quote};

use super::archive;
use super::error::{ExactError, error_at};
use crate::definitions::suite::{self, Cell, Derivations, Suite};
use crate::run::systems_with_copy_dirs;

/// The directory of the job's files in the guest.
pub const JOB_DIR: &str = "/run/job";
/// The key of the plan's encrypted values, in the private archive.
const KEY: &str = ".secrets/key";
pub const SETTINGS: &str = ".job.json";

#[derive(Debug, Serialize, Deserialize)]
pub struct Job {
    /// The seed of the guest's kernel.
    pub entropy: u64,
    /// The guest's date, for certificates and `known` entries that expire.
    pub unix_time: i64,
    pub task: Task,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Task {
    Run(CellJob),
    /// Checks that the cell's programs and faults work in the guest.
    Probe(CellJob),
    Stress,
}

/// The settings of a cell that its plan does not have.
#[derive(Debug, Serialize, Deserialize)]
pub struct CellJob {
    pub keep_data: bool,
    compresses_history: bool,
    derivations: Derivations,
    /// The faults to probe beside those of the plan.
    pub further_faults: Vec<String>,
    /// For the system and the resource, a command that prints each secret and variable.
    variables: Vec<BTreeMap<String, String>>,
    /// The system's ports, and a script that selects its installed version.
    pub ports: Vec<u16>,
    pub environment: String,
}

/// The archives of a job.
#[derive(Debug, Clone, Default)]
pub struct PackedJob {
    pub public: Vec<u8>,
    /// The secrets and hidden files, which results must not contain; empty if there are none.
    pub private: Vec<u8>,
}

impl Job {
    /// Reads the job in the guest.
    pub fn read() -> io::Result<Job> {
        Ok(serde_json::from_slice(&fs::read(
            Path::new(JOB_DIR).join(SETTINGS),
        )?)?)
    }
}

impl PackedJob {
    /// A job without a cell.
    pub fn of_task(task: Task) -> Result<PackedJob, ExactError> {
        with_temporary_dir(|dir| {
            Ok(PackedJob {
                public: pack_with_settings(dir, task)?,
                private: Vec::new(),
            })
        })
    }

    /// A job for a cell whose secrets have been fetched. `task` gets the cell's settings.
    pub fn of_cell(
        cell: &Cell,
        seed: u64,
        task: impl FnOnce(CellJob) -> Task,
    ) -> Result<PackedJob, ExactError> {
        let drawn = cell
            .with_drawn_plan(seed)
            .map_err(|error| ExactError::Refused(error.to_string()))?;
        with_temporary_dir(|dir| {
            fs::write(dir.join(PLAN), drawn.to_toml(seed, &[]))?;
            let mut private = archive::builder(Vec::new());
            let mut variables = Vec::new();
            for (system, name) in systems_with_copy_dirs(cell) {
                if !system.is_built_in() {
                    system
                        .folder()
                        .write_to(&dir.join(&name))
                        .map_err(io::Error::other)?;
                }
                variables.push(commands_for_variables(system, &name, &mut private)?);
            }
            add_used_hidden_entries(dir, &mut private)?;
            if !cell.encrypted_values().is_empty() {
                archive::append(&mut private, KEY, encryption::reveal_key().as_bytes())?;
            }
            let installation = cell.system.installation(&cell.system_params).ok().flatten();
            let job = CellJob {
                keep_data: false,
                compresses_history: cell.compresses_history,
                derivations: Derivations::of(cell),
                further_faults: Vec::new(),
                variables,
                ports: cell.system.ports().collect(),
                environment: installation
                    .map(|it| format!("SOFTWARE={IN_IMAGES}/{}; {ENVIRONMENT}", it.key))
                    .unwrap_or_default(),
            };
            Ok(PackedJob {
                public: pack_with_settings(dir, task(job))?,
                private: if private.get_ref().is_empty() {
                    Vec::new()
                } else {
                    private.into_inner()?
                },
            })
        })
    }
}

impl CellJob {
    /// Reads the job's plan in the guest, as a suite of one cell.
    pub fn load_suite(&self) -> io::Result<Suite> {
        if let Ok(key) = fs::read_to_string(Path::new(JOB_DIR).join(KEY)) {
            encryption::use_key(key);
        }
        let mut suite = suite::load(&Path::new(JOB_DIR).join(PLAN))
            .map_err(|error| io::Error::other(error.to_string()))?;
        let cell = suite.cells.first_mut().ok_or(io::ErrorKind::InvalidData)?;
        self.derivations.restore(cell);
        cell.compresses_history = self.compresses_history;
        let systems: [&mut Arc<System>; 2] = [&mut cell.system, &mut cell.resource];
        for (system, variables) in systems.into_iter().zip(&self.variables) {
            for (name, command) in variables {
                // A secret stays masked.
                *system = system
                    .with_variable(name, command.clone(), Exposure::Shown)
                    .map_err(io::Error::other)?;
            }
        }
        Ok(suite)
    }
}

/// The names of the variables whose values a job's public archive has.
pub fn variables_in(job: &[u8]) -> Vec<String> {
    let settings = archive::find(job, SETTINGS).unwrap_or_default();
    let settings: serde_json::Value = serde_json::from_slice(settings).unwrap_or_default();
    let tables = settings["task"]["Run"]["variables"]
        .as_array()
        .into_iter()
        .flatten();
    tables
        .filter_map(|it| it.as_object())
        .flat_map(|it| it.keys().cloned())
        .collect()
}

fn with_temporary_dir(
    pack: impl FnOnce(&Path) -> io::Result<PackedJob>,
) -> Result<PackedJob, ExactError> {
    let packed = Scratch::new().and_then(|dir| pack(dir.path()));
    packed.map_err(error_at(&std::env::temp_dir()))
}

fn pack_with_settings(dir: &Path, task: Task) -> io::Result<Vec<u8>> {
    let job = Job {
        entropy: random::Seed::fresh().number(),
        unix_time: records::results::wall_clock().timestamp(),
        task,
    };
    fs::write(dir.join(SETTINGS), serde_json::to_vec(&job)?)?;
    archive::pack(dir)
}

/// Commands that print in the guest what `[secrets]` and `[environment]` printed on the host.
fn commands_for_variables(
    system: &System,
    dir: &str,
    private: &mut tar::Builder<Vec<u8>>,
) -> io::Result<BTreeMap<String, String>> {
    let definition: toml::Table = system.definition_text().1.parse().unwrap_or_default();
    let names = |table: &str| {
        definition
            .get(table)
            .and_then(|it| it.as_table())
            .into_iter()
            .flat_map(|it| it.keys())
    };
    let value = |name: &str| {
        let mut variables = system.secrets().env().iter();
        let found = variables.find(|it| it.0.eq_ignore_ascii_case(&name.replace('-', "_")));
        found.map_or("", |it| &it.1)
    };
    let mut commands = BTreeMap::new();
    for name in names("environment") {
        commands.insert(name.clone(), format!("printf %s {}", quote(value(name))));
    }
    for name in names("secrets") {
        let file = format!(".secrets/{dir}/{name}");
        archive::append(private, &file, value(name).as_bytes())?;
        commands.insert(
            name.clone(),
            format!("cat {}", quote(&format!("{JOB_DIR}/{file}"))),
        );
    }
    Ok(commands)
}

/// Adds the hidden files and directories that a file of the systems names. In `dir` they are links.
fn add_used_hidden_entries(dir: &Path, private: &mut tar::Builder<Vec<u8>>) -> io::Result<()> {
    let (links, files): (Vec<_>, Vec<_>) = records::inventory::files_below(dir)?
        .into_iter()
        .partition(|name| dir.join(name).is_symlink());
    for link in links {
        let name = regex::escape(&link.file_name().unwrap_or_default().to_string_lossy());
        let mention = Regex::new(&format!(r"(?m)(^|\W){name}\b")).map_err(io::Error::other)?;
        let path = dir.join(&link);
        if files
            .iter()
            .any(|file| fs::read(dir.join(file)).is_ok_and(|text| mention.is_match(&text)))
        {
            if path.is_dir() {
                private.append_dir_all(link, path)?
            } else {
                private.append_path_with_name(path, link)?
            }
        }
    }
    Ok(())
}
