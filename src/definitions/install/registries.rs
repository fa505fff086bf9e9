//! Fetches packages with the user's Maven, conda, pip, npm and Go, and so with their mirrors and
//! credentials.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use serde::Deserialize;

use super::digests::{Digests, digests_of_files};
use super::error::{InstallError, io_error_at};
use super::tools::{self, Workspace};

/// Copies artifacts and their run-time dependencies into `jars`.
pub(super) fn maven(workspace: &Workspace, entries: &[String]) -> Result<Digests, InstallError> {
    let mut mvn = tools::find(&["mvn"], "install Maven (`apt install maven`)")?;
    let pom = workspace.dir.join("pom.xml");
    fs::write(&pom, render_pom(entries)).map_err(io_error_at(&pom))?;
    mvn.current_dir(&workspace.dir).args([
        "--batch-mode",
        // Maven would remember for a day that a version was missing.
        "--update-snapshots",
        "-Dstyle.color=never",
        "dependency:copy-dependencies",
        "-DincludeScope=runtime",
        "-DoutputDirectory=jars",
    ]);
    workspace.run(&format!("Maven: {}", entries.join(" ")), &mut mvn)?;
    digests_of_files(&workspace.dir.join("jars"))
}

/// Entries contain no characters that XML would have to escape.
fn render_pom(entries: &[String]) -> String {
    let elements = |entry: &str| {
        let parts = ["groupId", "artifactId", "version"]
            .iter()
            .zip(entry.split(':'));
        parts.fold(String::new(), |xml, (tag, text)| {
            xml + &format!("<{tag}>{text}</{tag}>")
        })
    };
    let mut exclusions = String::new();
    let mut dependencies = String::new();
    for excluded in entries.iter().filter_map(|entry| entry.strip_prefix('!')) {
        let _ = write!(exclusions, "<exclusion>{}</exclusion>", elements(excluded));
    }
    for entry in entries.iter().filter(|entry| !entry.starts_with('!')) {
        let entry = elements(entry);
        let _ = write!(
            dependencies,
            "<dependency>{entry}<exclusions>{exclusions}</exclusions></dependency>"
        );
    }
    format!(
        "<project><modelVersion>4.0.0</modelVersion>{}<dependencies>{dependencies}</dependencies></project>\n",
        elements("schism:installation:1")
    )
}

/// Creates an environment in `conda`.
pub(super) fn conda(workspace: &Workspace, specs: &[String]) -> Result<Digests, InstallError> {
    #[derive(Deserialize)]
    struct Record {
        r#fn: String,
        sha256: String,
    }
    let names = ["micromamba", "mamba", "conda"];
    let mut conda = tools::find(
        &names,
        "install it, mamba or conda (https://conda-forge.org/download)",
    )?;
    let prefix = workspace.dir.join("conda");
    conda.args([
        "create",
        "--yes",
        "--override-channels",
        "--channel",
        "conda-forge",
        "--prefix",
    ]);
    workspace.run(
        &format!("conda-forge: {}", specs.join(" ")),
        conda.arg(&prefix).args(specs),
    )?;
    workspace.link_programs("conda/bin")?;
    let records = prefix.join("conda-meta");
    let entries = fs::read_dir(&records).map_err(io_error_at(&records))?;
    let records = entries.flatten().filter_map(|entry| {
        let record: Record = serde_json::from_slice(&fs::read(entry.path()).ok()?).ok()?;
        Some((record.r#fn, record.sha256))
    });
    Ok(records.collect())
}

/// Installs wheels and their dependencies into `python`.
pub(super) fn pypi(
    workspace: &Workspace,
    requirements: &[String],
) -> Result<Digests, InstallError> {
    let python = workspace.python.filter(|path| Path::new(path).is_file());
    let pip = |arguments: &[&str]| {
        let mut pip = tools::find(&["pip3", "pip"], "install pip (`apt install python3-pip`)")?;
        // The user's settings may ask for what `--target` excludes.
        pip.env("PIP_USER", "0").env("PIP_REQUIRE_VIRTUALENV", "0");
        if let Some(python) = &python {
            pip.env("PIP_PYTHON", python);
        }
        pip.current_dir(&workspace.dir)
            .arg("--disable-pip-version-check")
            .args(arguments);
        Ok::<_, InstallError>(pip)
    };
    let step = format!("PyPI: {}", requirements.join(" "));
    workspace.run(
        &step,
        pip(&["wheel", "--wheel-dir", "wheels"])?.args(requirements),
    )?;
    let wheels = workspace.dir.join("wheels");
    let digests = digests_of_files(&wheels)?;
    let mut install = pip(&["install", "--no-deps", "--no-index", "--target", "python"])?;
    install.args(digests.keys().map(|name| wheels.join(name)));
    workspace.run("unpacking the wheels", &mut install)?;
    fs::remove_dir_all(&wheels).map_err(io_error_at(&wheels))?;
    workspace.link_programs("python/bin")?;
    Ok(digests)
}

/// Installs packages and their dependencies into `node_modules`. Their digests are those of npm's
/// lock file, which is then removed, because it has the address of the user's registry.
pub(super) fn npm(workspace: &Workspace, packages: &[String]) -> Result<Digests, InstallError> {
    #[derive(Deserialize)]
    struct LockFile {
        packages: std::collections::BTreeMap<String, Package>,
    }
    #[derive(Deserialize)]
    struct Package {
        version: Option<String>,
        integrity: Option<String>,
    }
    let mut npm = tools::find(&["npm"], "install npm (`apt install npm`)")?;
    npm.current_dir(&workspace.dir).args([
        "install",
        "--prefix=.",
        "--global=false",
        "--save",
        "--package-lock",
        "--lockfile-version=3",
        "--install-links",
        "--no-audit",
        "--no-fund",
    ]);
    workspace.run(&format!("npm: {}", packages.join(" ")), npm.args(packages))?;
    workspace.link_programs("node_modules/.bin")?;
    let path = workspace.dir.join("package-lock.json");
    let lock = fs::read(&path).and_then(|json| Ok(serde_json::from_slice(&json)?));
    let lock: LockFile = lock.map_err(io_error_at(&path))?;
    for path in [path, workspace.dir.join("node_modules/.package-lock.json")] {
        if path.exists() {
            fs::remove_file(&path).map_err(io_error_at(&path))?;
        }
    }
    let digests = lock.packages.into_iter().filter_map(|(dir, package)| {
        let name = dir.rsplit_once("node_modules/")?.1.replace('/', "_");
        Some((format!("{name}@{}", package.version?), package.integrity?))
    });
    Ok(digests.collect())
}

/// Runs `go` in the client's module, and returns its output.
pub(super) fn run_go(
    workspace: &Workspace,
    step: &str,
    arguments: &[&str],
    modules: &[String],
) -> Result<String, InstallError> {
    let mut go = tools::find(&["go"], "install Go (https://go.dev/dl)")?;
    go.current_dir(workspace.dir.join("build"));
    workspace.run(step, go.args(arguments).args(modules))
}

/// Gives the client a `go.mod` if it has none, and points that to the copy of schism's module.
pub(super) fn prepare_go_module(workspace: &Workspace) -> Result<(), InstallError> {
    let path = workspace.dir.join("build/go.mod");
    if !path.exists() {
        run_go(
            workspace,
            "creating a Go module",
            &["mod", "init", "client"],
            &[],
        )?;
    }
    let text = fs::read_to_string(&path).map_err(io_error_at(&path))?;
    if has_go_package(workspace) && !text.lines().any(systems::replaces_go_module) {
        let edit = [
            "mod",
            "edit",
            "-require=schism@v0.0.0",
            "-replace=schism=./schism",
        ];
        run_go(workspace, "adding schism's Go module", &edit, &[])?;
    }
    Ok(())
}

/// Whether the client has a copy of schism's Go module.
pub(super) fn has_go_package(workspace: &Workspace) -> bool {
    workspace.dir.join("build/schism/go.mod").exists()
}

/// Adds modules, and whatever else the client imports, to the module in `build`. Their digests are
/// those of `go.sum`.
pub(super) fn go(workspace: &Workspace, modules: &[String]) -> Result<Digests, InstallError> {
    let build = workspace.dir.join("build");
    let run = |step: &str, arguments: &[&str], modules: &[String]| {
        run_go(workspace, step, arguments, modules)
    };
    prepare_go_module(workspace)?;
    run(&format!("Go: {}", modules.join(" ")), &["get"], modules)?;
    run("Go: the client's other imports", &["get", "./..."], &[])?;
    let sums = build.join("go.sum");
    let sums = fs::read_to_string(&sums).map_err(io_error_at(&sums))?;
    let digests = sums
        .lines()
        .filter_map(|line| match Vec::from_iter(line.split(' '))[..] {
            [module, version, digest] if !version.ends_with("/go.mod") => Some((
                format!("{}@{version}", module.replace('/', "_")),
                digest.to_owned(),
            )),
            _ => None,
        });
    Ok(digests.collect())
}
