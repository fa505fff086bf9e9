//! The top-level help, which lists the subcommands in groups.

use clap::Command;

use crate::commands::manual::WAYS_IN;

/// Help text is wrapped at this column, also on a wider terminal.
pub(super) const WIDTH_MAX: usize = 100;

/// The heading and subcommands of each group, in order.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "Run tests",
        &[
            "assess", "explore", "sweep", "run", "plan", "shrink", "power", "render", "merge",
        ],
    ),
    (
        "Examine results",
        &[
            "check", "replay", "capture", "serve", "trends", "compare", "publish", "verify",
            "prune",
        ],
    ),
    (
        "Control a cluster",
        &["up", "exec", "fault", "heal", "status"],
    ),
    ("Define a system", &["init", "client-test"]),
    (
        "Set up the host",
        &["doctor", "install", "image", "clean", "completions"],
    ),
    ("Reference", &["list", "docs", "schema"]),
];

/// The help template for a command with these subcommands. clap has a single heading for all
/// subcommands, so it renders each group as a command of its own.
pub(super) fn template(root: &Command) -> String {
    let style = root.get_styles().get_header();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    template += &format!("{style}Where to begin:{style:#}\n");
    for [who, command, topic] in WAYS_IN {
        template += &format!("  {who:28}{command:30}(schism docs {topic})\n");
    }
    template.push('\n');
    for (heading, names) in GROUPS {
        let members = names.iter().filter_map(|&name| {
            let about = root.find_subcommand(name)?.get_about()?;
            Some(Command::new(name).about(about.clone()))
        });
        let list = Command::new("group")
            .max_term_width(WIDTH_MAX)
            .disable_help_subcommand(true)
            .help_template("{subcommands}")
            .subcommands(members)
            .render_help();
        template += &format!("{style}{heading}:{style:#}\n{}\n", list.ansi());
    }
    template + &format!("{style}Options:{style:#}\n{{options}}{{after-help}}")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::GROUPS;
    use crate::commands::cli::Cli;

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let cli = Cli::command();
        let visible = cli.get_subcommands().filter(|sub| !sub.is_hide_set());
        let mut visible: Vec<&str> = visible.map(clap::Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|group| group.1).copied().collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }

    #[test]
    fn the_help_lists_each_command_below_its_heading() {
        let help = Cli::command().render_help().to_string();
        for (heading, names) in GROUPS {
            let mut sections = help.split("\n\n");
            let section = sections
                .find(|text| text.starts_with(heading))
                .expect(heading);
            for name in *names {
                assert!(section.contains(&format!("\n  {name} ")), "{name}:\n{help}");
            }
        }
        assert!(help.contains("Options:\n  -v, --verbose"), "{help}");
    }
}
