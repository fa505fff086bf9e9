//! The registry of history formats, one file each, and format autodetection.

mod awdit;
mod edn;
mod etcd;
mod jepsen;
mod json;
mod log;
mod plume;
mod schism;

use std::path::Path;

pub use crate::format::{Format, Options, Read};

use crate::directory::{HistoryLocation, ResultsFile};
use crate::error::Error;
use crate::format::Reader;
use crate::history::History;
use crate::mapping::{self, Mapping};
use crate::source::Source;
use crate::syntax::excerpt;

/// All formats. Autodetection picks the first that recognizes the input.
static READERS: &[&dyn Reader] = &[
    &schism::Schism,
    &jepsen::Jepsen,
    &etcd::Etcd,
    &json::Json,
    &edn::Edn,
    &log::Log,
    &awdit::Awdit,
    &plume::Plume,
];

/// All formats, in the order in which they are tried.
pub fn formats() -> impl Iterator<Item = &'static dyn Format> + Clone {
    READERS.iter().map(|&reader| reader as &dyn Format)
}

/// Reads a history file, or the history in the directory of a run or of a Jepsen test.
///
/// # Errors
/// [`Error::Io`] if the file cannot be read, and the errors of [`read_bytes`].
pub fn read_path(path: &Path) -> Result<Read, Error> {
    read_path_with(path, &Options::default())
}

/// Reads a history file with the given options.
///
/// # Errors
/// The errors of [`read_path`], and [`Error::Unrecognised`] if the format name is unknown.
pub fn read_path_with(path: &Path, options: &Options) -> Result<Read, Error> {
    read_path_mapped(path, options, &Mapping::default())
}

/// Reads a history file, and translates its functions and fields.
///
/// # Errors
/// The errors of [`read_path_with`], and [`Error::Unrecognised`] if the mapping does not fit the
/// history.
pub fn read_path_mapped(path: &Path, options: &Options, mapping: &Mapping) -> Result<Read, Error> {
    let options = &Options {
        independent: options
            .independent
            .or(mapping.has_key_rule().then_some(false)),
        ..options.clone()
    };
    let file = match HistoryLocation::find(path)? {
        HistoryLocation::File(file) => file,
        HistoryLocation::Clients(files) => {
            return apply_mapping(etcd::read_client_files(&files, options)?, mapping);
        }
    };
    let source = Source::open(&file)?;
    let Some(results) = ResultsFile::detect(&file, source.buffered()) else {
        return read_source(source, options, mapping);
    };
    let (history, note) = results.sibling_history(&file)?;
    let mut read = read_source(Source::open(&history)?, options, mapping)?;
    read.notes.push(note);
    Ok(read)
}

/// Reads a history from memory.
///
/// # Errors
/// [`Error::Unrecognised`] if the input is in no known format, [`Error::Header`] if the first line
/// is not a header of a known version, [`Error::Malformed`] if an event is invalid or contradicts
/// earlier ones.
pub fn read_bytes(bytes: &[u8]) -> Result<Read, Error> {
    read_bytes_with(bytes, &Options::default())
}

/// Reads a history from memory with the given options.
///
/// # Errors
/// The same as for [`read_bytes`].
pub fn read_bytes_with(bytes: &[u8], options: &Options) -> Result<Read, Error> {
    read_source(Source::of_bytes(bytes)?, options, &Mapping::default())
}

fn apply_mapping(mut read: Read, mapping: &Mapping) -> Result<Read, Error> {
    let applied = mapping.apply(&mut read.history);
    read.warnings
        .extend(applied.map_err(|error| Error::Unrecognised(error.to_string()))?);
    mapping::copy_fencing_tokens(&mut read.history);
    crate::classify::rename_final_reads(&mut read.history);
    Ok(read)
}

fn read_source(
    mut source: Source<'_>,
    options: &Options,
    mapping: &Mapping,
) -> Result<Read, Error> {
    let mut readers = READERS.iter().copied();
    let reader = match &options.format {
        Some(name) => {
            let known = format_names();
            let unknown =
                || Error::Unrecognised(format!("unknown format `{name}`; known: {known}"));
            Some(
                readers
                    .find(|reader| reader.name() == name)
                    .ok_or_else(unknown)?,
            )
        }
        None => readers.find(|reader| reader.recognises(source.buffered())),
    };
    source.field_names = mapping.field_names();
    source.set_memory_limit(options.bytes_max);
    let (history, format) = match reader {
        Some(reader) => (reader.read(&mut source, options)?, reader.name()),
        None => (read_as_log(&mut source, options)?, log::Log.name()),
    };
    apply_mapping(Read::new(history, format, source.take_damage()), mapping)
}

/// Reads unrecognized input as a log, whose first operation may come after much other output.
fn read_as_log(source: &mut Source<'_>, options: &Options) -> Result<History, Error> {
    let error = unrecognised_format_error(source.buffered());
    if source.is_at_end() || source.buffered().contains(&0) {
        return Err(error);
    }
    let history = log::Log.read(source, options)?;
    if history.is_empty() {
        Err(error)
    } else {
        Ok(history)
    }
}

fn format_names() -> String {
    let names: Vec<&str> = formats().map(Format::name).collect();
    names.join(", ")
}

fn unrecognised_format_error(text: &[u8]) -> Error {
    if text.is_empty() {
        return Error::Unrecognised("the file is empty; expected a history".to_owned());
    }
    Error::Unrecognised(format!(
        "expected a history in one of the formats {}, found {}",
        format_names(),
        excerpt(text)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_file_is_registered() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("formats");
        let mut files: Vec<String> = std::fs::read_dir(directory)
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .map(|path| path.file_stem().unwrap().display().to_string())
            .collect();
        files.sort();
        let mut names: Vec<&str> = formats().map(Format::name).collect();
        names.sort_unstable();
        assert_eq!(files, names);
    }
}
