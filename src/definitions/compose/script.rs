//! Writes start scripts. Text from the Compose file is escaped for the shell, and then for the
//! template engine.

use std::collections::{BTreeMap, BTreeSet};

use regex::Captures;

use super::group::ServiceGroup;
use super::hosts::Hosts;
use super::mounts::is_linked;
use super::references::{REFERENCE_MARK, SPLIT};
use super::service::Service;
use super::text::WORD;
use crate::definitions::configuration::withheld::Withheld;

/// Stops the script outside a container: it writes to absolute paths, which on other backends are
/// the host's.
const CONTAINER_GUARD: &str = "command -v entrypoint >/dev/null || { echo 'this system needs its image: use the docker or podman backend' >&2; exit 1; }\n";

/// The start scripts of a system, and the files and references that they use.
pub(super) struct StartScripts<'a> {
    groups: &'a [ServiceGroup],
    pub(super) files: BTreeMap<String, String>,
    pub(super) references: BTreeSet<String>,
    /// Takes the values that are not harmless, unless the scripts may have them.
    pub(super) withheld: Option<&'a mut Withheld>,
}

impl<'g> StartScripts<'g> {
    pub(super) fn new(
        groups: &'g [ServiceGroup],
        hosts: &Hosts,
        mut withheld: Option<&'g mut Withheld>,
    ) -> StartScripts<'g> {
        if let Some(withheld) = &mut withheld {
            withheld.allow("entrypoint");
            for name in hosts.keys() {
                withheld.allow(name);
            }
            for service in groups.iter().flat_map(|group| &group.services) {
                withheld.allow(&service.name);
                for (key, _) in service.settings() {
                    withheld.allow(key);
                }
            }
        }
        StartScripts {
            groups,
            files: BTreeMap::new(),
            references: BTreeSet::new(),
            withheld,
        }
    }

    /// The template of a value, or a placeholder for it.
    fn admit(&mut self, key: &str, value: &str, template: String) -> String {
        let Some(withheld) = &mut self.withheld else {
            return template;
        };
        let placeholder = withheld.placeholder_of_template(key, value, template.clone());
        placeholder.unwrap_or(template)
    }

    fn admit_word(&mut self, key: &str, word: &str) -> String {
        let template = self.shell_word_template(word);
        self.admit(key, word, template)
    }

    fn file_template(&mut self, target: &str, text: &str) -> String {
        if self.withheld.is_none() {
            return self.text_to_template(text);
        }
        let mut template = String::new();
        for line in text.lines() {
            // The file stays in the node's directory, so a comment would be a part of the results.
            if !line.trim_start().starts_with('#') || line.starts_with("#!") {
                template += &self.admit(target, line, self.text_to_template(line));
            }
            template += "\n";
        }
        template
    }

    pub(super) fn group_start_script(&mut self, services: &[Service]) -> String {
        let mut script = CONTAINER_GUARD.to_owned();
        let is_shared = |(name, value): &(&String, &String)| {
            services
                .iter()
                .all(|service| service.environment.get(*name) == Some(*value))
        };
        script += &self.export_lines(services[0].environment.iter().filter(is_shared));
        if services
            .iter()
            .all(|service| service.name == services[0].name)
        {
            return script + &self.service_launch_script(&services[0]);
        }
        for (number, service) in (1..).zip(services) {
            script += &format!(
                "{{% {} index == {number} %}}\n",
                if number == 1 { "if" } else { "elif" }
            );
            script +=
                &self.export_lines(service.environment.iter().filter(|entry| !is_shared(entry)));
            script += &self.service_launch_script(service);
        }
        script
            + "{% else %}\necho 'the Compose file has no service for {{name}}: lower `nodes`' >&2; exit 1\n{% endif %}\n"
    }

    fn export_lines<'a>(
        &mut self,
        variables: impl Iterator<Item = (&'a String, &'a String)>,
    ) -> String {
        variables
            .map(|(name, value)| format!("export {name}=") + &self.admit_word(name, value) + "\n")
            .collect()
    }

    fn service_launch_script(&mut self, service: &Service) -> String {
        let mut script = String::new();
        let mut words = Vec::new();
        for word in &service.argv {
            words.push(if service.files.contains_key(word) {
                self.shell_word_template(word)
            } else {
                self.admit_word("command", word)
            });
        }
        for (target, text) in &service.files {
            let file = self.add_mounted_file(target, text);
            let path = self.shell_word_template(target);
            let is_script = text.starts_with("#!");
            let may_move = !is_script && !is_linked(&service.files, target);
            // An argument can point into the node's directory, which any USER may read.
            if let Some(word) = words.iter_mut().find(|word| **word == path && may_move) {
                *word = format!("{{{{dir | quote}}}}/{file}");
                continue;
            }
            // Only at the first start: the service may rewrite the file.
            let chmod = if is_script {
                format!(" && chmod +x {path}")
            } else {
                String::new()
            };
            script += &format!(
                "[ -e mounted ] || {{ mkdir -p \"$(dirname {path})\" && cp {file} {path}{chmod}; }} || exit\n"
            );
        }
        if !script.is_empty() {
            script += ": >mounted\n";
        }
        if let Some(dir) = &service.working_dir {
            script += &format!(
                "mkdir -p {0} && cd {0} || exit\n",
                self.shell_word_template(dir)
            );
        }
        if service
            .argv
            .iter()
            .any(|word| word.contains(&format!("{REFERENCE_MARK}{SPLIT}")))
        {
            script += "set -f\n";
        }
        script += "exec";
        for (word, original) in words.iter().zip(&service.argv) {
            script += if original.starts_with("--") {
                " \\\n    "
            } else {
                " "
            };
            script += word;
        }
        script + "\n"
    }

    /// Adds an entry to `[files]`, and returns its name.
    fn add_mounted_file(&mut self, target: &str, text: &str) -> String {
        let text = self.file_template(target, text);
        let base = target
            .rsplit('/')
            .next()
            .unwrap_or(target)
            .replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
        let mut names = (1..=self.files.len() + 1).map(|number| format!("mount{number}-{base}"));
        let name = names
            .find(|name| self.files.get(name).is_none_or(|other| *other == text))
            .expect("there are more names than files");
        self.files.insert(name.clone(), text);
        name
    }

    /// A template for one shell word.
    fn shell_word_template(&mut self, text: &str) -> String {
        let mut word = String::new();
        for (index, part) in text.split(REFERENCE_MARK).enumerate() {
            let name = part.trim_start_matches(SPLIT);
            if index % 2 == 1 && super::variables::is_shell_variable_name(name) {
                self.references.insert(name.to_owned());
                // Empty quotes end the name of the variable.
                word += &if name == part {
                    format!("\"${name}\"")
                } else {
                    format!("${name}''")
                };
            } else if !text.is_empty()
                && part
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "_-./:,=".contains(c))
            {
                word += part;
            } else {
                word += &format!("'{}'", part.replace('\'', r#"'"'"'"#));
            }
        }
        self.text_to_template(&word)
    }

    /// A template that renders to this text, with the nodes' addresses in place of static ones.
    fn text_to_template(&self, text: &str) -> String {
        let mut parts = text.split('{');
        let mut escaped = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let may_open_tag = part.is_empty()
                || part.starts_with(|c: char| "%#".contains(c) || c.is_ascii_digit());
            escaped += if may_open_tag { r#"{{ "{" }}"# } else { "{" };
            escaped += part;
        }
        let replaced = WORD.replace_all(&escaped, |word: &Captures<'_>| {
            let has_address =
                |service: &Service| service.addresses.iter().any(|address| *address == word[0]);
            let mut groups = self.groups.iter().enumerate();
            match groups
                .find_map(|(at, group)| Some((at, group.services.iter().position(has_address)?)))
            {
                // A definition must render with any number of nodes.
                Some((0, at)) => format!("{{{{nodes[{at}].ip if nodes[{at}] is defined}}}}"),
                Some((group, at)) => format!("{{{{roles.{}[{at}].ip}}}}", self.groups[group].role),
                None => word[0].to_owned(),
            }
        });
        replaced.into_owned()
    }
}
