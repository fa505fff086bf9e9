//! Compares the users of a running Redis with those of its files.
//!
//! A server spells rules in its own way, so both sides are reduced to what they allow.

use std::collections::{BTreeMap, BTreeSet};

use super::super::NoteKind;
use super::super::reader::Reader;
use super::directive::File;
use super::render::sha256;

#[derive(Debug, Default, PartialEq, Eq)]
struct User {
    is_on: bool,
    needs_no_password: bool,
    digests: BTreeSet<String>,
    keys: BTreeSet<String>,
    /// Versions differ in how they list single commands and categories.
    has_all_commands: bool,
}

impl User {
    fn of<'a>(rules: impl IntoIterator<Item = &'a str>) -> User {
        let mut user = User::default();
        // A selector in parentheses only adds rights.
        for rule in rules.into_iter().take_while(|it| !it.starts_with('(')) {
            user.apply(rule);
        }
        if user.keys.contains("*") {
            user.keys.retain(|pattern| pattern == "*");
        }
        user
    }

    fn apply(&mut self, rule: &str) {
        let (sign, rest) = rule.split_at_checked(1).unwrap_or_default();
        match (rule.to_lowercase().as_str(), sign) {
            ("reset", _) => *self = User::default(),
            (state @ ("on" | "off"), _) => self.is_on = state == "on",
            (kind @ ("nopass" | "resetpass"), _) => {
                self.needs_no_password = kind == "nopass";
                self.digests.clear();
            }
            ("resetkeys", _) => self.keys.clear(),
            ("allkeys", _) => self.apply("~*"),
            ("+@all" | "allcommands", _) => self.has_all_commands = true,
            ("nocommands", _) | (_, "-") => self.has_all_commands = false,
            (_, ">") => self.apply(&format!("#{}", sha256(rest))),
            (_, "<") => self.apply(&format!("!{}", sha256(rest))),
            (_, "#") => {
                self.needs_no_password = false;
                self.digests.insert(rest.to_owned());
            }
            (_, "!") => {
                self.digests.remove(rest);
            }
            (_, "~" | "%") => {
                let pattern = rule.split_once('~').unwrap_or_default().1;
                self.keys.insert(pattern.to_owned());
            }
            _ => {}
        }
    }
}

/// `password` is the server's `requirepass`, and `listed` has the lines of `ACL LIST`.
pub fn compare(file: &File, password: &str, listed: &[String], reader: &mut Reader<'_>) {
    let mut default = User::of(["on", "nopass", "~*", "+@all"]);
    if !password.is_empty() {
        default.apply(&format!(">{password}"));
    }
    let mut written = BTreeMap::from([("default", default)]);
    for line in file.named("user") {
        let rules = line.args.iter().skip(1).map(String::as_str);
        written.insert(line.arg(0), User::of(rules));
    }
    let mut running = BTreeMap::new();
    for line in listed {
        let mut words = line.split(' ').skip(1);
        running.insert(words.next().unwrap_or_default(), User::of(words));
    }
    if running != written {
        reader.note(NoteKind::Unresolved, "A server has other users or rules than its files, as after ACL SETUSER. Save them with ACL SAVE or CONFIG REWRITE.");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(rules: &str) -> User {
        User::of(rules.split(' '))
    }

    #[test]
    fn a_user_equals_its_listing_unless_a_password_a_key_or_a_right_differs() {
        let written = user("ON >old >secret <old ~a:* allkeys allcommands");
        let listed = format!("on sanitize-payload #{} ~* &* +@all", sha256("secret"));
        assert_eq!(written, user(&listed));
        for change in ["off", "nopass", ">other", "resetkeys ~a:*", "-flushall"] {
            assert_ne!(written, user(&format!("{listed} {change}")), "{change}");
        }
    }
}
