//! Parses and validates `system.toml` into a [`System`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use params::SpecError;
use toml::Spanned;

use super::extension::Extension;
use super::ranges::Ranges;
use super::schema::NO_CLIENT;
use super::schema::{RawDefinition, RawSoftware, Setup};
use super::shorthand::Shorthand;
use super::software::patches;
use super::{CRASH_PATTERNS, System, layout, logs, parameters, roles, services};
use crate::folder::{DEFINITION_FILE, Folder, FolderError};

impl System {
    /// Loads the system in a directory.
    ///
    /// # Errors
    /// The directory is unreadable, or its `system.toml` is missing or invalid.
    pub fn load(dir: &Path) -> Result<Arc<System>, SpecError> {
        System::load_for(dir, &[])
    }

    /// `extending` has the directories of the systems that are being loaded and extend this one.
    fn load_for(dir: &Path, extending: &[PathBuf]) -> Result<Arc<System>, SpecError> {
        let path = dir.join(DEFINITION_FILE).display().to_string();
        let unreadable = |error: FolderError| SpecError::at(&path, "", 0..0, error.to_string());
        let absolute = dir.canonicalize();
        let name = absolute.as_deref().unwrap_or(dir).file_name();
        let name = name.map_or_else(|| "system".into(), |name| name.to_string_lossy());
        let folder = Folder::read(dir).map_err(unreadable)?;
        System::new(&name, &path, folder, false, extending).map(Arc::new)
    }

    /// Loads a built-in system from its embedded files; panics if they are invalid.
    pub(crate) fn built_in(name: &str, files: &[(&str, &str)]) -> System {
        let path = format!("systems/{name}/{DEFINITION_FILE}");
        let system = System::new(name, &path, Folder::built_in(files), true, &[]);
        system.unwrap_or_else(|error| panic!("{error}"))
    }

    pub(super) fn new(
        name: &str,
        path: &str,
        mut folder: Folder,
        is_built_in: bool,
        extending: &[PathBuf],
    ) -> Result<System, SpecError> {
        let written = folder.text(DEFINITION_FILE).unwrap_or_default();
        let Some(extension) = Extension::find(path, &written)? else {
            return System::parse(name, path, folder, is_built_in);
        };
        let (base, version) = super::software::split_version(extension.base.get_ref());
        let base = if base.contains('/') || base.starts_with('.') {
            let dir = Path::new(path).with_file_name(base);
            let absolute = dir.canonicalize().map_err(|_| {
                extension
                    .error(format_args!("no such directory `{base}`"))
                    .help("paths are relative to this file")
            })?;
            if extending.contains(&absolute) {
                return Err(
                    extension.error("the system extends itself, directly or through its base")
                );
            }
            System::load_for(&dir, &[extending, &[absolute]].concat())?
        } else {
            crate::find(base).ok_or_else(|| {
                extension.error(params::Error::unknown("system", base, crate::names()))
            })?
        };
        if let Some(version) = version {
            base.at_version(version)
                .map_err(|why| extension.error(why))?;
        }
        extension.apply(&mut folder, base.folder(), version)?;
        let mut system = System::parse(name, path, folder, is_built_in)
            .map_err(|error| extension.locate(error))?;
        system.extension = Some(extension);
        Ok(system)
    }

    fn parse(
        name: &str,
        path: &str,
        mut folder: Folder,
        is_built_in: bool,
    ) -> Result<System, SpecError> {
        let Some(source) = folder.text(DEFINITION_FILE) else {
            let message = "no such file: it is required to define how the system starts";
            let error = SpecError::at(path, "", 0..0, message);
            return Err(error.help("`schism init NAME` creates a working system definition"));
        };
        let mut raw: RawDefinition = toml::from_str(&source)
            .map_err(|error| SpecError::grammar(path, &source, error.span(), error.message()))?;
        let at = |span, message: String| SpecError::at(path, &source, span, message);
        let services = services::take_service_definitions(name, &mut raw, &at)?;
        let layout = layout::Layout::take_from_definition(&mut raw);
        let client = match raw.client {
            Some(client) => client,
            None if raw.events.is_some() => Spanned::new(0..0, NO_CLIENT.to_owned()),
            None => {
                let error = at(0..0, "missing field `client`".to_owned());
                return Err(
                    error.help("add a client program, or `[events]` to observe an application")
                );
            }
        };
        let defaults = parameters::parse_defaults(&raw.params)
            .map_err(|(span, error)| at(span, error.to_string()))?;
        let defaults = match &raw.software {
            Some(software) => RawSoftware::add_version_param(software, &defaults, &at)?,
            None => defaults,
        };
        // A system with a parameter of that name applies its patches itself.
        let is_patchable =
            raw.software.is_some() && defaults.iter().all(|it| it.0 != patches::PATCH);
        let (patches, defaults) = match patches::read(&folder) {
            all if is_patchable && !all.is_empty() => (all, defaults.merged(&patches::param(""))),
            _ => (Vec::new(), defaults),
        };
        let logs = raw.logs.map(|listed| logs::parse_patterns(listed, &at));
        let ranges = Ranges::parse(&raw.ranges, &defaults, &at)?;
        let roles = roles::resolve_roles(raw.roles, &services, &defaults, &mut folder, path, &at)?;
        let mut bad_log: Vec<String> = CRASH_PATTERNS.iter().map(|&one| one.to_owned()).collect();
        for pattern in raw.bad_log {
            regex::Regex::new(pattern.get_ref())
                .map_err(|error| at(pattern.span(), error.to_string()))?;
            bad_log.push(pattern.into_inner());
        }
        let log_patterns = raw.stuck_log.iter().chain(&raw.cause_log);
        for pattern in raw.milestones.values().chain(log_patterns) {
            let regex = regex::Regex::new(pattern.get_ref())
                .map_err(|error| at(pattern.span(), error.to_string()))?;
            if regex.is_match("") {
                let error = at(pattern.span(), "this pattern matches every line".to_owned());
                return Err(error.help("use words from the log line that you mean"));
            }
        }
        for (secret, line) in raw.secrets.iter().chain(&raw.environment) {
            if crate::secrets::is_reserved_env_name(secret) {
                let message =
                    format!("`{secret}` is a reserved environment variable: use another name");
                return Err(at(line.span(), message));
            }
        }
        if let Some((name, line)) = raw
            .environment
            .iter()
            .find(|(name, _)| raw.secrets.contains_key(*name))
        {
            return Err(at(
                line.span(),
                format!("`{name}` is also in `[secrets]`: remove one"),
            ));
        }
        let commands = |table: BTreeMap<String, Spanned<String>>| {
            table
                .into_iter()
                .map(|(name, line)| (name, line.into_inner()))
                .collect()
        };
        let system = System {
            name: name.to_owned(),
            is_built_in,
            folder,
            path: path.to_owned(),
            client,
            status: raw.status,
            functions: raw.functions,
            probe: raw.probe,
            software: raw.software,
            patches,
            documented: raw.documented,
            logs: logs.transpose()?,
            services,
            roles,
            diagnose: raw.diagnose,
            settings: raw.settings,
            account: raw.account,
            setup: raw
                .setup
                .map(|setup| Shorthand::expand_to_full_form(setup, Setup::from_script)),
            events: raw.events,
            deployment: OnceLock::new(),
            generated: OnceLock::new(),
            zones: OnceLock::new(),
            files: raw.files,
            layout,
            has_assertions: raw.assertions,
            stops_children: raw.stops_children,
            records_payloads: raw.record_payloads,
            is_confined: raw.confined.unwrap_or(true),
            extra_ports: raw.extra_ports,
            defaults,
            ranges,
            packages: raw.packages,
            from: raw.from,
            version: raw.version,
            bad_log,
            stuck_log: raw.stuck_log.into_iter().map(Spanned::into_inner).collect(),
            cause_log: raw.cause_log.into_iter().map(Spanned::into_inner).collect(),
            milestones: commands(raw.milestones),
            secret_lines: commands(raw.secrets),
            environment_lines: commands(raw.environment),
            withheld_line: raw.withheld,
            connection: raw.connection,
            secrets: Arc::default(),
            data: raw.data,
            faults: raw.faults,
            membership: raw.membership,
            source,
            extension: None,
        };
        system.validate_software()?;
        system.validate_documented()?;
        system.validate_placement()?;
        system.validate_layout()?;
        system.validate(system.default_nodes().unwrap_or(3), &system.defaults)?;
        system.validate_hooks()?;
        Ok(system)
    }
}
