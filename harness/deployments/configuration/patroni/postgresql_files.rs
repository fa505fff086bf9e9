//! Reads PostgreSQL's own files, which Patroni leaves in effect.

use std::path::Path;
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::super::reader::Reader;
use super::super::{NoteKind, Setting, Source, nested, setting};
use super::{AUTO_FILE, BASE_FILE, HBA_FILE, nest, string};

pub const NAMES: [&str; 3] = [
    "postgresql.base.conf",
    "postgresql.auto.conf",
    "pg_hba.conf",
];

/// The settings of the files that a member's own `settings` lead to.
pub fn read(reader: &mut Reader<'_>, settings: &[Setting]) -> Result<Vec<Setting>, SpecError> {
    let [base_name, auto_name, hba_name] = NAMES;
    let data_dir = setting::value(settings, "postgresql.data_dir").unwrap_or_default();
    let config_dir = setting::value(settings, "postgresql.config_dir").unwrap_or(data_dir);
    let base = match setting::last(settings, "postgresql.custom_conf") {
        Some(path) => {
            let found = reader.open_all(path, path.value.expose())?.pop();
            if found.is_none() {
                reader.note(NoteKind::Unresolved, "PostgreSQL reads the file of postgresql.custom_conf, which was not found. Copy it from the server.");
            }
            found
        }
        None => reader.open_in(config_dir, base_name)?,
    };
    let mut found = Vec::new();
    for (file, parent) in [
        (base, BASE_FILE),
        (reader.open_in(data_dir, auto_name)?, AUTO_FILE),
    ] {
        if let Some(file) = file {
            found.extend(nest(parameters(reader, &file)?, parent));
        }
    }
    if let Some(file) = reader.open_in(config_dir, hba_name)? {
        let rule = |(line, text)| {
            Setting::new(format!("{HBA_FILE}[{line}]"), text).at(file.place(line, line))
        };
        found.extend(file.lines().map(rule));
    }
    Ok(found)
}

/// The settings of a file in the syntax of `postgresql.conf`, with those that it includes.
fn parameters(reader: &mut Reader<'_>, file: &Source) -> Result<Vec<Setting>, SpecError> {
    static LINE: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^([\w.]+)[\s=]+(?:'((?:[^'\\]|''|\\.)*)'|([^\s#']+))\s*(?:#.*)?$")
            .expect("a valid pattern")
    });
    let mut settings = Vec::new();
    for (line, text) in file.lines() {
        let found = LINE.captures(text).ok_or_else(|| {
            file.error(line, "expected `name = value`")
                .help("put a value with spaces in single quotes")
        })?;
        let name = found[1].to_lowercase();
        let value = found
            .get(2)
            .or(found.get(3))
            .map_or("", |it| it.as_str())
            .replace("''", "'");
        let pattern = match &*name {
            "include" | "include_if_exists" => value,
            "include_dir" => Path::new(&value)
                .join("*.conf")
                .to_string_lossy()
                .into_owned(),
            _ => {
                settings.push(string(nested::join("", &name), value).at(file.place(line, line)));
                continue;
            }
        };
        let included = reader.include_if_present(file, line, &pattern)?;
        if included.is_empty() && (name == "include" || !reader.member.files.are_complete()) {
            let place = file.place(line, line);
            reader.note(NoteKind::Unresolved, format!("PostgreSQL reads further files because of {name} ({place}), and none was found. Copy them from the server, or remove the line if there are none."));
        }
        for inner in included {
            settings.extend(parameters(reader, &inner)?);
        }
    }
    Ok(settings)
}
