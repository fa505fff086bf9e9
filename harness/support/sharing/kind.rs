//! Tells programs from other files, by their content. A mode or a name alone makes no program.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::LazyLock;

use regex::bytes::Regex;
use serde::{Deserialize, Serialize};

/// How much of a file is examined.
const HEAD_BYTES: u64 = 64 << 10;
const KEY_STORES: &str = "bks jceks jks keystore keytab p12 pfx pk8 ppk";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// An executable, a shared library, a Java class or a JAR file.
    Compiled,
    /// An executable file that begins with `#!`.
    Script,
    /// A private key or a key store.
    Key,
    Hidden,
    #[serde(other)]
    Data,
}

impl Kind {
    /// The kind of a file of this host. Anything unreadable is data.
    pub fn of_file(path: &Path) -> Kind {
        let mode = path.metadata().map_or(0, |it| it.mode());
        Kind::of(path, mode, &head_of(path))
    }

    pub fn of(path: &Path, mode: u32, content: &[u8]) -> Kind {
        static KEY: LazyLock<Regex> = LazyLock::new(|| {
            let pattern = r"(?-u)PRIVATE KEY( BLOCK)?-----(\s|\\[nr])+([\w+/]{16}|[\w-]+: )";
            Regex::new(pattern).expect("a valid pattern")
        });
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // Other types of ELF files are objects and core dumps.
        let is_native = content.starts_with(b"\x7fELF") && matches!(content.get(16), Some(2 | 3));
        let is_jar = content.starts_with(b"PK")
            && has_extension(path, "jar")
            && !name.ends_with("-sources.jar");
        let is_store = has_extension(path, KEY_STORES) || content.starts_with(b"\xfe\xed\xfe\xed");
        if is_native || is_jar || content.starts_with(b"\xca\xfe\xba\xbe") {
            Kind::Compiled
        } else if (is_store && name != "cacerts") || KEY.is_match(content) {
            Kind::Key
        } else if name.starts_with('.') {
            Kind::Hidden
        } else if mode & 0o100 != 0 && content.starts_with(b"#!") {
            Kind::Script
        } else {
            Kind::Data
        }
    }

    pub fn is_program(self) -> bool {
        matches!(self, Kind::Compiled | Kind::Script)
    }

    pub fn may_be_secret(self) -> bool {
        matches!(self, Kind::Key | Kind::Hidden)
    }

    pub fn description(self) -> &'static str {
        match self {
            Kind::Compiled | Kind::Script => "a program",
            Kind::Key => "a private key or a key store",
            Kind::Hidden => "a hidden file",
            Kind::Data => "not a program",
        }
    }
}

/// The beginning of a regular file; empty for anything else.
pub fn head_of(path: &Path) -> Vec<u8> {
    let mut head = Vec::new();
    if path.is_file() {
        let _ = File::open(path).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head));
    }
    head
}

/// Whether a path has one of these extensions, which spaces separate.
pub fn has_extension(path: &Path, extensions: &str) -> bool {
    (path.extension())
        .is_some_and(|own| extensions.split(' ').any(|it| own.eq_ignore_ascii_case(it)))
}

pub use privacy::hidden_files::is_hidden;

/// Whether this is the name of the data of a version control system.
pub fn is_version_control(name: &std::ffi::OsStr) -> bool {
    let mut names = ".git .hg .svn .bzr .jj .sl .pijul .fslckout _darcs CVS".split(' ');
    names.any(|it| name == it) || has_extension(name.as_ref(), "git")
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub const ELF: &str = "\x7fELF............\x03";
    pub const PEM: &str = "-----BEGIN PRIVATE KEY-----\nAAAAAAAAAAAAAAAAAAAA\n";

    #[test]
    fn an_executable_file_is_a_program_only_by_its_content() {
        for (name, content, kind) in [
            ("server", ELF, Kind::Compiled),
            ("core", "\x7fELF............\x04", Kind::Data),
            ("a.jar", "PK", Kind::Compiled),
            ("a-sources.jar", "PK", Kind::Data),
            ("password.jar", "secret", Kind::Data),
            ("run", "#!/bin/sh", Kind::Script),
            ("run", &format!("#!/bin/sh\n{PEM}"), Kind::Key),
            ("account.json", &format!("{PEM:?}"), Kind::Key),
            ("store.P12", "0", Kind::Key),
            (".envrc", "#!/bin/sh", Kind::Hidden),
        ] {
            assert_eq!(
                Kind::of(name.as_ref(), 0o755, content.as_bytes()),
                kind,
                "{name}"
            );
        }
    }
}
