//! Writes start scripts. Text from the Compose file is escaped for the shell, and then for the
//! template engine.

use std::collections::{BTreeMap, BTreeSet};

use regex::Captures;

use super::gate;
use super::group::ServiceGroup;
use super::mounts::is_linked;
use super::references::{REFERENCE_MARK, SPLIT, VariableReferences};
use super::service::Service;
use super::text::WORD;
use privacy::hidden_files;
use privacy::withheld::Withheld;

/// Stops the script outside a container: it writes to absolute paths, which on other backends are
/// the host's.
const CONTAINER_GUARD: &str = "command -v entrypoint >/dev/null || { echo 'this system needs its image: use the docker or podman backend' >&2; exit 1; }\n";

/// The start scripts of a system, and the files and references that they use.
pub(super) struct StartScripts<'a> {
    groups: &'a [ServiceGroup],
    pub(super) files: BTreeMap<String, String>,
    pub(super) references: BTreeSet<String>,
    variables: &'a VariableReferences,
    pub(super) withheld: Withheld,
}

impl<'g> StartScripts<'g> {
    pub(super) fn new(
        groups: &'g [ServiceGroup],
        variables: &'g VariableReferences,
        withheld: Withheld,
    ) -> StartScripts<'g> {
        StartScripts {
            groups,
            files: BTreeMap::new(),
            references: BTreeSet::new(),
            variables,
            withheld,
        }
    }

    /// The template of a shell word that is the value of `key`, or a placeholder for it. The placeholder
    /// names its `owner`, so that it keeps its meaning if the original gains other services.
    fn admit(&mut self, owner: &str, key: &str, word: &str) -> String {
        let template = self.shell_word_template(word);
        let value = self.variables.substitute_values(word);
        // The original may later refer to other variables than those in `[environment]`.
        let filled = if word.contains(&format!("{REFERENCE_MARK}{SPLIT}")) {
            self.text_to_template(&params::shell::join(value.split_whitespace()))
        } else {
            self.shell_word_template(&value)
        };
        let vocabulary = &self.withheld.vocabulary;
        let mut masked = vocabulary.texts_to_mask(&value);
        for name in word.split(REFERENCE_MARK).skip(1).step_by(2) {
            let reference = format!("{REFERENCE_MARK}{name}{REFERENCE_MARK}");
            masked.extend(vocabulary.texts_to_mask(&self.variables.substitute_values(&reference)));
        }
        let name = format!("{owner} {}", key.trim_start_matches('-'));
        if gate::is_harmless(vocabulary, key, &value) {
            self.withheld.offer(name.trim(), filled, masked);
            return template;
        }
        self.withheld.withhold(name.trim(), filled, masked)
    }

    /// The templates of the words of a service's command.
    fn command_words(&mut self, service: &Service) -> Vec<String> {
        let mut words = Vec::new();
        // Some options of Redis take several values.
        let mut option = "command";
        for word in &service.argv {
            let vocabulary = &self.withheld.vocabulary;
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            let is_named = gate::is_option_name(vocabulary, name);
            let is_program = option == "command" && vocabulary.is_known(word);
            let is_port = service.port.is_some_and(|port| port.to_string() == *word);
            if is_named && !value.is_empty() {
                words.push(format!("{name}={}", self.admit(&service.name, name, value)));
                option = "command";
            } else if is_named || is_program || is_port || service.files.contains_key(word) {
                words.push(self.shell_word_template(word));
                option = if is_named { name } else { option };
            } else {
                words.push(self.admit(&service.name, option, word));
            }
        }
        words
    }

    /// A file is withheld as a whole, because the placeholders of lines would shift in an edit of the original.
    fn file_template(&mut self, service: &str, target: &str, text: &str) -> String {
        let vocabulary = &self.withheld.vocabulary;
        let name = format!("{service} {target}");
        let masked = hidden_files::texts_of_file(text, vocabulary);
        let settings = text
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'));
        let settings = String::from_iter(settings.flat_map(|line| [line, "\n"]));
        if !text.starts_with("#!") && gate::is_harmless_file(vocabulary, &settings) {
            let template = self.text_to_template(&settings);
            self.withheld.offer(&name, template.clone(), masked);
            return template;
        }
        // The file stays in the node's directory if the run keeps its data, and nothing masks a comment.
        let is_kept = |line: &&str| line.starts_with("#!") || !line.trim_start().starts_with('#');
        let text = String::from_iter(text.lines().filter(is_kept).flat_map(|line| [line, "\n"]));
        self.withheld
            .withhold(&name, self.text_to_template(&text), masked)
    }

    pub(super) fn group_start_script(&mut self, services: &[Service]) -> String {
        let mut script = CONTAINER_GUARD.to_owned();
        let is_shared = |(name, value): &(&String, &String)| {
            services
                .iter()
                .all(|service| service.environment.get(*name) == Some(*value))
        };
        script += &self.export_lines(
            &services[0],
            services[0].environment.iter().filter(is_shared),
        );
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
            script += &self.export_lines(
                service,
                service.environment.iter().filter(|entry| !is_shared(entry)),
            );
            script += &self.service_launch_script(service);
        }
        script
            + "{% else %}\necho 'the Compose file has no service for {{name}}: lower `nodes`' >&2; exit 1\n{% endif %}\n"
    }

    fn export_lines<'a>(
        &mut self,
        service: &Service,
        variables: impl Iterator<Item = (&'a String, &'a String)>,
    ) -> String {
        variables
            .map(|(name, value)| {
                format!("export {name}=") + &self.admit(&service.name, name, value) + "\n"
            })
            .collect()
    }

    fn service_launch_script(&mut self, service: &Service) -> String {
        let mut script = String::new();
        let mut words = self.command_words(service);
        for (target, text) in &service.files {
            let file = self.add_mounted_file(&service.name, target, text);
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
    fn add_mounted_file(&mut self, service: &str, target: &str, text: &str) -> String {
        let text = self.file_template(service, target, text);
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
