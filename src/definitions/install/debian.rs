//! Unpacks Debian packages without root and without their dependencies. A version that the host's
//! release lacks is taken from another release on the same mirror.

use std::fs;
use std::process::Command;

use systems::software::versions_agree;

use super::digests::{Digests, digests_of_files};
use super::error::{InstallError, io_error_at};
use super::tools::{self, Workspace};

const RELEASES: &[&str] = &["bookworm", "trixie", "stable", "testing", "sid"];
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

fn apt(program: &str, options: &[String]) -> Result<Command, InstallError> {
    let mut command = tools::find(&[program], "Debian packages need a Debian host")?;
    command.args(options);
    Ok(command)
}

/// Unpacks packages into `debian`.
pub(super) fn unpack(workspace: &Workspace, packages: &[String]) -> Result<Digests, InstallError> {
    let mut options = Vec::new();
    let mut resolved = resolve(workspace, &options, packages);
    if let Err(InstallError::NotInDebian { .. }) = resolved {
        options = list_other_releases(workspace)?;
        resolved = resolve(workspace, &options, packages);
    }
    let resolved = resolved?;
    let downloads = workspace.dir.join("apt/downloads");
    fs::create_dir_all(&downloads).map_err(io_error_at(&downloads))?;
    let mut download = apt("apt-get", &options)?;
    download
        .current_dir(&downloads)
        .arg("download")
        .args(&resolved);
    workspace.run(&format!("Debian: {}", resolved.join(" ")), &mut download)?;
    let digests = digests_of_files(&downloads)?;
    for name in digests.keys() {
        let mut extract = apt("dpkg-deb", &[])?;
        extract
            .arg("--extract")
            .arg(downloads.join(name))
            .arg(workspace.dir.join("debian"));
        workspace.run(&format!("unpacking {name}"), &mut extract)?;
    }
    let state = workspace.dir.join("apt");
    fs::remove_dir_all(&state).map_err(io_error_at(&state))?;
    for programs in [
        "debian/usr/bin",
        "debian/usr/sbin",
        "debian/bin",
        "debian/sbin",
    ] {
        workspace.link_programs(programs)?;
    }
    Ok(digests)
}

/// Finds `PACKAGE=DEBIAN_VERSION` for each `PACKAGE` or `PACKAGE=VERSION`.
fn resolve(
    workspace: &Workspace,
    options: &[String],
    packages: &[String],
) -> Result<Vec<String>, InstallError> {
    let resolve_one = |package: &String| {
        let (name, wanted) = package.split_once('=').unwrap_or((package, ""));
        let mut madison = apt("apt-cache", options)?;
        let table = workspace.run(
            &format!("looking up {name}"),
            madison.args(["madison", name]),
        )?;
        let versions = table.lines().filter_map(|row| row.split('|').nth(1));
        let mut versions = Vec::from_iter(versions.map(str::trim));
        versions.dedup();
        match versions.iter().find(|version| is_build_of(version, wanted)) {
            Some(version) => Ok(format!("{name}={version}")),
            None => Err(InstallError::NotInDebian {
                package: package.clone(),
                known: if versions.is_empty() {
                    "no package of that name".to_owned()
                } else {
                    versions.join(", ")
                },
            }),
        }
    };
    packages.iter().map(resolve_one).collect()
}

/// Whether a Debian version, `EPOCH:UPSTREAM-REVISION`, packages the wanted one.
fn is_build_of(version: &str, wanted: &str) -> bool {
    let without_epoch = version.split_once(':').map_or(version, |(_, rest)| rest);
    wanted.is_empty()
        || version == wanted
        || (without_epoch.starts_with(wanted) && versions_agree(without_epoch, wanted))
}

/// Fetches private package lists from the host's Debian mirror, and returns the options for them.
fn list_other_releases(workspace: &Workspace) -> Result<Vec<String>, InstallError> {
    let mut query = apt("apt-get", &[])?;
    query.args(["indextargets", "--format", "$(REPO_URI)", "Label: Debian"]);
    let mirrors = workspace.run("finding the Debian mirror", &mut query)?;
    let mirror = mirrors.lines().find(|line| line.contains(":/"));
    let Some(mirror) = mirror else {
        // Any package that apt knows shows that its lists are there.
        let mut lookup = apt("apt-cache", &[])?;
        let listed = workspace.run("looking up dpkg", lookup.args(["madison", "dpkg"]))?;
        let output = if listed.contains('|') {
            "    apt has no Debian sources, and this distribution lacks the version: \
                 choose one that it has, or install on Debian"
        } else {
            "    apt has no package lists of Debian: run `apt-get update`"
        };
        return Err(InstallError::Step {
            step: "finding the Debian mirror".to_owned(),
            output: output.to_owned(),
        });
    };
    let state = workspace.dir.join("apt");
    let line =
        |release| format!("deb [signed-by={KEYRING} target=Packages] {mirror} {release} main\n");
    fs::create_dir_all(state.join("lists/partial"))
        .and_then(|()| {
            fs::write(
                state.join("sources.list"),
                String::from_iter(RELEASES.iter().map(line)),
            )
        })
        .map_err(io_error_at(&state))?;
    let state = state.display();
    let options = vec![
        format!("-oDir::Etc::sourcelist={state}/sources.list"),
        "-oDir::Etc::sourceparts=-".to_owned(),
        format!("-oDir::State::lists={state}/lists"),
        format!("-oDir::Cache={state}"),
    ];
    // A mirror may lack some of the releases, and apt keeps the lists of the others.
    let _ = workspace.run(
        "listing other Debian releases",
        apt("apt-get", &options)?.arg("update"),
    );
    Ok(options)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_debian_version_matches_its_upstream_version() {
        for (version, wanted, matches) in [
            ("3.5.16-4", "3.5.16", true),
            ("5:7.0.15-1~deb12u5", "7.0.15", true),
            ("2.10.27-1+b2", "2.10.27-1+b2", true),
            ("3.5.16-4", "3.5.1", false),
            ("3.5-1", "3.5.16", false),
            ("3.5.16-4", "", true),
            ("3.7.0~rc.1-1", "3.7.0", false),
            ("3.7.0~rc.1-1", "3.7", false),
            ("3.7.0~ds1-1", "3.7.0", true),
            ("3.7.0-1~bpo12+1", "3.7.0-1", true),
        ] {
            assert_eq!(
                super::is_build_of(version, wanted),
                matches,
                "{version} {wanted}"
            );
        }
    }
}
