//! The client packages in `clients/`, as the files that are put next to a client.

use std::path::Path;
use std::sync::LazyLock;

/// The directory of a package's copy, in the directory of a system.
const PACKAGE_DIR: &str = "schism";

/// The paths and texts of files.
pub(crate) type Files = &'static [(&'static str, &'static str)];

macro_rules! package {
    ($dir:literal: $($file:literal),+) => {
        &[$((concat!("schism/", $file), include_str!(concat!("../../../clients/", $dir, "/", $file)))),+]
    };
}

pub(crate) const GO: Files = package!("go": "schism.go", "go.mod");
pub(crate) const JAVA: Files = package!("java/src/main/java/schism": "Schism.java");
pub(crate) const NODE: Files = package!("node": "schism.js", "schism.d.ts", "package.json");
pub(crate) const RUST: Files =
    package!("rust": "Cargo.toml", "src/lib.rs", "src/protocol.rs", "src/worker.rs");

/// The Go and Java modules as one more file of the client's own package.
static FLAT_GO: LazyLock<String> = LazyLock::new(|| {
    GO[0]
        .1
        .replacen("\npackage schism\n", "\npackage main\n", 1)
});
static FLAT_JAVA: LazyLock<String> =
    LazyLock::new(|| JAVA[0].1.replacen("package schism;\n\n", "", 1));

/// The modules that a system's files use and lack.
pub(crate) fn missing(files: &[(&Path, &[u8])]) -> Vec<(&'static str, &'static str)> {
    let contains = |ending: &str, text: &str| {
        files.iter().any(|(name, bytes)| {
            !name.starts_with(PACKAGE_DIR)
                && name.to_string_lossy().ends_with(ending)
                && memchr::memmem::find(bytes, text.as_bytes()).is_some()
        })
    };
    let mut used = Vec::new();
    if contains(".java", "import schism.") {
        used.extend(JAVA);
    } else if contains(".java", "Schism.serve(") && !contains(".java", "class Schism ") {
        used.push(("Schism.java", FLAT_JAVA.as_str()));
    }
    if contains(".go", "\tServe(") && !contains(".go", "func Serve") {
        used.push(("schism.go", FLAT_GO.as_str()));
    }
    let is_required = ["./schism\"", "./schism'", "./schism/schism.js"]
        .iter()
        .any(|path| contains("js", path));
    let has_line = |ending: &str, is_wanted: fn(&str) -> bool| {
        files.iter().any(|(name, bytes)| {
            name.to_string_lossy().ends_with(ending)
                && String::from_utf8_lossy(bytes).lines().any(is_wanted)
        })
    };
    let is_imported = has_line(".go", imports_go_module) && !has_line("go.mod", replaces_go_module);
    for (is_used, package) in [
        (is_imported || contains("go.mod", "=> ./schism"), GO),
        (is_required, NODE),
        (contains("Cargo.toml", "path = \"schism\""), RUST),
    ] {
        used.extend(package.iter().filter(|_| is_used));
    }
    used.retain(|(file, _)| {
        files
            .iter()
            .all(|(name, _)| !Path::new(file).starts_with(name))
    });
    used
}

/// Whether a line of Go imports the module: alone or in a group, and under any name.
fn imports_go_module(line: &str) -> bool {
    let code = line.split("//").next().unwrap_or_default();
    match Vec::from_iter(code.split_whitespace())[..] {
        ["import" | "import(", ..] => code.contains("\"schism\""),
        [name, "\"schism\""] => name != "return",
        ["\"schism\""] => true,
        _ => false,
    }
}

/// Whether a line of a `go.mod` says where the module is.
pub fn replaces_go_module(line: &str) -> bool {
    line.contains("=>") && line.split_whitespace().find(|&word| word != "replace") == Some("schism")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_import_brings_the_go_module_unless_the_client_has_it_elsewhere() {
        for (code, go_mod, is_added) in [
            ("import \"schism\"", "", true),
            (
                "import (\n\t\"os\"\n\t\"schism\" // the harness\n)",
                "module mine",
                true,
            ),
            ("import (\n\ts \"schism\"\n)", "require schism v0.4.0", true),
            (
                "import \"schism\"",
                "replace schism => /src/clients/go",
                false,
            ),
            ("const user = \"schism\"", "", false),
        ] {
            let files = [("c.go", code), ("go.mod", go_mod)]
                .map(|(name, text)| (Path::new(name), text.as_bytes()));
            assert_eq!(missing(&files) == GO, is_added, "{code}");
        }
    }

    #[test]
    fn a_client_gets_the_form_of_the_module_that_it_uses() {
        for (file, text, module, line) in [
            ("c.go", "\tServe(", "schism.go", "package main"),
            (
                "go.mod",
                "replace schism => ./schism",
                "schism/schism.go",
                "package schism",
            ),
            ("C.java", "Schism.serve(", "Schism.java", ""),
            (
                "C.java",
                "import schism.Schism; Schism.serve(",
                "schism/Schism.java",
                "package schism;",
            ),
            ("c.js", "require('./schism')", "schism/schism.js", ""),
        ] {
            let client = (Path::new(file), text.as_bytes());
            let (name, text) = missing(&[client])[0];
            let package = text.lines().find(|it| it.starts_with("package "));
            assert_eq!((name, package.unwrap_or_default()), (module, line));
            assert!(
                missing(&[client, (Path::new(module), b"")])
                    .iter()
                    .all(|(name, _)| *name != module)
            );
        }
    }
}
