//! Every option that takes text must be classified, so that the canary tests cover a new one.

use std::any::TypeId;
use std::collections::BTreeSet;
use std::ffi::OsString;

use clap::CommandFactory as _;

use super::Cli;

const OPTIONS: &str = include_str!("../../../tests/canaries/options.txt");

/// The options and arguments of a command that take any text. Numbers, paths and choices have other types.
fn add_text_options(command: &clap::Command, name: &str, all: &mut BTreeSet<String>) {
    for argument in command.get_arguments() {
        let kind = argument.get_value_parser().type_id();
        let is_text = kind == TypeId::of::<String>() || kind == TypeId::of::<OsString>();
        if is_text && argument.get_possible_values().is_empty() {
            let long = argument.get_long().map(|long| format!("--{long}"));
            let option = long.unwrap_or_else(|| argument.get_id().as_str().to_uppercase());
            all.insert(format!("{name} {option}"));
        }
    }
    for subcommand in command.get_subcommands() {
        let name = format!("{name}/{}", subcommand.get_name());
        add_text_options(subcommand, name.trim_start_matches('/'), all);
    }
}

#[test]
fn every_option_that_takes_text_is_classified() {
    let mut actual = BTreeSet::new();
    add_text_options(&Cli::command(), "", &mut actual);
    let mut classified = BTreeSet::new();
    for line in OPTIONS.lines().filter(|line| !line.starts_with('#')) {
        if let [_class, command, options @ ..] = &Vec::from_iter(line.split_whitespace())[..] {
            classified.extend(options.iter().map(|option| format!("{command} {option}")));
        }
    }
    let differences = Vec::from_iter(actual.symmetric_difference(&classified));
    assert!(
        differences.is_empty(),
        "add these to tests/canaries/options.txt, or remove them from it: {differences:?}"
    );
}
