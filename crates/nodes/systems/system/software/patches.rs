//! The files `patches/NAME.patch` of a system, and the parameter that selects them for an
//! installation. `schism install` applies them.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use params::Params;
use regex::Regex;

use crate::folder::Folder;

/// The parameter that selects patches: names separated by commas, or `all`.
pub const PATCH: &str = "patch";
/// Ends the name of a patch's file, also among the digests of an installation.
pub const SUFFIX: &str = ".patch";
/// A `build` script that names this variable applies the selected patches itself, from that file.
pub const VARIABLE: &str = "SCHISM_PATCH";
pub(super) const DIRECTORY: &str = "patches";
const ALL: &str = "all";

/// A unified diff of a system's software.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Patch {
    /// The name of its file, without the suffix.
    pub name: String,
    /// The diff.
    pub text: String,
}

/// The parameter [`PATCH`] names a patch that the system does not have.
#[derive(Debug, thiserror::Error)]
#[error("there is no {DIRECTORY}/{name}{SUFFIX}: choose `{PATCH}` from {}", .known.join(", "))]
pub(super) struct UnknownPatch {
    name: String,
    known: Vec<String>,
}

/// The name of the patch in this file of a system's directory, if it is one.
pub(super) fn name_of(file: &Path) -> Option<&str> {
    let name = file.strip_prefix(DIRECTORY).ok()?.to_str()?;
    name.strip_suffix(SUFFIX).filter(|it| !it.contains('/'))
}

/// The patches of a system's directory.
pub(crate) fn read(folder: &Folder) -> Vec<Patch> {
    let patches = folder.files().filter_map(|(file, content)| {
        Some(Patch {
            name: name_of(file)?.to_owned(),
            text: String::from_utf8_lossy(content).into_owned(),
        })
    });
    patches.collect()
}

/// The parameters with this selection of patches.
pub(crate) fn param(selection: &str) -> Params {
    Params::from_iter([(PATCH.to_owned(), selection.into())])
}

/// The patches that the parameters select, in the order of `all`.
pub(super) fn select(all: &[Patch], params: &Params) -> Result<Vec<Patch>, UnknownPatch> {
    let given = params.iter().find(|it| it.0 == PATCH && !all.is_empty());
    let names = given.and_then(|it| it.1.as_str()).unwrap_or_default();
    let names = BTreeSet::from_iter(names.split(',').map(str::trim).filter(|it| !it.is_empty()));
    let known = Vec::from_iter(all.iter().map(|it| it.name.as_str()).chain([ALL]));
    if let Some(name) = names.iter().find(|it| !known.contains(it)) {
        return Err(UnknownPatch {
            name: (*name).to_owned(),
            known: known.into_iter().map(str::to_owned).collect(),
        });
    }
    let is_selected = |it: &&Patch| names.contains(ALL) || names.contains(it.name.as_str());
    Ok(all.iter().filter(is_selected).cloned().collect())
}

/// The value of the parameter that selects these patches.
pub(super) fn selection(patches: &[Patch]) -> String {
    Vec::from_iter(patches.iter().map(|it| it.name.as_str())).join(",")
}

/// Whether a shell script has [`VARIABLE`] as a whole word outside its comments.
pub(super) fn names_variable(script: &str) -> bool {
    static QUOTED_OR_COMMENT: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"(?s)(\\.|'[^']*'|"(?:\\.|[^"\\])*")|(?:^|[\s;&|(])#[^\n]*"#)
            .expect("a valid pattern")
    });
    let code = QUOTED_OR_COMMENT.replace_all(script, "$1");
    code.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .any(|word| word == VARIABLE)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_comment_or_a_longer_name_is_no_use_of_the_variable() {
        for (script, expected) in [
            ("# $SCHISM_PATCH\nmake # SCHISM_PATCH", false),
            ("echo $SCHISM_PATCHES", false),
            ("# It's needed.\npatch <\"${SCHISM_PATCH}\"", true),
            ("echo ' #' \" #\" $#; patch <$SCHISM_PATCH", true),
        ] {
            assert_eq!(super::names_variable(script), expected, "{script}");
        }
    }
}
