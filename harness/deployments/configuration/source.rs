//! The text of one file, with the place of each line in what the user wrote.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::limits::{FILE_BYTES_MAX, MANIFEST_BYTES_MAX};
use super::private::Private;
use super::setting::{Place, Setting};
use super::template;

const TEMPLATE_WORDS: &[&str] = &[
    "ctmpl", "epp", "erb", "in", "j2", "jinja", "jinja2", "mustache", "template", "tftpl", "tmpl",
    "tpl",
];

/// A text file, without a byte order mark, and with line feeds as its line ends.
#[derive(Debug, Clone, Default)]
pub struct Source {
    /// The file that messages name. For a text inside another file, it is the outer one.
    pub path: PathBuf,
    pub text: Private,
    /// The file as it was saved, to which a patch applies.
    pub saved: SavedBytes,
    /// Whether the user named the file itself, and not only its directory.
    pub named: bool,
    /// The path at which the server sees the file, if that is known.
    pub seen_as: Option<PathBuf>,
    /// Whether schism wrote the text, to imitate a part of a container image.
    pub is_stand_in: bool,
    /// The number of includes that led here.
    pub depth: usize,
    /// When the file of a running server was last changed, in seconds since 1970.
    pub changed_s: Option<u64>,
    /// What the script that wrote it had done before, and schism does not follow.
    pub unfollowed: Option<Unfollowed>,
    /// The place of each line, unless the text is a file of its own.
    origins: Vec<Place>,
}

/// A part of a script whose effect schism does not model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unfollowed {
    pub place: Place,
    /// Such as "`let`".
    pub what: String,
}

/// The user's bytes, which `Debug` does not print.
#[derive(Clone, Default)]
pub struct SavedBytes(pub Vec<u8>);

impl std::fmt::Debug for SavedBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

pub fn path_error(path: &Path, message: impl Into<String>) -> SpecError {
    SpecError::at(&path.to_string_lossy(), "", 0..0, message)
}

fn bytes_max(path: &Path) -> u64 {
    match path.extension().and_then(|ending| ending.to_str()) {
        Some("yaml" | "yml" | "json") => MANIFEST_BYTES_MAX,
        _ => FILE_BYTES_MAX,
    }
}

impl Source {
    pub fn new(path: impl Into<PathBuf>, text: &str) -> Source {
        Source::decode(path.into(), text.as_bytes())
    }

    fn decode(path: PathBuf, bytes: &[u8]) -> Source {
        Source {
            path,
            text: crate::text::decode(bytes).into(),
            saved: SavedBytes(bytes.to_vec()),
            ..Source::default()
        }
    }

    /// Refuses what is too large or no text.
    pub fn from_bytes(path: &Path, bytes: &[u8]) -> Result<Source, SpecError> {
        if bytes.len() as u64 > bytes_max(path) {
            let mebibytes = bytes_max(path) >> 20;
            return Err(
                path_error(path, format!("the file is larger than {mebibytes} MiB"))
                    .help("name only the server's configuration files"),
            );
        }
        let source = Source::decode(path.to_owned(), bytes);
        if source.text.expose().contains(['\0', template::MARK]) {
            return Err(path_error(path, "expected a text file").help("save it as UTF-8"));
        }
        Ok(source)
    }

    pub fn read(path: &Path) -> Result<Source, SpecError> {
        let unreadable = |error| SpecError::unreadable(path, &error);
        // Even opening a device can have an effect: it arms a watchdog.
        if !fs::metadata(path).map_err(unreadable)?.is_file() {
            return Err(path_error(path, "expected a regular file")
                .help("save the configuration to a file, and name that file"));
        }
        let mut bytes = Vec::new();
        let file = fs::File::open(path).map_err(unreadable)?;
        file.take(bytes_max(path) + 1)
            .read_to_end(&mut bytes)
            .map_err(unreadable)?;
        Source::from_bytes(path, &bytes)
    }

    /// A text that a script writes or another file contains. Each value is one line.
    pub fn from_lines(lines: &[Setting]) -> Source {
        let mut text = String::new();
        let mut origins = Vec::new();
        for line in lines {
            text += line.value.expose();
            text.push('\n');
            origins.push(line.place.clone().unwrap_or_default().derived());
        }
        let path = origins.first().map(|place| place.file.clone());
        Source {
            origins,
            ..Source::new(path.unwrap_or_default(), &text)
        }
    }

    /// The text that is the value of a setting, such as a script or an entry of a ConfigMap.
    pub fn within(setting: &Setting) -> Source {
        let place = setting.place.clone().unwrap_or_default();
        let count = setting.value.expose().lines().count();
        // Only a block that keeps its line breaks has a line for each of the text's.
        let is_block = place.last_line >= place.line + count;
        let mut lines = Vec::new();
        for (index, text) in setting.value.expose().lines().enumerate() {
            let mut own = place.clone();
            if is_block {
                own.line = place.line + 1 + index;
                own.last_line = own.line;
            }
            lines.push(Setting::new("", text).at(own));
        }
        Source {
            path: place.file,
            ..Source::from_lines(&lines)
        }
    }

    pub fn at(self, seen_as: impl Into<PathBuf>) -> Source {
        Source {
            seen_as: Some(seen_as.into()),
            ..self
        }
    }

    pub fn without_time(self) -> Source {
        Source {
            changed_s: None,
            ..self
        }
    }

    /// The file's name, without its directory.
    pub fn name(&self) -> &str {
        let path = self.seen_as.as_ref().unwrap_or(&self.path);
        path.file_name()
            .and_then(|name| name.to_str())
            .unwrap_or_default()
    }

    pub fn has_ending(&self, endings: &[&str]) -> bool {
        endings.iter().any(|ending| self.name().ends_with(ending))
    }

    pub fn is_script(&self) -> bool {
        self.text.starts_with("#!")
    }

    /// Whether the text is only a part of the file at `path`, or was made from it.
    pub fn is_derived(&self) -> bool {
        !self.origins.is_empty()
    }

    /// The trimmed lines that are neither blank nor `#` comments, with their numbers.
    pub fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        (1..)
            .zip(self.text.expose().lines().map(str::trim))
            .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    }

    /// Every line as it is, with its place.
    pub fn placed_lines(&self) -> Vec<Setting> {
        let lines = (1..).zip(self.text.expose().lines());
        lines
            .map(|(number, text)| Setting::new("", text).at(self.place(number, number)))
            .collect()
    }

    pub fn place(&self, line: usize, last_line: usize) -> Place {
        let origin = |line: usize| {
            let own = self.origins.get(line.saturating_sub(1));
            own.or(self.origins.last())
        };
        match (origin(line), origin(last_line)) {
            (Some(first), Some(last)) if first.file == last.file => Place {
                last_line: first.last_line.max(last.last_line),
                ..first.clone()
            },
            (Some(first), _) => first.clone(),
            _ => Place {
                file: self.path.clone(),
                line,
                last_line,
                is_derived: false,
            },
        }
    }

    /// An error on a line, or in the whole file if `line` is 0. The snippet shows only the line's
    /// key, because the rest may be a secret.
    pub fn error(&self, line: usize, message: impl Into<String>) -> SpecError {
        static KEY: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r#"^\s*((?:export |- )?[A-Za-z_."-]+[0-9]?\s*)(=[^=]|:\s)"#)
                .expect("a valid pattern")
        });
        if line == 0 {
            return path_error(&self.path, message);
        }
        let key = KEY.captures(self.text.expose().lines().nth(line - 1).unwrap_or_default());
        let start = key.map(|key| format!("{}{}", &key[1], &key[2][..1]));
        self.place(line, line)
            .error(&start.unwrap_or_default(), message)
    }

    /// Refuses a template. The tags of Jinja, Helm, ERB and Terraform show one, and so does any placeholder in a
    /// file that is named like one.
    pub fn check_rendered(&self) -> Result<(), SpecError> {
        static TAG: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"\{\{.*?\}\}|\{\{-?(\s|$)|\{%[-+]?\s*(if|for|set|end\w+|include|macro|raw)\b|<%.*%>|<%[-=]?(\s|$)|%\{~?\s*(if|for|end\w+)\b|\$\{(var|local|each|count)\.\w|@@[A-Za-z_]+@@").expect("a valid pattern")
        });
        // The subject mappings of NATS have functions in the same braces.
        static MAPPING: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"^\{\{\s*[A-Za-z]+\s*\(\s*\d").expect("a valid pattern"));
        static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"\$\{?[A-Za-z_]|@[A-Za-z_]+@|__[A-Z]\w*__|%[A-Z_]{2,}%|<[A-Z_a-z-]{2,}>")
                .expect("a valid pattern")
        });
        let mut words = self.name().split(['.', '-', '_']).skip(1);
        let is_named_so = words.any(|word| TEMPLATE_WORDS.contains(&word));
        let has_tag = |line: &str| {
            let code = line.split(" # ").next().unwrap_or_default();
            is_named_so && PLACEHOLDER.is_match(code)
                || TAG
                    .find_iter(code)
                    .any(|tag| !MAPPING.is_match(tag.as_str()))
        };
        let Some((line, _)) = self.lines().find(|(_, line)| has_tag(line)) else {
            return Ok(());
        };
        let help = if self.text.contains(".Values") || self.text.contains(".Release") {
            "render the chart with `helm template NAME CHART -f values.yaml >rendered.yaml`, and pass that file"
        } else {
            "copy the running cluster with `schism assess ssh://HOST1 ssh://HOST2 ...`, or pass the rendered file from one of the servers"
        };
        let message = "this is an unrendered template, so its values are unknown";
        Err(self.error(line, message).help(help))
    }
}
