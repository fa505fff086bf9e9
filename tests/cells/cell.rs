//! Lists the cells. The first part of each id is its expected outcome; `unverified` means
//! inconclusive because a fault, whose mechanism is broken on purpose, was not verified.

use std::fs;
use std::path::{Path, PathBuf};

use policy::{Exit, Outcome};

pub const ROOT: &str = env!("CARGO_MANIFEST_DIR");

#[derive(Clone)]
pub struct Cell {
    pub file: PathBuf,
    pub suite: String,
    pub id: String,
    system: String,
}

impl Cell {
    pub fn all() -> Vec<Cell> {
        let dirs = ["tests/faults", "tests/verdicts"].map(|dir| Path::new(ROOT).join(dir));
        let entries = dirs.iter().flat_map(|dir| fs::read_dir(dir).unwrap());
        let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
        files.retain(|file| file.extension().is_some_and(|it| it == "toml"));
        files.sort();
        files.iter().flat_map(|file| Cell::all_in(file)).collect()
    }

    fn all_in(file: &Path) -> Vec<Cell> {
        let suite: toml::Table = fs::read_to_string(file).unwrap().parse().unwrap();
        let text = |value: &toml::Value| value.as_str().unwrap().to_owned();
        let cells = suite["cell"].as_array().unwrap().iter().map(|cell| Cell {
            file: file.to_owned(),
            suite: text(&suite["name"]),
            id: text(&cell["id"]),
            system: text(
                cell.get("system")
                    .unwrap_or_else(|| &suite["defaults"]["system"]),
            ),
        });
        let cells: Vec<Cell> = cells.collect();
        for Cell { id, .. } in &cells {
            let selected = cells.iter().filter(|other| other.id.contains(id)).count();
            assert_eq!(
                selected, 1,
                "`--cell {id}` selects other cells too; rename it"
            );
        }
        cells
    }

    /// Whether it needs a real system, Python, FUSE or ptrace on x86-64, as `./test all` provides.
    pub fn needs_packages(&self) -> bool {
        match self.suite.as_str() {
            "triggers" | "verdicts" => false,
            "disk" | "events" | "clock" => true,
            _ => self.system != "conclave",
        }
    }

    pub fn has_broken_fault(&self) -> bool {
        self.id.starts_with("unverified/")
    }

    pub fn outcome(&self) -> Outcome {
        let id = self.id.replace("unverified/", "inconclusive/");
        let named = Outcome::ALL.iter().find(|it| id.starts_with(it.id()));
        *named.expect("the id begins with an outcome")
    }

    pub fn exit_code(&self) -> i32 {
        Exit::of([self.outcome()]) as i32
    }
}
