//! Chooses the version that a copy runs, and says where it is not that of the deployment.

use systems::software::{split_version, version_param, versions_agree, without_fork};

use super::fork::Fork;
use super::system_copy::{Layout, Note, NoteKind, Original};
use super::{Condition, Configuration};

impl Configuration {
    fn fork(&self) -> Option<&'static Fork> {
        self.own_members().iter().find_map(|member| member.fork)
    }

    /// A version as `schism install` takes it.
    fn installable(&self, version: &str) -> String {
        match self.fork() {
            Some(fork) => format!("{}-{}", fork.name, without_fork(version)),
            None => version.to_owned(),
        }
    }

    fn named_versions(&self) -> Vec<&str> {
        let mut versions = Vec::from_iter(
            self.own_members()
                .iter()
                .filter_map(|member| member.version.as_deref()),
        );
        versions.sort_unstable();
        versions.dedup();
        versions
    }

    /// The version that the deployment names, unless it names only a series, such as `7` or `3.8`.
    pub(super) fn exact_version(&self) -> Option<String> {
        let is_exact = |version: &&str| version.split('.').count() == 3;
        self.named_versions()
            .into_iter()
            .find(is_exact)
            .map(|version| self.installable(version))
    }

    /// The version that a copy runs if the user asks for `wanted`. `None` is that of the host.
    pub fn version_of_copy(&self, wanted: Option<&str>) -> Option<String> {
        wanted
            .map(|version| self.installable(version))
            .or(self.version.clone())
    }

    pub(super) fn with_version(&self, layout: &Layout) -> Layout {
        Layout {
            version: self.version_of_copy(layout.version.as_deref()),
            ..layout.clone()
        }
    }

    /// Lets copies run the host's server, unless `schism install` has provided the deployment's version.
    pub fn use_available_version(&mut self) {
        let system = systems::find(self.product()).expect("a product is a built-in system");
        self.version.take_if(|version| {
            let installation =
                system.installation(&system.defaults().merged(&version_param(version)));
            !installation.is_ok_and(|found| found.is_some_and(|found| found.is_installed()))
        });
        self.choose_version_of_fork();
    }

    /// Selects some version of a fork that the host lacks, because the product's own server would be no copy of it.
    pub fn choose_version_of_fork(&mut self) {
        if let Some(fork) = self.fork()
            && self.version.is_none()
            && !fork.is_on_path()
        {
            let system = systems::find(self.product()).expect("a product is a built-in system");
            let labels = system.installations().into_iter().map(|found| found.label);
            let versions = labels.filter_map(|label| Some(split_version(&label).1?.to_owned()));
            let installed = versions.filter(|it| it.starts_with(fork.name)).max();
            self.version = Some(installed.unwrap_or(fork.usual_version.to_owned()));
        }
    }

    pub(super) fn installable_versions(&self) -> Vec<String> {
        let versions = self.named_versions().into_iter();
        versions.map(|version| self.installable(version)).collect()
    }

    pub(super) fn note_on_images(&self, layout: &Layout) -> Vec<Note> {
        let server = match &layout.version {
            Some(version) => format!("{} {version}", self.product()),
            None => {
                let name = self.fork().map_or(self.product(), |fork| fork.name);
                format!("The installed {name}")
            }
        };
        let images = self
            .own_members()
            .iter()
            .filter_map(|member| member.image.as_ref());
        let note = |image: &super::Private| {
            let name = image.expose().rsplit('/').next().unwrap_or_default();
            let image = if self.vocabulary.knows(name) {
                format!("the image {name}")
            } else {
                "the image".to_owned()
            };
            Note::new(
                NoteKind::Replaced,
                format!(
                    "{server} runs in place of {image}, without the container's limits and probes."
                ),
            )
        };
        images.map(note).collect()
    }
}

impl Original {
    /// The note for a copy whose servers report `version`, if the deployment has another.
    pub fn note_on_version(&self, version: &str) -> Option<Note> {
        let mut others = Vec::from_iter(self.versions.iter().map(String::as_str));
        others.retain(|named| !versions_agree(without_fork(named), without_fork(version)));
        // A patch release changes no flag and no default.
        let series = |named: &str| Vec::from_iter(without_fork(named).split('.').take(2)).join(".");
        let is_other_series =
            |named: &&&str| !versions_agree(&series(named), without_fork(version));
        let (named, kind) = match others.iter().find(is_other_series) {
            Some(named) => (named, NoteKind::Unmet(Condition::Version)),
            None => (others.first()?, NoteKind::Warning),
        };
        let release = format!("{}@{named}", self.product);
        let named = without_fork(named);
        Some(Note::new(
            kind,
            format!(
                "The deployment has version {named}, but the copy ran {version}. To test yours, run `schism install {release}`. If that fails, install the nearest release, and pass it as `--server-version`."
            ),
        ))
    }
}
