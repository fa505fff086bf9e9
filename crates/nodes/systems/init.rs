//! `schism init`: scaffolds a working system definition and client.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::folder::{DEFINITION_FILE, PYTHON_MODULE};
use crate::modules;
use crate::system::System;

/// A language for which `schism init` can generate a client.
#[derive(Debug, Clone, Copy)]
pub struct Language {
    /// The language's name, such as `python`.
    pub name: &'static str,
    /// The shell command that runs the client.
    client: &'static str,
    /// The Debian package that provides the language.
    package: &'static str,
    files: modules::Files,
    /// The copy of the client package.
    module: modules::Files,
    /// The script with which `schism install` builds a client that needs a registry.
    build: Option<&'static str>,
}

macro_rules! scaffold {
    ($file:literal) => {
        (
            $file,
            include_str!(concat!("../../../clients/scaffold/", $file)),
        )
    };
}

/// The languages with a client template. Clients may be written in any other language too.
pub static LANGUAGES: &[Language] = &[
    Language {
        name: "python",
        client: "python3 client.py",
        package: "python3",
        files: &[scaffold!("client.py")],
        module: &[PYTHON_MODULE],
        build: None,
    },
    Language {
        name: "go",
        // The first process to start builds the client, and rebuilds it after a source change.
        client: r#"flock . sh -c '[ -z "$(find *.go -newer client 2>&1)" ] || go build -o client *.go' && exec ./client"#,
        package: "golang-go",
        files: &[scaffold!("client.go"), scaffold!("go.mod")],
        module: modules::GO,
        build: None,
    },
    Language {
        name: "java",
        client: r#"flock . sh -c '[ -z "$(find *.java -newer Client.class 2>&1)" ] || javac -J-XX:TieredStopAtLevel=1 *.java >&2' && exec java -Xlog:disable -XX:+UseSerialGC -XX:TieredStopAtLevel=1 Client"#,
        package: "default-jdk-headless",
        files: &[scaffold!("Client.java")],
        module: modules::JAVA,
        build: None,
    },
    Language {
        name: "node",
        client: "exec node client.js",
        package: "nodejs",
        files: &[scaffold!("client.js")],
        module: modules::NODE,
        build: None,
    },
    Language {
        name: "rust",
        client: "exec client",
        package: "libgcc-s1",
        files: &[
            scaffold!("client.rs"),
            ("Cargo.toml", scaffold!("Cargo.template.toml").1),
            (".cargo/config.toml", HIDDEN_TARGET),
        ],
        module: modules::RUST,
        build: Some("cargo build --target-dir built && cp built/debug/client . && rm -r built"),
    },
];

const HIDDEN_TARGET: &str =
    "# Every run copies the visible files of a system.\nbuild.target-dir = \".target\"\n";

/// The texts of files, with their paths relative to a system's directory.
pub type Files = Vec<(String, String)>;

impl Language {
    /// The command that runs the client.
    pub fn command(&self) -> &'static str {
        self.client
    }

    /// The table `[software]`; empty unless `schism install` has to build the client.
    pub fn software(&self) -> toml::Table {
        let entries = self
            .build
            .map(|script| [("version", "dev"), ("build", script)]);
        entries
            .into_iter()
            .flatten()
            .map(|(key, text)| (key.to_owned(), text.into()))
            .collect()
    }

    /// The client's source files.
    pub fn files(&self) -> Files {
        self.files
            .iter()
            .chain(self.module)
            .map(|&(name, text)| (name.to_owned(), text.to_owned()))
            .collect()
    }
}

/// The files of a built-in system, with the client modules that they use.
pub fn files_of(system: &System) -> Files {
    let files = system.folder().files();
    let mut files: Files = files
        .map(|(name, text)| {
            (
                name.display().to_string(),
                String::from_utf8_lossy(text).into_owned(),
            )
        })
        .collect();
    if files.iter().any(|(name, _)| name.ends_with(".py")) {
        files.push((PYTHON_MODULE.0.to_owned(), PYTHON_MODULE.1.to_owned()));
    }
    let modules = system.folder().missing_modules();
    files.extend(modules.map(|(name, text)| (name.to_owned(), text.to_owned())));
    files
}

/// Writes the directory of a new system, and returns the paths of its files.
///
/// # Errors
/// The path and the cause. Existing files are never overwritten.
pub fn write(dir: &Path, language: &Language) -> Result<Vec<PathBuf>, (PathBuf, io::Error)> {
    let name = dir
        .file_name()
        .map(|name| name.to_string_lossy().into_owned());
    let name = name.unwrap_or_else(|| "my-system".to_owned());
    let substitute = |text: &str| {
        text.replace("NAME", &name)
            .replace("\"CLIENT\"", &toml_string(language.client))
            .replace("PACKAGE", language.package)
    };
    let mut definition = substitute(include_str!("../../../clients/scaffold/system.toml"));
    if language.build.is_some() {
        let table = format!(
            "# `schism install` builds the client, also after each change.\n[software]\n{}\n[params]",
            language.software()
        );
        // The version is now that of the build.
        definition = (definition.replacen("version = \"{{schism | quote}} --version\"\n", "", 1))
            .replacen("[params]", &table, 1);
    }
    let suite = substitute(include_str!("../../../clients/scaffold/suite.toml"));
    let own = [(DEFINITION_FILE, definition), ("suite.toml", suite)];
    let own = own.into_iter().map(|(file, text)| (file.to_owned(), text));
    write_files(dir, &own.chain(language.files()).collect())
}

/// Writes files into a directory, and returns their paths.
///
/// # Errors
/// The path and the cause. If one of the files exists, none is written.
pub fn write_files(dir: &Path, files: &Files) -> Result<Vec<PathBuf>, (PathBuf, io::Error)> {
    let files: Vec<_> = files
        .iter()
        .map(|(name, text)| (dir.join(name), text))
        .collect();
    if let Some((path, _)) = files
        .iter()
        .find(|(path, _)| path.symlink_metadata().is_ok())
    {
        let error = io::Error::new(io::ErrorKind::AlreadyExists, "already exists");
        return Err((path.clone(), error));
    }
    fs::create_dir_all(dir).map_err(|error| (dir.to_owned(), error))?;
    let mut written = Vec::new();
    for (path, text) in files {
        fs::create_dir_all(path.parent().unwrap_or(dir))
            .and_then(|()| fs::File::create_new(&path))
            .and_then(|mut file| file.write_all(text.as_bytes()))
            .map_err(|error| (path.clone(), error))?;
        written.push(path);
    }
    Ok(written)
}

fn toml_string(line: &str) -> String {
    if line.contains('\'') {
        format!("'''{line}'''")
    } else {
        format!("\"{line}\"")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_template_loads_as_a_system() {
        for language in LANGUAGES {
            let dir = tempfile::tempdir().unwrap();
            let dir = dir.path().join("my-own");
            write(&dir, language).unwrap();
            let system = System::load(&dir).unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(system.name(), "my-own");
            assert!(system.about().starts_with("my-own: a cluster"));
            let line = system.client_line(system.defaults(), "s").unwrap();
            assert_eq!(crate::software::without_preamble(&line), language.client);
            assert!(
                write(&dir, language).is_err(),
                "existing files were overwritten"
            );
        }
    }
}
