//! Imitates the usual forms of the programs with which start scripts write a configuration. Any other form is
//! recorded like an unknown program.

use std::path::Path;
use std::sync::LazyLock;

use params::SpecError;
use regex::{Captures, Regex};

use super::sed;
use super::state::{OPEN_LINE, Shell, Status, unknown_output};
use crate::configuration::limits::MEMBERS_MAX;
use crate::configuration::setting::Setting;
use crate::configuration::unknown;

/// `None` if it has an escape other than these two.
fn unescaped(text: &str) -> Option<String> {
    let is_modelled = text
        .split('\\')
        .skip(1)
        .all(|rest| rest.starts_with(['n', 't']));
    is_modelled.then(|| text.replace(r"\n", "\n").replace(r"\t", "\t"))
}

/// Without `-e`, the meaning of a backslash depends on the shell.
fn echo(arguments: &[&str]) -> Option<String> {
    let is_option = |word: &&&str| matches!(**word, "-e" | "-n" | "-ne" | "-en");
    let (options, words) = arguments.split_at(arguments.iter().take_while(is_option).count());
    let has = |flag| options.iter().any(|option| option.contains(flag));
    let text = words.join(" ") + if has('n') { "" } else { "\n" };
    if has('e') {
        unescaped(&text)
    } else {
        (!text.contains('\\') && words.first() != Some(&"-E")).then_some(text)
    }
}

/// The lines of what a command prints, each at the place of this word.
fn printed_lines(word: &Setting, text: Option<String>) -> Vec<Setting> {
    let Some(text) = text else {
        return vec![unknown_output(word)];
    };
    let mut lines = word
        .with_value(text.strip_suffix('\n').unwrap_or(&text))
        .lines();
    if let Some(last) = lines.last_mut().filter(|_| !text.ends_with('\n')) {
        OPEN_LINE.clone_into(&mut last.key);
    }
    lines
}

fn printf(format: &str, values: &[&str]) -> Option<String> {
    let is_plain = |value: &&str| {
        value
            .parse::<i64>()
            .is_ok_and(|it| it.to_string() == *value)
    };
    if format.starts_with('-')
        || format.contains("%d") && !format.contains("%s") && !values.iter().all(is_plain)
    {
        return None;
    }
    let format = unescaped(format)?.replace("%d", "%s");
    let parts = Vec::from_iter(format.split("%s"));
    if parts.iter().any(|part| part.contains('%')) {
        return None;
    }
    let mut values = values.iter();
    let mut text = String::new();
    loop {
        text += parts[0];
        for part in &parts[1..] {
            text += values.next().unwrap_or(&"");
            text += part;
        }
        if values.len() == 0 || parts.len() == 1 {
            return Some(text);
        }
    }
}

/// The field that `awk '{print $N}'` or `cut -dX -fN` prints of a line.
fn field_of<'a>(name: &str, arguments: &[&str], line: &'a str) -> Option<&'a str> {
    static FORM: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^(?:awk (?:-F ?(.) )?\{ ?print \$(\d|NF) ?;? ?\}|cut -d ?(.) -f ?(\d))$")
            .expect("a valid pattern")
    });
    let command = format!("{name} {}", arguments.join(" "));
    let form = FORM.captures(&command)?;
    let fields: Vec<&str> = match form.get(1).or(form.get(3)) {
        Some(separator) => line.split(separator.as_str()).collect(),
        None => line.split_whitespace().collect(),
    };
    if name == "cut" && fields.len() == 1 {
        return Some(line);
    }
    let number = form
        .get(2)
        .or(form.get(4))?
        .as_str()
        .parse()
        .unwrap_or(fields.len());
    Some(fields.get(number.checked_sub(1)?).unwrap_or(&""))
}

impl Shell<'_> {
    /// Returns `None` unless the command is imitated.
    pub(super) fn utility(
        &mut self,
        first: &Setting,
        arguments: &[Setting],
    ) -> Result<Option<Status>, SpecError> {
        let texts = Vec::from_iter(arguments.iter().map(|word| word.value.expose()));
        let operands = Vec::from_iter(
            arguments
                .iter()
                .filter(|word| !word.value.starts_with("-"))
                .cloned(),
        );
        let has = |option: char| {
            texts.iter().any(|text| {
                text.starts_with('-') && !text.starts_with("--") && text.contains(option)
            })
        };
        let last = arguments.last().unwrap_or(first);
        let printed = match (first.file_name(), &texts[..]) {
            ("echo", _) => Some(printed_lines(last, echo(&texts))),
            ("printf", [format, values @ ..]) => Some(printed_lines(last, printf(format, values))),
            ("cat", _) if operands.len() == arguments.len() => Some(self.input_or(&operands)?),
            ("head", ["-1" | "-n1"] | ["-n", "1"]) => {
                Some(self.input.iter().take(1).cloned().collect())
            }
            ("envsubst", []) => Some(self.substitute_input()),
            (name @ ("awk" | "cut"), _) => {
                let field = |line: &Setting| {
                    let text = line.value.expose();
                    field_of(name, &texts, text)
                        .filter(|_| !unknown::is_in(text))
                        .map(|field| line.with_value(field))
                };
                self.input.iter().map(field).collect()
            }
            ("seq", [from, to]) => match (from.parse::<usize>(), to.parse::<usize>()) {
                (Ok(from), Ok(to)) if to <= from.saturating_add(MEMBERS_MAX) => Some(
                    (from..=to)
                        .map(|number| last.with_value(number.to_string()))
                        .collect(),
                ),
                _ => None,
            },
            (name @ ("hostname" | "getent" | "dig"), _) => self
                .resolve(name, &texts)
                .map(|text| vec![last.with_value(text)]),
            ("tee", _) => {
                for path in &operands {
                    self.write_file(path, self.input.clone(), has('a'))?;
                }
                Some(self.input.clone())
            }
            ("touch", _) => {
                for path in operands
                    .iter()
                    .filter(|_| self.files.are_complete())
                    .cloned()
                    .collect::<Vec<_>>()
                {
                    self.write_file(&path, Vec::new(), true)?;
                }
                Some(Vec::new())
            }
            ("cp" | "mv" | "ln", _) => Some(self.copy(&operands).map(|()| Vec::new())?),
            ("sed", _) => self.sed(arguments)?,
            ("grep", _) => {
                return self
                    .grep(
                        &operands,
                        has('E'),
                        has('q') && !"viwxFPef".chars().any(has),
                    )
                    .map(Some);
            }
            _ => None,
        };
        Ok(printed.map(|lines| {
            self.output.extend(lines);
            Some(true)
        }))
    }

    fn input_or(&mut self, paths: &[Setting]) -> Result<Vec<Setting>, SpecError> {
        if paths.is_empty() {
            return Ok(self.input.clone());
        }
        let mut lines = Vec::new();
        for path in paths {
            lines.extend(self.lines_of(path)?);
        }
        Ok(lines)
    }

    fn substitute_input(&self) -> Vec<Setting> {
        static VARIABLE: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"\$\{(\w+)\}|\$([A-Za-z_]\w*)").expect("a valid pattern"));
        let value = |found: &Captures<'_>| {
            let name = found
                .get(1)
                .or(found.get(2))
                .map_or("", |name| name.as_str());
            match self
                .scope
                .variables
                .get(name)
                .filter(|_| self.scope.exported.contains(name))
            {
                // A long value is a sign of variables that multiply.
                Some(variable) if variable.value.expose().len() < 4096 => {
                    variable.value.expose().to_owned()
                }
                None if self.knows_environment => String::new(),
                _ => unknown::mark(&format!("${name}")),
            }
        };
        let substituted = |line: &Setting| {
            line.with_value(VARIABLE.replace_all(line.value.expose(), value))
                .lines()
        };
        self.input.iter().flat_map(substituted).collect()
    }

    /// What a question about a name or an address prints.
    fn resolve(&self, program: &str, arguments: &[&str]) -> Option<String> {
        let own = self.hosts.first()?;
        let address_of = |name: &str| {
            self.hosts
                .iter()
                .find(|host| host.has_name(name))?
                .address()
        };
        let short = self
            .scope
            .variables
            .get("HOSTNAME")
            .map(|variable| variable.value.expose())?;
        let full = own
            .names
            .iter()
            .filter(|name| name.starts_with(&format!("{short}.")))
            .max_by_key(|name| name.len());
        match (program, arguments) {
            ("hostname", [] | ["-s"]) => Some(short.to_owned()),
            ("hostname", ["-f" | "--fqdn"]) => Some(full.map_or(short, String::as_str).to_owned()),
            ("hostname", ["-d"]) => Some(full?.split_once('.')?.1.to_owned()),
            ("hostname", ["-i" | "-I" | "--ip-address"]) => own.address().cloned(),
            ("getent", ["hosts" | "ahostsv4", name]) => {
                Some(format!("{} {name}", address_of(name)?))
            }
            ("dig", ["+short", name] | [name, "+short"]) => address_of(name).cloned(),
            _ => None,
        }
    }

    fn copy(&mut self, operands: &[Setting]) -> Result<(), SpecError> {
        let Some((target, originals)) = operands.split_last() else {
            return Ok(());
        };
        let target_path = Path::new(target.value.expose());
        let looks_like_dir =
            target.value.ends_with("/") || target.value == "." || originals.len() > 1;
        for original in originals {
            let from = original.place.clone().unwrap_or_default().file;
            let pattern = original.value.expose();
            let mut found = self
                .files
                .find(pattern, &from, self.sources)
                .unwrap_or_default();
            let is_one_file = found.len() == 1 && !pattern.contains('*');
            if found.is_empty() {
                found = self
                    .files
                    .find(&format!("{pattern}/*"), &from, self.sources)
                    .unwrap_or_default();
            }
            if found.is_empty() && target_path.extension().is_some() {
                let content = original.with_value(unknown::mark(unknown::MISSING_ORIGINAL));
                self.write_file(target, vec![content], false)?;
            }
            for file in found {
                self.sources.record(&file);
                // Whether the target is a directory is not known, so both paths get the file.
                if is_one_file && !looks_like_dir {
                    self.write_file(target, file.placed_lines(), false)?;
                }
                if !is_one_file || looks_like_dir || target_path.extension().is_none() {
                    let inside = target.with_value(target_path.join(file.name()).to_string_lossy());
                    self.write_file(&inside, file.placed_lines(), false)?;
                }
            }
        }
        Ok(())
    }

    fn sed(&mut self, arguments: &[Setting]) -> Result<Option<Vec<Setting>>, SpecError> {
        let Some(command) = sed::Command::parse(arguments) else {
            return Ok(None);
        };
        if !command.is_in_place {
            return Ok(Some(command.apply(self.input_or(&command.paths)?)));
        }
        for path in &command.paths {
            let lines = command.apply(self.lines_of(path)?);
            self.write_file(path, lines, false)?;
        }
        Ok(Some(Vec::new()))
    }

    fn grep(
        &mut self,
        operands: &[Setting],
        is_extended: bool,
        is_plain_search: bool,
    ) -> Result<Status, SpecError> {
        let Some((pattern, paths)) = operands.split_first() else {
            return Ok(None);
        };
        if !is_plain_search {
            self.output.push(unknown_output(pattern));
            return Ok(None);
        }
        let lines = self.input_or(paths)?;
        if lines
            .iter()
            .chain([pattern])
            .any(|line| unknown::is_in(line.value.expose()))
        {
            return Ok(None);
        }
        let pattern = sed::expression(pattern.value.expose(), is_extended);
        Ok(pattern.map(|pattern| {
            lines
                .iter()
                .any(|line| pattern.is_match(line.value.expose()))
        }))
    }
}
