//! The tables `[[documented]]` of `system.toml`: violations that a system's makers document as its
//! behaviour. Searches and sweeps set them aside; the verdict of a run does not change.

use params::{Params, SpecError};
use toml::Spanned;

use super::System;
use super::schema::Documented;

impl Documented {
    fn allows_loss(&self, lost_ns: u64) -> bool {
        self.loss_max.as_ref().is_none_or(|text| {
            params::parse_duration(text.get_ref()).is_ok_and(|most_ns| lost_ns <= most_ns)
        })
    }

    fn covers(&self, fingerprint: &str, faults: &[&str], params: &Params) -> bool {
        let rest = fingerprint.strip_prefix(self.fingerprint.get_ref().as_str());
        let has_happened = |fault: &Spanned<String>| faults.contains(&fault.get_ref().as_str());
        let mut needed = self.params.iter().flat_map(|it| it.get_ref().iter());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
            && (self.faults.is_empty() || self.faults.iter().any(has_happened))
            && needed.all(|one| params.iter().any(|other| other == one))
    }
}

impl System {
    /// The sentence and the URL of the entry that covers a violation after these faults.
    pub fn documented_behaviour(
        &self,
        fingerprint: &str,
        faults: &[&str],
        params: &Params,
    ) -> Option<String> {
        self.documented_loss(fingerprint, faults, params, 0)
    }

    /// Like [`System::documented_behaviour`], for a run that lost the writes of `lost_ns` nanoseconds.
    pub fn documented_loss(
        &self,
        fingerprint: &str,
        faults: &[&str],
        params: &Params,
        lost_ns: u64,
    ) -> Option<String> {
        let mut entries = self.documented.iter();
        let entry = entries.find(|entry| {
            entry.covers(fingerprint, faults, params) && entry.allows_loss(lost_ns)
        })?;
        Some(format!(
            "{} {}",
            entry.about.get_ref().trim(),
            entry.url.get_ref()
        ))
    }

    /// Checks the faults that the entries name against those that exist, which this crate does not know.
    ///
    /// # Errors
    /// The first unknown name.
    pub fn check_documented_faults(&self, known: &[&str]) -> Result<(), SpecError> {
        let mut named = self.documented.iter().flat_map(|it| &it.faults);
        let Some(name) = named.find(|it| !known.contains(&it.get_ref().as_str())) else {
            return Ok(());
        };
        let error = self.error_at(
            name.span(),
            format!("`{name}` is not the main name of a fault"),
        );
        Err(error.help(format!("choose from {}", known.join(", "))))
    }

    pub(super) fn validate_documented(&self) -> Result<(), SpecError> {
        for entry in &self.documented {
            let (fingerprint, about, url) = (&entry.fingerprint, &entry.about, &entry.url);
            if fingerprint.get_ref().split(':').any(str::is_empty) {
                let error =
                    self.error_at(fingerprint.span(), "expected a fingerprint or a property");
                return Err(error.help("copy it from the report of a run"));
            } else if about.get_ref().trim().is_empty() {
                return Err(self.error_at(about.span(), "expected a sentence about the behaviour"));
            } else if !["https://", "http://"]
                .iter()
                .any(|it| url.get_ref().starts_with(it))
            {
                return Err(
                    self.error_at(url.span(), "expected the documentation's URL: https://...")
                );
            }
            if let Some(text) = &entry.loss_max {
                params::parse_duration(text.get_ref())
                    .map_err(|error| self.error_at(text.span(), error.to_string()))?;
            }
            if let Some(params) = &entry.params {
                let given = params.get_ref().iter();
                self.params(given.map(|(name, value)| (name.to_owned(), value.clone())))
                    .map_err(|error| self.error_at(params.span(), error.to_string()))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse_definition;

    const LIBRARY: &str = "extends = 'redis'\n[[documented]]\n# A comment.\nfingerprint = 'loss-notice'\n\
                           faults = ['cut']\nabout = 'It is late.'\nurl = 'https://example.com'\n";

    #[test]
    fn an_entry_covers_whole_parts_of_a_fingerprint_after_one_of_its_faults() {
        let system = parse_definition(LIBRARY).unwrap();
        let found = system.documented_behaviour(
            "loss-notice:late-signal",
            &["kill", "cut"],
            &params::Params::default(),
        );
        assert_eq!(found.unwrap(), "It is late. https://example.com");
        assert_eq!(
            system.documented_behaviour(
                "loss-notice:late-signal",
                &["kill"],
                &params::Params::default()
            ),
            None
        );
        assert_eq!(
            system.documented_behaviour("loss-notices", &["cut"], &params::Params::default()),
            None
        );
        assert_eq!(
            system
                .check_documented_faults(&["kill"])
                .unwrap_err()
                .place()
                .0,
            5
        );
    }

    #[test]
    fn an_inherited_entry_applies_only_with_its_parameters() {
        for (definition, appendonly, is_covered) in [
            (LIBRARY, "no", true),
            (LIBRARY, "yes", false),
            ("extends = 'redis'\ndocumented = false", "no", false),
        ] {
            let system = parse_definition(definition).unwrap();
            let params = system
                .params([("appendonly".to_owned(), appendonly.into())])
                .unwrap();
            let found =
                system.documented_behaviour("lost-writes:lost-write", &["server-restart"], &params);
            assert_eq!(
                found.is_some(),
                is_covered,
                "{definition} with {appendonly}"
            );
        }
    }

    #[test]
    fn an_entry_covers_a_loss_up_to_its_limit() {
        let system = parse_definition(&format!("{LIBRARY}max-loss = '2s'")).unwrap();
        let covers = |seconds: u64| {
            let lost_ns = seconds * params::SECOND;
            system.documented_loss("loss-notice", &["cut"], system.defaults(), lost_ns)
        };
        assert!(covers(2).is_some());
        assert_eq!(covers(3), None);
    }

    #[test]
    fn an_invalid_entry_is_refused_at_its_line() {
        for (from, to, line, expected) in [
            ("loss-notice", "", 4, "a fingerprint"),
            ("faults = ['cut']", "params = { hertz = 1 }", 5, "hertz"),
            ("faults = ['cut']", "max-loss = 'long'", 5, "long"),
            ("https://", "", 7, "URL"),
        ] {
            let error = parse_definition(&LIBRARY.replace(from, to)).unwrap_err();
            assert_eq!(error.place().0, line, "{error}");
            assert!(error.message.contains(expected), "{error}");
        }
    }
}
