//! Reads the JAAS file that has the accounts for SASL, and writes the copy's.

use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::properties;
use crate::configuration::definition::Definition;
use crate::configuration::passwords::Passwords;
use crate::configuration::reader::Reader;
use crate::configuration::{NoteKind, Setting, Source, setting, template};

pub const PREFIX: &str = "JAAS ";
pub const OPTION: &str = "-Djava.security.auth.login.config";
/// The name under which a member has the JAAS file that was collected for it.
const COLLECTED_NAME: &str = "jaas.conf";
const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
/// The name and the password of the account that stands in for all principals of Kerberos.
const SUBSTITUTE: &str = "generated";

pub fn is_password(key: &str) -> bool {
    key.starts_with(PREFIX) && (key.contains(" user_") || key.ends_with(" password"))
}

fn is_jaas(source: &Source) -> bool {
    static SECTION: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"\b(Quorum)?Server\s*\{[^}]*LoginModule").expect("a valid pattern")
    });
    SECTION.is_match(source.text.expose())
}

/// The JAAS file among those of one server, if there is only one.
pub fn collected(nearby: &[Source]) -> Option<Source> {
    let mut all = nearby
        .iter()
        .filter(|file| is_jaas(file) && !file.is_script());
    let only = all.next().filter(|_| all.next().is_none())?;
    Some(only.clone().at(COLLECTED_NAME))
}

pub fn read(reader: &mut Reader<'_>, settings: &[Setting]) -> Result<Vec<Setting>, SpecError> {
    let option = setting::last(settings, OPTION);
    let path =
        option.map(|option| option.with_value(option.value.expose().trim_start_matches('=')));
    if let Some(path) = &path
        && let Some(file) = reader.open_all(path, path.value.expose())?.pop()
    {
        return parse(&file);
    }
    if !reader.member.files.are_complete()
        && let Some(file) = reader.open_in("", COLLECTED_NAME)?
    {
        let name = file.path.file_name().unwrap_or_default().display();
        reader.note(
            NoteKind::Assumed,
            format!("The servers are started with {name} as their JAAS file."),
        );
        return parse(&file);
    }
    match path {
        Some(path) => parse(&reader.open(&path)?),
        None => check_unneeded(settings).map(|()| Vec::new()),
    }
}

fn check_unneeded(settings: &[Setting]) -> Result<(), SpecError> {
    let needs = |setting: &&Setting| match setting.key.trim_start_matches("-Dzookeeper.") {
        "quorum.auth.enableSasl" | "sessionRequireClientSASLAuth" => {
            setting.value.expose().eq_ignore_ascii_case("true")
        }
        "enforce.auth.schemes" => {
            setting.value == "sasl" && properties::is_true(settings, "enforce.auth.enabled")
        }
        _ => false,
    };
    settings.iter().find(needs).map_or(Ok(()), |setting| {
        Err(setting
            .error("SASL needs a JAAS file, which is not among the given files")
            .help(format!(
                "also pass the file that the server's `{OPTION}` names"
            )))
    })
}

/// Parses sections of the form `Name { module flag option="value" ...; ... };`.
fn parse(source: &Source) -> Result<Vec<Setting>, SpecError> {
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(
            r#"(\s+|(?s:/\*.*?\*/)|//.*)|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|[^\s{};="']+|."#,
        )
        .expect("a valid pattern")
    });
    let mut tokens = Vec::new();
    let mut line = 1;
    for found in TOKEN.captures_iter(source.text.expose()) {
        let text = found.get_match().as_str();
        if found.get(1).is_none() {
            tokens.push((line, text));
        }
        line += text.matches('\n').count();
    }
    let is_word = |text: &str| !matches!(text, "{" | "}" | ";" | "=" | "\"" | "'");
    let is_flag = |text: &str| {
        matches!(
            &*text.to_lowercase(),
            "required" | "requisite" | "sufficient" | "optional"
        )
    };
    let mut settings = Vec::new();
    let mut section = None;
    let mut in_module = false;
    let mut rest = &tokens[..];
    while section.is_some() || !rest.is_empty() {
        let line = rest.first().or(tokens.last()).map_or(0, |token| token.0);
        let length = match (&section, in_module, rest) {
            (None, _, [(_, name), (_, "{"), ..]) if is_word(name) => {
                section = Some(format!("{PREFIX}{}", unquote(name)));
                2
            }
            (Some(_), false, [(_, "}"), (_, ";"), ..]) => {
                section = None;
                2
            }
            (Some(section), false, [(_, module), (last, flag), ..]) if is_flag(flag) => {
                settings.push(
                    Setting::new(section, format!("{module} {flag}")).at(source.place(line, *last)),
                );
                in_module = true;
                2
            }
            (_, true, [(_, ";"), ..]) => {
                in_module = false;
                1
            }
            (Some(section), true, [(_, key), (_, "="), (last, value), ..]) if is_word(value) => {
                let key = format!("{section} {}", unquote(key));
                settings.push(Setting::new(key, unquote(value)).at(source.place(line, *last)));
                3
            }
            _ => {
                return Err(source.place(line, line).error("", "this is not the syntax of a JAAS file")
                    .help("write each section as `Server { MODULE required OPTION=\"VALUE\"; };`, with both semicolons"));
            }
        };
        rest = &rest[length..];
    }
    Ok(settings)
}

fn unquote(token: &str) -> &str {
    let inside = |quote| token.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(token)
}

/// Adds the JAAS file, if there is one, and gives the clients its first account. Returns the
/// options that the JVM then needs.
pub fn add_to(
    definition: &mut Definition,
    settings: &[Setting],
    passwords: &mut Passwords,
) -> Vec<String> {
    let entries = Vec::from_iter(settings.iter().filter_map(|setting| {
        let key = setting.key.strip_prefix(PREFIX)?;
        let (section, option) = key.split_once(' ').unwrap_or((key, ""));
        Some((section, option, setting.value.expose()))
    }));
    if entries.is_empty() {
        return Vec::new();
    }
    let for_clients = properties::effective(settings, "sasl.serverconfig").unwrap_or("Server");
    let mut jvm_options = vec![format!("{OPTION}=jaas.conf")];
    let mut account = None;
    let mut text = String::new();
    for section in entries.chunk_by(|a, b| a.0 == b.0) {
        text += &format!("{} {{\n", section[0].0);
        for module in section.chunk_by(|_, next| !next.1.is_empty()) {
            let (name, _, head) = module[0];
            let (class, flag) = head.rsplit_once(' ').unwrap_or_default();
            let options = if class.contains("Krb5") {
                definition.note(NoteKind::Replaced, "SASL uses DIGEST-MD5 with a generated account in place of Kerberos, so an outage of the KDC is not tested.");
                // Recent versions disable DIGEST-MD5 in this mode, which is their default.
                jvm_options.push("-Dzookeeper.fips-mode=false".to_owned());
                let keys = [&format!("user_{SUBSTITUTE}"), "username", "password"];
                Vec::from(keys.map(|key| (key.to_owned(), SUBSTITUTE.to_owned())))
            } else {
                if class != DIGEST_MODULE {
                    definition.note(
                        NoteKind::Replaced,
                        format!("ZooKeeper's DigestLoginModule stands in for the login module of {name}."),
                    );
                }
                Vec::from_iter(module[1..].iter().map(|&(_, key, value)| {
                    let value = if key.starts_with("user_") || key == "password" {
                        passwords.replace(value)
                    } else {
                        let value = passwords.replace_if_secret(key, value);
                        definition.admit(key, &value, str::to_owned)
                    };
                    (key.to_owned(), value)
                }))
            };
            text += &format!("    {DIGEST_MODULE} {flag}");
            for (key, value) in options {
                text += &format!("\n    \"{key}\"=\"{value}\"");
                if let Some(user) = key.strip_prefix("user_").filter(|_| name == for_clients) {
                    account.get_or_insert((user.to_owned(), value));
                }
            }
            text += ";\n";
        }
        text += "};\n";
    }
    definition.set(&["files", "jaas.conf"], template::literal(&text));
    if let Some((user, password)) = account {
        definition.environment("zookeeper-user", &user);
        definition.environment("zookeeper-password", &password);
        definition.note(
            NoteKind::Assumed,
            format!("Clients authenticate with SASL as {user}."),
        );
    }
    jvm_options.dedup();
    jvm_options
}
