//! The state of a conversion.

use std::path::Path;

use super::variables::Variables;

pub(super) struct Project<'a> {
    pub dir: &'a Path,
    pub name: String,
    pub variables: Variables,
    pub omissions: Omissions,
}

/// The settings that were not converted, each with the services or files that have it.
#[derive(Default)]
pub(super) struct Omissions(pub Vec<(String, Vec<String>)>);

impl Omissions {
    pub fn add(&mut self, subject: &str, what: impl Into<String>) {
        let subject = subject.to_owned();
        let what = what.into();
        match self.0.iter_mut().find(|(other, _)| *other == what) {
            Some((_, subjects)) if subjects.contains(&subject) => {}
            Some((_, subjects)) => subjects.push(subject),
            None => self.0.push((what, vec![subject])),
        }
    }
}
