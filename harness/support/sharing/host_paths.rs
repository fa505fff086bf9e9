//! Removes the paths of the author's machine from text. Keys, URLs and the paths of the operating
//! system look alike, but stay.

use std::borrow::Cow;
use std::path::{Path, PathBuf};

use regex::bytes::{Captures, Regex};
use systems::scratch::{CONTENT, PREFIX};

/// What is below these is the same on every host, or belongs to a node.
const SYSTEM_DIRS: &str =
    "/bin /dev /etc /lib /lib64 /opt/schism /proc /run /sbin /sys /usr /var/lib /var/log /var/run";
/// The beginnings of paths that are private on any host.
const PRIVATE_PREFIXES: &str = "/home/ /root/ /Users/ /tmp/.tmp /tmp/tmp.";

pub struct HostPaths {
    /// Directories that are known to be the author's, longest first, each with its replacement.
    known: Vec<(String, Option<String>)>,
    path: Regex,
    /// The directory in which a trial or a staged run ran, wherever that was then.
    trial_dir: regex::Regex,
}

impl HostPaths {
    /// `systems` are the directories of the tested systems, and `others` any further ones of the author.
    pub fn new(systems: &[PathBuf], others: &[PathBuf]) -> Result<HostPaths, regex::Error> {
        let relative = |dir: &Path| Some(format!("./{}", dir.file_name()?.display()));
        let mut known = Vec::from_iter(systems.iter().map(|dir| (dir.as_path(), relative(dir))));
        for dir in systems.iter().chain(others) {
            let own = dir.ancestors().filter(|it| it.iter().count() > 2);
            known.extend(
                own.filter(|it| it == dir || !is_of_system(it))
                    .map(|it| (it, None)),
            );
        }
        known.retain(|it| it.0.is_absolute());
        let mut known = Vec::from_iter(
            known
                .into_iter()
                .map(|(dir, to)| (dir.display().to_string(), to)),
        );
        known.sort_by_key(|it| (std::cmp::Reverse(it.0.len()), it.1.is_none(), it.0.clone()));
        known.dedup();
        // A known directory may have spaces and other characters that would end a path.
        let dirs = String::from_iter(known.iter().map(|it| regex::escape(&it.0) + "|"));
        let before = r"(?-u:^|\\[nt]|\[[0-9;]*m|\w://|[^\w./<~})*])";
        Ok(HostPaths {
            known,
            path: Regex::new(&format!(r"({before})((?:{dirs}/\w)[\w./+@%~-]*)"))?,
            trial_dir: regex::Regex::new(&format!(
                r"/search-[^/]+/(?:\.running|runs)/[^/]+|/{PREFIX}[^/]+/{CONTENT}"
            ))?,
        })
    }

    pub fn remove_from<'t>(&self, text: &'t [u8]) -> Cow<'t, [u8]> {
        self.path.replace_all(text, |found: &Captures<'_>| {
            match self.replacement(&String::from_utf8_lossy(&found[2])) {
                Some(path) => [&found[1], path.as_bytes()].concat(),
                None => found[0].to_vec(),
            }
        })
    }

    fn replacement(&self, path: &str) -> Option<String> {
        if let Some(dir) = self.trial_dir.find(path) {
            return Some(format!(".{}", &path[dir.end()..]));
        }
        let mut is_known = false;
        for (dir, to) in &self.known {
            let rest = path
                .strip_prefix(dir)
                .filter(|it| it.is_empty() || it.starts_with(['/', '@']));
            if let Some((to, rest)) = to.as_ref().zip(rest) {
                return Some(format!("{to}{rest}"));
            }
            is_known |= rest.is_some();
        }
        let parts = Vec::from_iter(path.split('/').filter(|it| !it.is_empty()));
        let is_here = || {
            parts.len() > 1
                && !is_of_system(path.as_ref())
                && Path::new("/").join(parts[0]).join(parts[1]).exists()
        };
        let is_private =
            is_known || PRIVATE_PREFIXES.split(' ').any(|it| path.starts_with(it)) || is_here();
        // The second part is often the user's name.
        is_private.then(|| match parts[..] {
            [_, _, .., name] => format!(".../{name}"),
            _ => "...".to_owned(),
        })
    }
}

fn is_of_system(path: &Path) -> bool {
    SYSTEM_DIRS.split(' ').any(|it| path.starts_with(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_authors_paths_are_removed_and_all_others_stay() {
        let paths = HostPaths::new(&["/jobs/my team/db".into()], &["/var/lib/ci".into()]).unwrap();
        let kept = "/usr/bin/python3 /var/lib/etcd /schism/lock/1 http://n1/home/a </b> a/home/b";
        for (text, expected) in [
            ("system = \"/jobs/my team/db@2\"", "system = \"./db@2\""),
            ("/jobs/my team/db2/a:/var/lib/ci/b", ".../a:.../b"),
            (
                "File \"/moved/search-1/.running/x/db/client.py\"",
                "File \"./db/client.py\"",
            ),
            (
                r"error\n/home/ann/src/main.go:7 HOME=/home/ann",
                r"error\n.../main.go:7 HOME=...",
            ),
            ("(file:///home/ann/a.mjs:1)", "(file://.../a.mjs:1)"),
            (kept, kept),
        ] {
            assert_eq!(
                String::from_utf8_lossy(&paths.remove_from(text.as_bytes())),
                expected
            );
        }
    }
}
