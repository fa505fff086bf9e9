//! The table `[software]` of `system.toml`: the packages that make up one version of a system.
//!
//! The version is the ordinary parameter `version`, so plans, upgrades and controls need nothing
//! else. This module names an installation and finds it on a node; `schism install` creates it.

pub mod patches;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use params::{Params, SpecError};
use sha2::{Digest as _, Sha256};
use toml::Spanned;

pub use self::patches::PATCH;
use self::patches::Patch;
use super::System;
use super::schema::RawSoftware;
use super::services::ErrorAt;
use crate::template::{self, TemplateContext, quote};

/// The parameter that selects the version; empty for the programs of the host.
pub const VERSION: &str = "version";
/// Lists the packages of an installation with their digests. It is written last.
pub const DIGESTS: &str = "digests";
/// The directory of the installations in an image.
pub const IN_IMAGES: &str = "/opt/schism/software";
/// Begins the message of a command whose installation is missing.
pub(crate) const NOT_INSTALLED: &str = "not installed:";
/// Begins the first line of a command that uses an installation.
const PREAMBLE: &str = "for SOFTWARE in ";
const IN_CACHE: &str = "schism/software";

/// One way to install a version: packages by registry, and a build.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Source {
    /// `GROUP:ARTIFACT:VERSION`, or `!GROUP:ARTIFACT` to exclude a dependency.
    pub maven: Vec<String>,
    /// Match specifications for conda-forge.
    pub conda: Vec<String>,
    /// Requirements for pip.
    pub pypi: Vec<String>,
    /// `PACKAGE@VERSION`. An empty list does not count for the key of an installation.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub npm: Vec<String>,
    /// `PACKAGE` or `PACKAGE=VERSION`, with the upstream version.
    pub debian: Vec<String>,
    /// `MODULE@VERSION`.
    pub go: Vec<String>,
    /// The URL of a release archive. Like `checksums`, it does not count for the key if it is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<String>,
    /// The URL of a list that has the archive's digest, as `sha256sum` prints it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checksums: Option<String>,
    /// Digests that must be among those of the downloaded packages.
    pub sha256: Vec<String>,
    /// A shell script that builds the client in a copy of the system's directory.
    pub build: Option<String>,
}

impl Source {
    /// Whether `build` applies the selected patches, as it must to sources that it fetches itself.
    pub fn applies_patches_itself(&self) -> bool {
        self.build
            .as_ref()
            .is_some_and(|it| patches::names_variable(it))
    }

    fn has_source_code(&self) -> bool {
        [&self.pypi, &self.npm, &self.go]
            .iter()
            .any(|it| !it.is_empty())
            || self.packages().next().is_none()
            || self.applies_patches_itself()
    }

    fn packages(&self) -> impl Iterator<Item = &String> {
        [
            &self.maven,
            &self.conda,
            &self.pypi,
            &self.npm,
            &self.debian,
            &self.go,
        ]
        .into_iter()
        .flatten()
        .chain(&self.archive)
    }
}

/// One version of a system's software, installed or not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Installation {
    /// `NAME@VERSION`.
    pub label: String,
    /// The directory below a cache, `NAME/VERSION-HASH`. The hash covers the sources, the files
    /// that they build, and the selected patches.
    pub key: String,
    /// The sources, in the order in which they are tried.
    pub sources: Vec<Source>,
    /// The selected patches.
    pub patches: Vec<Patch>,
}

impl Installation {
    /// The installation's directory on this host.
    pub fn dir(&self) -> PathBuf {
        cache_home().join(IN_CACHE).join(&self.key)
    }

    /// Whether this host has the complete installation.
    pub fn is_installed(&self) -> bool {
        self.dir().join(DIGESTS).is_file()
    }
}

/// The user's cache directory.
pub fn cache_home() -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let home = || std::env::home_dir().unwrap_or_default().join(".cache");
    cache.filter(|path| path.is_absolute()).unwrap_or_else(home)
}

/// A shell command that makes the installation in `$SOFTWARE` take precedence over the host's
/// programs and libraries.
pub const ENVIRONMENT: &str = r#"export SOFTWARE PATH="$SOFTWARE/build:$SOFTWARE/bin:$PATH" CLASSPATH="$SOFTWARE/build:$SOFTWARE/jars/*" PYTHONPATH="$SOFTWARE/python" NODE_PATH="$SOFTWARE/node_modules""#;

/// Splits `NAME@VERSION`. An `@` in the name of a parent directory does not count.
pub fn split_version(text: &str) -> (&str, Option<&str>) {
    match text.rsplit_once('@') {
        Some((name, version)) if !version.contains('/') => (name, Some(version)),
        _ => (text, None),
    }
}

/// A rendered command without the line that finds its installation.
pub(crate) fn without_preamble(command: &str) -> &str {
    match command.split_once('\n') {
        Some((first, rest)) if first.starts_with(PREAMBLE) => rest,
        _ => command,
    }
}

#[derive(Debug, thiserror::Error)]
#[error("`{version}` is not a version: expected letters, digits and `._+-`, such as 3.8.4")]
struct InvalidVersion {
    version: String,
}

fn check_version_syntax(version: &str) -> Result<(), InvalidVersion> {
    let is_valid = version.starts_with(|c: char| c.is_ascii_alphanumeric())
        && version.len() <= 64
        && version
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._+-".contains(c));
    if is_valid {
        Ok(())
    } else {
        Err(InvalidVersion {
            version: version.to_owned(),
        })
    }
}

/// A version without the name of a fork that it begins with: `9.1` for `valkey-9.1`.
pub fn without_fork(version: &str) -> &str {
    match version.split_once('-') {
        Some((name, rest))
            if name.chars().all(|c| c.is_ascii_lowercase())
                && rest.starts_with(|c: char| c.is_ascii_digit()) =>
        {
            rest
        }
        _ => version,
    }
}

/// Whether one version is the other, or the other with more parts: 3.5 and 3.5.16. Debian's
/// prerelease 3.7.0~rc.1 is neither 3.7.0 nor 3.7.
pub fn versions_agree(one: &str, other: &str) -> bool {
    let extends = |long: &str, short: &str| {
        long.strip_prefix(short).is_some_and(|rest| {
            let after_numbers = rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
            // `~` also marks repackaged sources and, in a revision, backports.
            let is_prerelease = after_numbers.strip_prefix('~').is_some_and(|tag| {
                !tag.starts_with("ds") && !tag.starts_with("dfsg") && !short.contains('-')
            });
            !rest.starts_with(|c: char| c.is_ascii_digit()) && !is_prerelease
        })
    };
    extends(one, other) || extends(other, one)
}

impl RawSoftware {
    /// Validates the table, and returns the defaults with the parameter `version`.
    pub(super) fn add_version_param(
        table: &Spanned<RawSoftware>,
        defaults: &Params,
        at: ErrorAt<'_>,
    ) -> Result<Params, SpecError> {
        let software = table.get_ref();
        let declares = |name: &str| defaults.iter().any(|(other, _)| other == name);
        if declares(VERSION) {
            let message = "`[software]` declares the parameter `version`".to_owned();
            return Err(at(table.span(), message).help("move its default here from `[params]`"));
        }
        if let Some(name) = software
            .replaced_by
            .iter()
            .find(|it| !declares(it.get_ref()))
        {
            let message = format!("unknown parameter `{}`", name.get_ref());
            return Err(at(name.span(), message).help("declare it in `[params]`"));
        }
        for other in &software.alternatives {
            let it = other.get_ref();
            let is_nested = !it.replaced_by.is_empty() || !it.alternatives.is_empty();
            if is_nested || it.version.is_some() || it.client_only {
                let message = "an alternative has only packages, `sha256` and `build`";
                return Err(at(other.span(), message.to_owned()));
            }
        }
        if let Some(version) = &software.version {
            check_version_syntax(version.get_ref())
                .map_err(|error| at(version.span(), error.to_string()))?;
        }
        let default = software.version.as_ref().map_or("", |it| it.get_ref());
        Ok(defaults.merged(&version_param(default)))
    }
}

/// The parameters that select this version.
pub fn version_param(version: &str) -> Params {
    Params::from_iter([(VERSION.to_owned(), version.into())])
}

impl System {
    /// Whether the system has the table `[software]`.
    pub fn is_installable(&self) -> bool {
        self.software.is_some()
    }

    /// Whether a selected version is that of the servers, and not only of the client's libraries.
    pub fn installs_servers(&self) -> bool {
        self.software
            .as_ref()
            .is_some_and(|table| !table.get_ref().client_only)
    }

    /// Copies the system with another default version, as `NAME@VERSION` selects it.
    ///
    /// # Errors
    /// The system has no `[software]`, or the version is malformed.
    pub fn at_version(&self, version: &str) -> Result<Arc<System>, String> {
        if !self.is_installable() {
            return Err(format!(
                "{} has no versions to choose from: its system.toml lacks `[software]`",
                self.name
            ));
        }
        check_version_syntax(version).map_err(|error| error.to_string())?;
        Ok(Arc::new(System {
            defaults: self.defaults.merged(&version_param(version)),
            ..self.clone()
        }))
    }

    /// The parameters that select `NAME@VERSION` of this system.
    ///
    /// # Errors
    /// The text names another system or no version.
    pub fn params_for_release(&self, text: &str) -> Result<Params, String> {
        let is_this = |name: &str| {
            let last = Path::new(name).file_name();
            name == "." || last.is_some_and(|last| *last == *self.name)
        };
        match split_version(text) {
            (name, Some(version)) if is_this(name) => {
                self.at_version(version).map(|_| version_param(version))
            }
            _ => Err(format!("expected {}@VERSION, found `{text}`", self.name)),
        }
    }

    /// The version that these parameters select; `None` if they need no installation.
    pub fn selected_version<'p>(&self, params: &'p Params) -> Option<&'p str> {
        let software = self.software.as_ref()?.get_ref();
        let value = |name: &str| Some(params.iter().find(|(other, _)| *other == name)?.1);
        let is_set = |name: &Spanned<String>| value(name.get_ref()).is_some_and(|it| it != "");
        let version = value(VERSION)?.as_str().filter(|it| !it.is_empty());
        version.filter(|_| !software.replaced_by.iter().any(is_set))
    }

    /// Checks that the version which the system reports is the selected one.
    ///
    /// # Errors
    /// The two versions, with a remedy.
    pub fn check_version(&self, params: &Params, reported: &str) -> Result<(), String> {
        match self.selected_version(params) {
            Some(wanted)
                if self.version.is_some()
                    && !versions_agree(wanted, reported)
                    && !versions_agree(without_fork(wanted), reported) =>
            {
                Err(format!(
                    "version {wanted} is selected, but the system reports {reported}: if a parameter \
                     such as `bin` names another program, remove it or set `version = \"\"`"
                ))
            }
            _ => Ok(()),
        }
    }

    /// The installation that these parameters need, if any.
    ///
    /// # Errors
    /// The version is malformed, `[software]` cannot be rendered for it, or a patch is unknown or has
    /// no source code to change.
    pub fn installation(&self, params: &Params) -> Result<Option<Installation>, SpecError> {
        let Some(table) = &self.software else {
            return Ok(None);
        };
        let patches = patches::select(&self.patches, params)
            .map_err(|error| self.error_at(table.span(), error.to_string()))?;
        let Some(version) = self.selected_version(params) else {
            let message =
                "a patch applies only to installed software: select a version, or remove `patch`";
            return if patches.is_empty() {
                Ok(None)
            } else {
                Err(self.error_at(table.span(), message))
            };
        };
        check_version_syntax(version)
            .map_err(|error| self.error_at(table.span(), error.to_string()))?;
        let alternatives = table.get_ref().alternatives.iter();
        let written = [table].into_iter().chain(alternatives);
        let mut sources = Vec::new();
        for raw in written.map(Spanned::get_ref) {
            let source = self.render_source(raw, version)?;
            // A source whose packages all render as nothing does not have this version.
            let lists = [
                &raw.maven,
                &raw.conda,
                &raw.pypi,
                &raw.npm,
                &raw.debian,
                &raw.go,
            ];
            let only_builds = lists.iter().all(|list| list.is_empty())
                && raw.archive.is_none()
                && (source.build.as_ref()).is_some_and(|script| !script.trim().is_empty());
            if only_builds || source.packages().next().is_some() {
                sources.push(source);
            }
        }
        if sources.is_empty() {
            let error = self.error_at(table.span(), format!("no package for version {version}"));
            return Err(error.help(
                "list some in `maven`, `conda`, `pypi`, `npm`, `debian` or `go`, or only write `build`",
            ));
        }
        sources.retain(|source| patches.is_empty() || source.has_source_code());
        if sources.is_empty() {
            let message =
                "the packages of `maven`, `conda` and `debian` have no source code to patch";
            return Err(self.error_at(table.span(), message).help(format!(
                "fetch the sources in `build`, and run `patch -p1 <\"${}\"` there",
                patches::VARIABLE
            )));
        }
        Ok(Some(Installation {
            label: format!("{}@{version}", self.name),
            key: self.installation_key(version, &sources, &patches),
            sources,
            patches,
        }))
    }

    fn installation_key(&self, version: &str, sources: &[Source], patches: &[Patch]) -> String {
        let mut hash = Sha256::new();
        // An archive is one more place to get the same release, so it keeps earlier installations valid.
        let mut counted = Vec::from_iter(sources.iter().filter(|it| it.archive.is_none()));
        if counted.is_empty() {
            counted.extend(sources);
        }
        hash.update(serde_json::to_vec(&counted).unwrap_or_default());
        if sources.iter().any(|source| source.build.is_some()) {
            let ignores_patches =
                !self.patches.is_empty() && !self.builds_from_patch_files(sources);
            let is_unused = |file: &Path| ignores_patches && patches::name_of(file).is_some();
            hash.update(self.folder.digest_of_sources(is_unused));
        }
        if !patches.is_empty() {
            hash.update(serde_json::to_vec(patches).unwrap_or_default());
        }
        let hash = hash.finalize();
        let hash = hex::encode(&hash[..6]);
        let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
        let name: String = self.name.chars().map(plain).collect();
        format!("{name}/{version}-{hash}")
    }

    /// Whether a build script names the directory of the patches, and so may read unselected ones.
    fn builds_from_patch_files(&self, sources: &[Source]) -> bool {
        let is_script = |file: &Path| file.extension().is_none_or(|it| it == "sh");
        let files = self.folder.files().filter(|it| is_script(it.0));
        let files = files.filter_map(|it| str::from_utf8(it.1).ok());
        let mut scripts = files.chain(sources.iter().filter_map(|it| it.build.as_deref()));
        scripts.any(|it| it.contains(patches::DIRECTORY))
    }

    /// The meaning of a parameter, if it is the one that selects patches.
    pub(crate) fn describe_patch_param(&self, name: &str) -> Option<String> {
        let names = patches::selection(&self.patches);
        (name == PATCH && !names.is_empty())
            .then(|| format!("the patches to apply: `all`, or some of `{names}`"))
    }

    /// The installations of the system that this host has, for its current definition.
    pub fn installations(&self) -> Vec<Installation> {
        let at = |version: &str, selection: &str| {
            let params = version_param(version).merged(&patches::param(selection));
            self.installation(&params).ok().flatten()
        };
        let parent = at("0", "").and_then(|any| any.dir().parent()?.read_dir().ok());
        let found = parent.into_iter().flatten().flatten().filter_map(|entry| {
            let digests = std::fs::read_to_string(entry.path().join(DIGESTS)).ok()?;
            let applied = digests
                .lines()
                .filter_map(|it| it.split_once("  ")?.1.strip_suffix(patches::SUFFIX));
            let selection = Vec::from_iter(applied).join(",");
            let installation = at(entry.file_name().to_str()?.rsplit_once('-')?.0, &selection)?;
            (installation.dir() == entry.path()).then_some(installation)
        });
        found.collect()
    }

    /// Renders a source for a version. An entry that renders as nothing is left out.
    fn render_source(&self, raw: &RawSoftware, version: &str) -> Result<Source, SpecError> {
        let context = TemplateContext {
            member: None,
            server: None,
            cluster: &[],
            ports: &[],
            schism: "schism",
        };
        let params = version_param(version);
        let render = |text: &Spanned<String>| {
            let names = BTreeMap::from([("arch".to_owned(), release_architecture().into())]);
            template::render(text.get_ref(), context, &params, names)
                .map_err(|error| self.error_at(text.span(), error.message))
        };
        let render_all = |entries: &[Spanned<String>], is_valid: fn(&str) -> bool, form: &str| {
            let mut packages = Vec::new();
            for entry in entries {
                let package = render(entry)?.trim().to_owned();
                if package.is_empty() {
                    continue;
                }
                if package.starts_with('-') || !is_valid(&package) {
                    let message = format!("expected {form}, found `{package}`");
                    return Err(self.error_at(entry.span(), message));
                }
                packages.push(package);
            }
            Ok(packages)
        };
        let render_url = |entry: &Option<Spanned<String>>| {
            let is_url = |text: &str| text.starts_with("https://") || text.starts_with("http://");
            render_all(entry.as_slice(), is_url, "an HTTP or HTTPS URL").map(|mut all| all.pop())
        };
        if let Some(archive) = &raw.archive
            && raw.checksums.is_none()
            && raw.sha256.is_empty()
        {
            let error = self.error_at(archive.span(), "nothing verifies this archive");
            return Err(error.help("add `checksums` or `sha256`"));
        }
        Ok(Source {
            archive: render_url(&raw.archive)?,
            checksums: render_url(&raw.checksums)?,
            maven: render_all(&raw.maven, is_maven_entry, "GROUP:ARTIFACT:VERSION")?,
            conda: render_all(&raw.conda, |_| true, "PACKAGE=VERSION")?,
            pypi: render_all(&raw.pypi, |_| true, "PACKAGE==VERSION")?,
            npm: render_all(&raw.npm, |_| true, "PACKAGE@VERSION")?,
            debian: render_all(&raw.debian, |it| !it.contains(' '), "PACKAGE=VERSION")?,
            go: render_all(&raw.go, |it| it.contains('@'), "MODULE@VERSION")?,
            sha256: raw.sha256.clone(),
            build: raw.build.as_ref().map(render).transpose()?,
        })
    }

    /// Renders the table for a sample version, so that its errors show before any is selected.
    pub(super) fn validate_software(&self) -> Result<(), SpecError> {
        let Some(table) = &self.software else {
            return Ok(());
        };
        let alternatives = table.get_ref().alternatives.iter();
        let mut sources = [table].into_iter().chain(alternatives);
        let version = self.selected_version(&self.defaults).unwrap_or("1.0.0");
        sources.try_for_each(|source| self.render_source(source.get_ref(), version).map(drop))
    }

    /// A shell command that prints the digests of the packages that a node's installation was made
    /// from, as `sha256sum` would.
    pub fn package_digests_line(&self, params: &Params) -> String {
        let line = format!(r#"[ -z "$SOFTWARE" ] || cat "$SOFTWARE/{DIGESTS}""#);
        self.with_software(line.clone(), params).unwrap_or(line)
    }

    /// Makes a server's script use the installation, unless only the client does.
    pub(super) fn with_software_on_server(
        &self,
        script: String,
        params: &Params,
    ) -> Result<String, SpecError> {
        if self.installs_servers() {
            self.with_software(script, params)
        } else {
            Ok(script)
        }
    }

    /// Prefixes a command with a line that finds the installation on its node: where this host has
    /// it, in the cache of the node's user, or in the image.
    pub(super) fn with_software(
        &self,
        command: String,
        params: &Params,
    ) -> Result<String, SpecError> {
        let Some(installation) = self.installation(params)? else {
            return Ok(command);
        };
        let (key, here) = (&installation.key, installation.dir());
        let here = quote(&here.display().to_string());
        // The directory of a copy is temporary, so a built-in system with the same packages is named instead.
        let built_in = || crate::find(&self.name)?.installation(params).ok()?;
        let named = match self.directory().zip(self.selected_version(params)) {
            Some((dir, version)) if built_in().is_none_or(|it| it.key != *key) => {
                format!("{}@{version}", dir.display())
            }
            _ => installation.label.clone(),
        };
        let option = match patches::selection(&installation.patches) {
            none if none.is_empty() => none,
            names => format!(" --system-param {PATCH}={}", quote(&names)),
        };
        let message = quote(&format!(
            "{NOT_INSTALLED} run `schism install {}{option}`",
            quote(&named)
        ));
        Ok(format!(
            "{PREAMBLE}{here} \"$HOME\"/.cache/{IN_CACHE}/{key} {IN_IMAGES}/{key} ''; do \
             [ ! -f \"$SOFTWARE/{DIGESTS}\" ] || break; done; \
             [ -n \"$SOFTWARE\" ] || {{ echo {message} >&2; exit 127; }}; {ENVIRONMENT}\n{command}"
        ))
    }
}

/// This host's architecture, as the names of release archives have it.
fn release_architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn is_maven_entry(entry: &str) -> bool {
    let (coordinates, parts) = match entry.strip_prefix('!') {
        Some(excluded) => (excluded, 2),
        None => (entry, 3),
    };
    let is_part = |part: &str| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._+-*".contains(c);
        !part.is_empty() && part.chars().all(is_plain)
    };
    coordinates.split(':').count() == parts && coordinates.split(':').all(is_part)
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse_definition;
    use super::*;
    use crate::Server;
    use crate::folder::Folder;

    const DEFINITION: &str = r#"client = "c"
version = "db --version"
start = "db {{home}}"
params.home = ""
[software]
version = "1.2"
replaced-by = ["home"]
maven = ["org.example:db:{{version}}"]
alternatives = [{ pypi = ["{{ 'db==0.9' if version == '0.9' }}"] }]
"#;

    #[test]
    fn the_version_is_a_parameter_that_selects_an_installation() {
        let system = parse_definition(DEFINITION).unwrap();
        let default = system.installation(system.defaults()).unwrap().unwrap();
        assert_eq!(default.label, "db@1.2");
        assert_eq!(default.sources.len(), 1);
        assert_eq!(default.sources[0].maven, ["org.example:db:1.2"]);
        let old = system.at_version("0.9").unwrap();
        let old = old.installation(old.defaults()).unwrap().unwrap();
        assert!(old.key.starts_with("db/0.9-"), "{}", old.key);
        assert_eq!(old.sources[1].pypi, ["db==0.9"]);
        for (name, value) in [("home", "/opt/db"), (VERSION, "")] {
            let own = system.params([(name.to_owned(), value.into())]).unwrap();
            assert_eq!(system.installation(&own).unwrap(), None);
            assert_eq!(system.client_line(&own, "s").unwrap(), "c");
        }
    }

    #[test]
    fn only_the_client_uses_client_only_software() {
        let node = [Server::placeholder(1)];
        for (extra, is_on_server) in [("", true), ("client-only = true", false)] {
            let system = parse_definition(&format!("{DEFINITION}{extra}")).unwrap();
            let services = system.services(&node[0], &node, system.defaults(), "s");
            assert_eq!(services.unwrap()[0].script != "db ", is_on_server);
            let client = system.client_line(system.defaults(), "s").unwrap();
            assert!(
                client != "c" && without_preamble(&client) == "c",
                "{client}"
            );
        }
    }

    #[test]
    fn another_reported_version_is_refused() {
        let system = parse_definition(DEFINITION).unwrap();
        for (reported, agrees) in [
            ("1.2", true),
            ("1.2.7", true),
            ("1.20", false),
            ("unknown", false),
        ] {
            let checked = system.check_version(system.defaults(), reported);
            assert_eq!(checked.is_ok(), agrees, "{reported}");
        }
        assert!(system.params_for_release("./db@2").is_ok());
        for bad in ["other@2", "db", "db@", "db@../x", "db@$(x)"] {
            assert!(system.params_for_release(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_changed_client_needs_a_new_build_but_a_changed_suite_does_not() {
        let definition = format!("{DEFINITION}build = 'javac *.java'");
        let key = |client: &str, suite: &str| {
            let files = [
                ("system.toml", &*definition),
                ("Client.java", client),
                ("suite.toml", suite),
            ];
            let system =
                System::new("db", "db/system.toml", Folder::built_in(&files), false, &[]).unwrap();
            system.installation(system.defaults()).unwrap().unwrap().key
        };
        assert_eq!(key("a", "a"), key("a", "b"));
        assert_ne!(key("a", "a"), key("b", "a"));
    }

    /// The key of an installation with a selection from the patches `a` and `b`.
    fn patched_key(software: &str, text_of_b: &str, selection: &str) -> Result<String, String> {
        let definition = format!("client = 'c'\nstart = 's'\n[software]\n{software}");
        let files = [
            ("system.toml", &*definition),
            ("patches/a.patch", "a"),
            ("patches/b.patch", text_of_b),
        ];
        let system =
            System::new("db", "db/system.toml", Folder::built_in(&files), false, &[]).unwrap();
        let params = system
            .params([(PATCH.to_owned(), selection.into())])
            .unwrap();
        Ok(system
            .installation(&params)
            .map_err(|it| it.message)?
            .unwrap()
            .key)
    }

    #[test]
    fn only_the_patches_that_a_build_uses_count_for_its_key() {
        let key = |text, selection| {
            patched_key("version = '1'\nbuild = 'make'", text, selection).unwrap()
        };
        assert_eq!(key("1", ""), key("2", ""));
        assert_eq!(key("1", "a"), key("2", "a"));
        assert_eq!(key("1", "all"), key("1", "b,a"));
        assert_ne!(key("1", ""), key("1", "a"));
        assert_ne!(key("1", "b"), key("2", "b"));
        let own =
            |text| patched_key("version = '1'\nbuild = 'git apply patches/*'", text, "").unwrap();
        assert_ne!(own("1"), own("2"));
    }

    #[test]
    fn a_patch_that_would_have_no_effect_is_refused() {
        for (software, selection, expected) in [
            ("version = '1'\npypi = ['db']", "a,c", "no patches/c.patch"),
            ("version = '1'\nconda = ['db']", "a", "no source code"),
            ("pypi = ['db']", "a", "select a version"),
        ] {
            let error = patched_key(software, "b", selection).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn errors_report_their_line() {
        for (from, to, line, expected) in [
            ("\"1.2\"", "\"1 2\"", 6, "not a version"),
            ("[\"home\"]", "[\"hom\"]", 7, "unknown parameter"),
            ("org.example:db", "db", 8, "GROUP:ARTIFACT:VERSION"),
            ("db:{{version}}", "db:{{verison}}", 8, "unknown name"),
            ("maven =", "mvn =", 8, "unknown field"),
            ("{ pypi", "{ version = '1', pypi", 9, "only packages"),
            (
                "params.home",
                "params.version = '1'\nparams.home",
                6,
                "declares the parameter",
            ),
        ] {
            let error = parse_definition(&DEFINITION.replace(from, to)).unwrap_err();
            assert_eq!(error.place().0, line, "{error}");
            assert!(error.message.contains(expected), "{error}");
        }
    }
}
