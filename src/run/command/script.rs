//! The shell script of one execution, which also collects the artifacts that the execution wrote.

use std::path::Path;

use systems::{encryption, quote};

use crate::definitions::suite::UserCommand;

/// The directory on the node in which an execution leaves its files.
pub(super) const OUTPUT_DIR: &str = "command";
pub(super) const OUTPUT: &str = "output.txt";

/// The script prints the index of each artifact pattern that matched a new file.
pub(super) fn script(command: &UserCommand, dir: &Path) -> anyhow::Result<String> {
    let dir = quote(&dir.to_string_lossy());
    let run = quote(&encryption::decrypt(&command.run)?);
    let collect = command
        .artifacts
        .iter()
        .enumerate()
        .map(|(index, pattern)| {
            let (root, below) = split_at_recursion(pattern);
            format!("collect {index} {} {}\n", quote(&root), quote(&below))
        });
    let collect = String::from_iter(collect);
    Ok(format!(
        r#"out="$PWD/{OUTPUT_DIR}" started="$PWD/command.started"
rm -rf "$out"; mkdir "$out"; : >"$started"
export SCHISM_ARTIFACTS="$out" PYTEST_ADDOPTS='--junitxml=$SCHISM_ARTIFACTS/junit.xml'
export GOFLAGS="${{GOFLAGS:-$(sed -n 's/^GOFLAGS=//p' "$HOME/.config/go/env" 2>/dev/null)}} -count=1"
cd {dir}
status=0
/bin/sh -c {run} </dev/null >"$out/{OUTPUT}" 2>&1 || status=$?
IFS=
collect() {{
    for path in $2; do
        [ ! -e "$path" ] || find -H "$path" -type f \( -path "$3" -o -path "$3/*" \) -exec sh -c '
            index=$1 out=$2 started=$3; shift 3
            for file; do
                [ ! "$file" -ot "$started" ] || continue
                case $file in */nodes/c1/{OUTPUT_DIR}/*) continue ;; esac
                to=$out/files/$(printf %s "$file" | sed "s,\.\./,up/,g")
                mkdir -p "${{to%/*}}" && cp "$file" "$to" && echo "$index"
            done' sh "$1" "$out" "$started" {{}} + || true
    done | uniq
}}
{collect}exit $status"#
    ))
}

/// Splits a pattern at its first `**` into a shell pattern, and one for `find -path` below that.
fn split_at_recursion(pattern: &str) -> (String, String) {
    let pattern = Path::new(".").join(pattern).display().to_string();
    match pattern.split_once("/**") {
        Some((root, rest)) => (format!("{root}/"), format!("*{}", rest.replace("**/", "*"))),
        None => (pattern, "*".to_owned()),
    }
}
