//! Explains a failed installation by a Go that is older than its modules need. Go before 1.21 does
//! not check that, and reports missing packages or syntax errors instead.

use std::fs;
use std::path::Path;

use super::error::InstallError;
use super::tools;

/// An error if the module in `build`, a dependency of it, or one of `modules` needs a newer Go.
pub(super) fn too_old(build: &Path, modules: &[String]) -> Option<InstallError> {
    let own = fs::read_to_string(build.join("go.mod")).ok()?;
    let ask = |arguments: &[&str]| {
        let output = tools::find(&["go"], "")
            .ok()?
            .current_dir(build)
            .args(arguments)
            .output();
        String::from_utf8(output.ok()?.stdout).ok()
    };
    let found = ask(&["env", "GOVERSION"])?;
    let found = found.split_whitespace().next()?.strip_prefix("go")?;
    // An old Go may fail to parse one module, so each is listed separately.
    let patterns = modules.iter().map(String::as_str).chain(["all"]);
    let listed: String = patterns
        .filter_map(|pattern| ask(&["list", "-e", "-m", "-f", "{{.GoVersion}}", pattern]))
        .collect();
    let declared = own
        .lines()
        .filter_map(|line| line.strip_prefix("go ")?.split_whitespace().next());
    let needed = declared
        .chain(listed.lines())
        .max_by_key(|it| numbers(it))?;
    (numbers(needed) > numbers(found)).then(|| InstallError::OldGo {
        needed: needed.to_owned(),
        found: found.to_owned(),
    })
}

/// The leading numbers of a version such as `1.24.1` or `1.25rc1`.
fn numbers(version: &str) -> Vec<u32> {
    let parts = version.split(|c: char| !c.is_ascii_digit());
    parts.map_while(|part| part.parse().ok()).collect()
}
