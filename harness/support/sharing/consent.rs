//! Compares the files that need the user's consent with those that `--include` names.

use params::shell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::kind::Kind;

/// Something that a run needs, but that is shared only if the user says so.
#[derive(Debug)]
pub struct Request {
    pub path: PathBuf,
    pub reason: &'static str,
    /// The directory that a parameter names, if consent to that is enough.
    pub directory: Option<PathBuf>,
}

impl Request {
    pub fn new(path: impl Into<PathBuf>, reason: &'static str) -> Request {
        Request {
            path: path.into(),
            reason,
            directory: None,
        }
    }

    /// A file at or below `named`. A key or a hidden file needs consent by its own name.
    pub fn for_file(path: &Path, kind: Kind, named: &Path) -> Request {
        Request {
            directory: (!kind.may_be_secret()).then(|| named.to_owned()),
            ..Request::new(path, kind.description())
        }
    }

    fn is_granted_by(&self, included: &Path) -> bool {
        let absolute = std::path::absolute(included).unwrap_or_default();
        let real = included.canonicalize().ok();
        [&self.path].into_iter().chain(&self.directory).any(|it| {
            it == included || *it == absolute || (real.is_some() && it.canonicalize().ok() == real)
        })
    }
}

/// Why the `--include` options do not match the requests.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsentError {
    #[error(
        "nothing was written, because these need your consent:{lines}\n\
         hint: {remedy}\nhint: or, if every recipient may read them, add {flags}"
    )]
    Missing {
        /// Each request, after a line feed.
        lines: String,
        remedy: String,
        flags: String,
    },
    #[error(
        "--include {}: nothing of that name needs consent, and the option adds no other file: remove it",
        .0.display()
    )]
    Unused(PathBuf),
}

/// Fails unless `included` grants all requests, and names nothing else. `remedy` says
/// how to do without them.
pub fn check(requests: &[Request], included: &[PathBuf], remedy: &str) -> Result<(), ConsentError> {
    let mut lines = String::new();
    let mut flags = BTreeSet::new();
    for request in requests {
        if !included.iter().any(|it| request.is_granted_by(it)) {
            lines += &format!("\n  {}: {}", request.path.display(), request.reason);
            let name = request.directory.as_ref().unwrap_or(&request.path);
            flags.insert(format!(
                "--include {}",
                shell::quote(&name.to_string_lossy())
            ));
        }
    }
    if !flags.is_empty() {
        return Err(ConsentError::Missing {
            lines,
            remedy: remedy.to_owned(),
            flags: Vec::from_iter(flags).join(" "),
        });
    }
    let is_unused = |path: &&PathBuf| !requests.iter().any(|it| it.is_granted_by(path));
    included
        .iter()
        .find(is_unused)
        .map_or(Ok(()), |path| Err(ConsentError::Unused(path.clone())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consent_to_a_directory_covers_neither_its_keys_nor_other_directories() {
        let requests = [("/a/tls/ca.pem", Kind::Data), ("/a/tls/my key", Kind::Key)]
            .map(|(path, kind)| Request::for_file(path.as_ref(), kind, "/a/tls".as_ref()));
        let with = |all: &[&str]| {
            check(
                &requests,
                &Vec::from_iter(all.iter().map(PathBuf::from)),
                "",
            )
        };
        assert_eq!(with(&["/a/tls/", "/a/tls/my key"]), Ok(()));
        for (included, end) in [
            (&["/"][..], "add --include '/a/tls/my key' --include /a/tls"),
            (&["/a/tls"], "add --include '/a/tls/my key'"),
            (&["/a/tls", "/a/tls/my key", "/b"], "remove it"),
        ] {
            let error = with(included).unwrap_err().to_string();
            assert!(error.ends_with(end), "{error}");
        }
    }
}
