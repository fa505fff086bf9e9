//! Decides which values of a Compose file its system may store.

use std::path::Path;

use super::group::ServiceGroup;
use super::hosts::Hosts;
use crate::configuration::known_words_of_any_product;
use crate::configuration::passwords::is_secret_key;
use privacy::arguments::is_option;
use privacy::vocabulary::Vocabulary;
use privacy::withheld::Withheld;

/// The usual programs and subcommands of the servers' images.
const PROGRAMS: &str = "entrypoint sh bash redis-server redis-sentinel valkey-server valkey-sentinel \
    nats-server mongod consul agent server start serve conclave";

/// The gate for the values of these services, which the file at `path` defines.
pub(super) fn withheld_of(path: &Path, groups: &[ServiceGroup], hosts: &Hosts) -> Withheld {
    let products = Vec::from_iter(groups.iter().filter_map(|group| Some(group.product?.name)));
    let words = format!("{}\n{PROGRAMS}", known_words_of_any_product());
    let mut vocabulary = Vocabulary::new(&products, &words);
    let services = groups.iter().flat_map(|group| &group.services);
    let names = services.flat_map(|service| service.aliases.iter().chain([&service.node]));
    for name in names.chain(hosts.keys()) {
        vocabulary.allow_name(name);
    }
    // `/dev/stdin` is a file too, if the shell redirects one to it.
    if path.is_file() && !path.starts_with("/dev") && !path.starts_with("/proc") {
        Withheld::new(vocabulary)
    } else {
        Withheld::encrypting(vocabulary)
    }
}

/// A conversion generates no passwords, so one that looks harmless is withheld like any other.
pub(super) fn is_harmless(vocabulary: &Vocabulary, key: &str, value: &str) -> bool {
    value.is_empty() || vocabulary.is_harmless(key, value) && !is_secret_key(key)
}

/// Whether a word of a command names an option. Go's have one dash, as a password that follows `-p` does.
pub(super) fn is_option_name(vocabulary: &Vocabulary, word: &str) -> bool {
    is_option(word) || word.starts_with('-') && vocabulary.defines(word)
}

/// Whether each line of a mounted file is a harmless setting. `text` has no comments.
pub(super) fn is_harmless_file(vocabulary: &Vocabulary, text: &str) -> bool {
    text.lines().all(|line| {
        let line = line.trim();
        let (key, value) = line.split_once([' ', '\t', '=', ':']).unwrap_or((line, ""));
        vocabulary.is_harmless("", line)
            || vocabulary.defines(key) && is_harmless(vocabulary, key, value)
    })
}
