//! Writes the system that runs a user's program beside its stores, and observes its log.
//!
//! The result extends the first store, and is an ordinary definition with `[events]`. Each further store
//! runs on a role, and so does each mock and proxy.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Context, ensure};
use params::shell;
use privacy::arguments::Arguments;
use privacy::withheld;
use regex::Regex;
use systems::System;
use systems::init::Files;
use systems::roles::{SERVERS, is_role_name};
use toml::{Table, Value};

use super::stack::{Store, write_and_load};
use super::{DIRECTORY_LINK, LOAD_ENDED, Mock, NAME, Program};
use crate::definitions::events::replicas;

pub(super) const MOCK_PORT: u16 = 80;
/// What a team's own mock gets as `$PORT`. It may listen on any other.
pub(super) const OWN_MOCK_PORT: u16 = 8080;
pub(super) const PARAMS: &str = r#"
[params]
lease = "1m"            # an upper bound; `schism assess` measures the real one
work-interval = "0s"    # the longest time between two units of work; with 0s, each run learns it
shared-work = false     # whether the copies are known to take turns, even if one does all work before a fault
"#;
const PARAMS_OF_ACCOUNTS: &str = r#"work = ""               # the effects that show its work, such as "INSERT invoices"; if empty, each run learns them
hold = ""               # the write that a run holds; `schism assess` sets it
"#;

/// The files of a program's system.
pub struct Definition {
    pub files: Files,
    /// The directory of each store after the first.
    pub store_dirs: Vec<String>,
    /// The names of the variables that the program gets from schism.
    pub variables: Vec<String>,
}

struct Writer<'a> {
    program: &'a Program,
    /// The system of the first store.
    base: &'a System,
    /// The role of the program's replicas.
    role: &'a str,
    role_names: Vec<String>,
    /// The entries of `[roles]`, and the tables of the services on them.
    roles: String,
    services: String,
    /// The lines that export the program's variables, and the options of `schism isolate` with its host names.
    exports: String,
    hosts: String,
    variables: Vec<String>,
    /// The role of the load.
    load: Option<String>,
}

impl Mock {
    /// The start script of the built-in server.
    pub(super) fn server_script(&self) -> String {
        let forwards = if self.command.is_some() {
            " --forward"
        } else {
            ""
        };
        format!("exec {{{{schism | quote}}}} mock {MOCK_PORT}{forwards}")
    }
}

fn table_of(system: &System) -> anyhow::Result<Table> {
    let parsed = system.definition_text().1.parse();
    parsed.with_context(|| format!("cannot read the definition of {}", system.name()))
}

fn text_of<'a>(table: &'a Table, key: &str) -> &'a str {
    table.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// Writes the files below `root`, where any store with a relative path must already be.
///
/// # Errors
/// The first store has no place for the program, or another cannot run on a role.
pub fn write(program: &Program, stores: &[Store], root: &Path) -> anyhow::Result<Definition> {
    let (first, others) = stores.split_first().context("the program needs a store")?;
    let mut files = Files::new();
    let (base, extends) = match first.as_plain_base() {
        Some(extends) => (first.system.clone(), extends.to_owned()),
        None => (
            write_and_load(root, first.name(), &first.definition()?, &mut files)?,
            format!("./{}", first.name()),
        ),
    };
    let mut writer = Writer::new(program, &base)?;
    let mut store_dirs = Vec::new();
    // Of two stores that set a variable, the one that the user named first has the last word.
    for store in others.iter().rev() {
        let is_unique = stores.iter().filter(|it| it.name() == store.name()).count() == 1;
        let wanted = store.service.as_deref().filter(|_| !is_unique);
        let role = writer.new_role(wanted.unwrap_or(store.name()));
        // An installed version belongs to the name of its system, which is that of its directory.
        let dir = if is_unique {
            store.name().to_owned()
        } else {
            format!("{role}-store/{}", store.name())
        };
        let mut definition = store.definition()?;
        let system = write_and_load(root, &dir, &definition, &mut files)?;
        let connection = connection_script(&table_of(&system)?, true);
        definition["connection"] = toml_edit::value(&connection);
        write_and_load(root, &dir, &definition, &mut files)?;
        let (path, count) = (Value::from(dir.as_str()), store.server_count());
        writeln!(
            writer.roles,
            "{role} = {{ system = {path}, nodes = {count} }}"
        )?;
        writer.note_variables(&connection);
        let script = format!("{{{{connections.{role}}}}}\n");
        writer.connect(store, &system, &script, &format!("roles.{role}"))?;
        store_dirs.insert(0, dir);
    }
    let connection = connection_script(&table_of(&base)?, writer.role != SERVERS);
    writer.note_variables(&connection);
    writer.connect(first, &base, &connection, "nodes")?;
    // The program's own variables may give the names of a store's client other meanings, as in MYSQL_HOST=db:3306.
    let mut setup = String::new();
    for command in stores.iter().flat_map(|store| &store.setup) {
        writeln!(setup, "(\n{}) || exit", writer.script(command)?)?;
    }
    writer.add_own_variables()?;
    writer.add_mocks()?;
    writer.add_load()?;
    if let Some(command) = &program.setup {
        setup += &writer.script(command)?;
    }
    let text = writer.finish(&extends, &setup)?;
    std::fs::write(root.join("system.toml"), &text)?;
    files.insert(0, ("system.toml".to_owned(), text));
    Ok(Definition {
        files,
        store_dirs,
        variables: writer.variables,
    })
}

impl<'a> Writer<'a> {
    fn new(program: &'a Program, base: &'a System) -> anyhow::Result<Writer<'a>> {
        let mut role_names = Vec::from_iter(base.roles().iter().map(|role| role.name.clone()));
        ensure!(
            base.application_role().is_some() || !role_names.iter().any(|name| name == NAME),
            "{} already has a role `{NAME}`: add `works` to `[events]` in its system.toml instead of passing --app",
            base.name()
        );
        role_names.push(NAME.to_owned());
        Ok(Writer {
            program,
            base,
            // A system that has an application of its own, such as `kubernetes-lease`, gives up that place.
            role: base.application_role().unwrap_or(NAME),
            role_names,
            roles: String::new(),
            services: String::new(),
            exports: "export SCHISM_COPY={{name}}\n".to_owned(),
            hosts: String::new(),
            variables: vec!["SCHISM_COPY".to_owned()],
            load: None,
        })
    }

    /// An unused name for a role, which can have only letters.
    fn new_role(&mut self, wanted: &str) -> String {
        let letters = wanted
            .to_lowercase()
            .replace(|c: char| !c.is_ascii_lowercase(), "");
        let variants = ('b'..='z').map(|letter| format!("{letters:.20}{letter}x"));
        let is_free = |name: &String| {
            let mut params = self.base.defaults().iter();
            is_role_name(name)
                && !self.role_names.contains(name)
                && params.all(|(param, _)| param != name)
        };
        let name = [letters.clone()].into_iter().chain(variants).find(is_free);
        let name = name.unwrap_or(letters);
        self.role_names.push(name.clone());
        name
    }

    /// Adds a role of one node that no event hits, because the test needs it, and production lacks it.
    fn add_helper(&mut self, wanted: &str, port: u16, start: &str) -> anyhow::Result<String> {
        let role = self.new_role(wanted);
        writeln!(self.roles, "{role} = {{ quorum = 0, ports = [{port}] }}")?;
        self.add_service(&role, &role, start)?;
        Ok(role)
    }

    fn add_service(&mut self, name: &str, role: &str, start: &str) -> std::fmt::Result {
        let start = Value::from(start);
        write!(
            self.services,
            "\n[services.{name}]\non = \"{role}\"\nstart = {start}\n"
        )
    }

    fn note_variables(&mut self, connection: &str) {
        static ASSIGNMENT: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r" ([A-Z][A-Z_]+)=").expect("a valid pattern"));
        let exports = connection.lines().filter(|it| it.starts_with("export "));
        for found in exports.flat_map(|line| ASSIGNMENT.captures_iter(line)) {
            if !self.variables.iter().any(|name| *name == found[1]) {
                self.variables.push(found[1].to_owned());
            }
        }
    }

    /// Gives the program the addresses of a store. `nodes` is the template variable with its servers.
    fn connect(
        &mut self,
        store: &Store,
        system: &System,
        connection: &str,
        nodes: &str,
    ) -> anyhow::Result<()> {
        let table = table_of(system)?;
        if let command @ [_, ..] = text_of(&table, "primary").trim().as_bytes() {
            let command = literal_template(&shell::quote(str::from_utf8(command)?));
            let port = system.port();
            let start = format!("{connection}exec {{{{schism | quote}}}} proxy {port} {command}\n");
            let proxy = self.add_helper("proxy", port, &start)?;
            writeln!(self.exports, "SCHISM_PRIMARY={{{{{proxy}.ip}}}}:{port}")?;
        }
        self.exports += connection;
        for (name, index) in &store.hosts {
            let name = literal_template(&shell::quote(name));
            write!(self.hosts, " --host {name}={{{{{nodes}[{index}].ip}}}}")?;
        }
        Ok(())
    }

    /// The variables of its Compose file. They stay outside its command, whose paths it may read.
    fn add_own_variables(&mut self) -> anyhow::Result<()> {
        let arguments = Arguments::in_dir(Path::new("."));
        for (name, value) in &self.program.variables {
            let export = format!("export {name}={}", shell::quote(value));
            let export = arguments.encrypt_command_with(&export, literal_template)?;
            writeln!(self.exports, "{}", literal_template(&export))?;
        }
        Ok(())
    }

    fn add_mocks(&mut self) -> anyhow::Result<()> {
        for mock in &self.program.mocks {
            let role = self.add_helper("mock", MOCK_PORT, &mock.server_script())?;
            if let Some(command) = &mock.command {
                let start = format!("export PORT={OWN_MOCK_PORT}\n{}", self.isolated(command)?);
                self.add_service(&format!("own-{role}"), &role, &start)?;
            }
            let variable = &mock.variable;
            writeln!(self.exports, "export {variable}=http://{{{{{role}.ip}}}}")?;
            self.variables.push(variable.clone());
        }
        Ok(())
    }

    /// The load is not restarted, because it would ask for the same units again.
    fn add_load(&mut self) -> anyhow::Result<()> {
        let Some(command) = &self.program.load else {
            return Ok(());
        };
        let role = self.new_role("load");
        writeln!(self.roles, "{role} = {{ quorum = 0 }}")?;
        let script = self.script(command)?;
        let start = format!(
            "(\n{script}) 2>load-errors.log || true\necho\necho '{LOAD_ENDED}'\nexec sleep infinity\n"
        );
        self.add_service(&role, &role, &start)?;
        self.load = Some(role);
        Ok(())
    }

    /// The line that runs a command of the user's in the scratch copy of the program's directory.
    fn isolated(&self, command: &str) -> anyhow::Result<String> {
        let first_replica = match self.role {
            SERVERS => "nodes[0]".to_owned(),
            role => format!("roles.{role}[0]"),
        };
        // A run decrypts each part inside the quotes of `sh -c`, and then renders the template.
        let spell = |part: &str| literal_template(&part.replace('\'', r"'\''"));
        let encrypted = Arguments::in_dir(Path::new(".")).encrypt_command_with(command, spell)?;
        let launcher = if is_simple(command) { "exec env " } else { "" };
        Ok(format!(
            "exec {{{{schism | quote}}}} isolate --shared {{{{folder | quote}}}}/{DIRECTORY_LINK} {{{{{first_replica}.dir | quote}}}}/scratch{} -- \\\n    sh -c {}\n",
            self.hosts,
            literal_template(&shell::quote(&format!("{launcher}{encrypted}")))
        ))
    }

    /// Runs that command with the variables that are known so far.
    fn script(&self, command: &str) -> anyhow::Result<String> {
        Ok(self.exports.clone() + &self.isolated(command)?)
    }

    /// The text of `system.toml`.
    fn finish(&self, extends: &str, setup: &str) -> anyhow::Result<String> {
        let (program, base, role) = (self.program, self.base, self.role);
        let table = table_of(base)?;
        let copies = program.copies;
        let mut text = withheld::heading(&format!(
            "{} beside {}: see `schism docs applications`.",
            program.name(),
            base.name()
        ));
        writeln!(text, "extends = {}", Value::from(extends))?;
        if role == SERVERS {
            writeln!(text, "nodes = {copies}")?;
        } else if let [only] = base.node_counts()[..] {
            writeln!(text, "nodes = {only}")?;
        }
        if !table.contains_key("logs") {
            text += "logs = []    # the program's own files are not searched for logs\n";
        }
        text += PARAMS;
        text += PARAMS_OF_ACCOUNTS;
        let names = Value::from(program.harmless.join(","));
        writeln!(
            text,
            "harmless = {names}    # the tables, keys, routes and files whose effects are not judged, with commas"
        )?;
        text += "\n[roles]\n";
        for implied in base.roles().iter().filter(|_| !table.contains_key("roles")) {
            writeln!(text, "{} = 1", implied.name)?;
        }
        if role != SERVERS {
            writeln!(text, "{role} = {{ nodes = {copies}, quorum = 1 }}")?;
        }
        text += &self.roles;
        if base.application_role().is_some() {
            text += "\n[services]\n";
            let first_replica = replicas(base, 1).remove(0);
            let services = base.services_on(&first_replica);
            for (name, _) in services.filter(|(name, _)| *name != NAME) {
                writeln!(text, "{} = false", Value::from(name))?;
            }
        }
        writeln!(
            text,
            "\n[services.{NAME}]\non = \"{role}\"\nrestart = [\"any\"]"
        )?;
        if base.setup().is_some() {
            text += "after-setup = true\n";
        }
        let start = self.script(&program.command)?;
        writeln!(text, "start = {}", Value::from(start))?;
        text += &self.services;
        writeln!(text, "\n[events]\non = \"{role}\"\nfollow = \"{NAME}.log\"")?;
        text += "accounts = true\n";
        let check = program
            .check
            .as_ref()
            .map(|command| self.script(command))
            .transpose()?;
        for (key, value) in [
            ("works", program.works.as_deref()),
            ("leads", program.leads.as_deref()),
            ("setup", Some(setup).filter(|script| !script.is_empty())),
            ("load", self.load.as_deref()),
            ("check", check.as_deref()),
        ] {
            if let Some(value) = value {
                writeln!(text, "{key} = {}", Value::from(value))?;
            }
        }
        Ok(text)
    }
}

/// The lines that export the addresses and credentials of a store.
fn connection_script(store: &Table, has_endpoints: bool) -> String {
    let mut script = String::new();
    if has_endpoints {
        script += "export SCHISM_ENDPOINTS={% for n in nodes %}{{n.ip}}:{{n.port}}{{ \",\" if not loop.last }}{% endfor %}\n";
    }
    if text_of(store, "client").contains("certificates.sh --exec") {
        script += "sh {{folder | quote}}/certificates.sh tls\n\
            export TLS_CA_FILE=\"$PWD/tls/ca.pem\" TLS_CERT_FILE=\"$PWD/tls/cert.pem\" TLS_KEY_FILE=\"$PWD/tls/key.pem\"\n";
    }
    for line in text_of(store, "connection").lines() {
        script += &format!("{line}\n");
    }
    script
}

/// Whether the program can replace the shell. A shell that waits for it would die of a graceful stop before
/// it, and hide its exit status.
fn is_simple(command: &str) -> bool {
    let first_word = command.split_whitespace().next().unwrap_or_default();
    !command.contains([';', '&', '|', '\n', '(']) && first_word != "exec"
}

/// A template that renders as this text, although it may have Jinja's delimiters.
pub(super) fn literal_template(text: &str) -> String {
    let mut template = String::new();
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        if character == '{' && characters.peek().is_some_and(|next| "{%#".contains(*next)) {
            template += "{{ \"{\" }}";
        } else {
            template.push(character);
        }
    }
    template
}

#[cfg(test)]
mod tests {
    use systems::Server;

    use super::*;
    use crate::definitions::events::server_names;

    /// The start script of the first replica, and the names of the variables.
    fn start_script(program: &Program, stores: &[&str]) -> (String, Vec<String>) {
        let stores = Vec::from_iter(stores.iter().map(|name| Store::built_in(name).unwrap()));
        let dir = tempfile::tempdir().unwrap();
        let written = write(program, &stores, dir.path()).unwrap();
        let system = System::load(dir.path()).unwrap_or_else(|error| panic!("{error}"));
        let replicas = replicas(&system, program.copies);
        assert_eq!(replicas.len(), program.copies);
        let node_named = |name: String| Server {
            addr: [192, 0, 2, 200].into(),
            dir: name.as_str().into(),
            name,
        };
        let names = server_names(system.default_nodes().unwrap_or(3));
        let servers = Vec::from_iter(names.into_iter().map(node_named));
        let replica = node_named(replicas[0].clone());
        let services = system.services(&replica, &servers, system.defaults(), "s");
        let [service] = &services.unwrap()[..] else {
            panic!("{} has other services beside the program", stores[0].name());
        };
        (service.script.clone(), written.variables)
    }

    fn program(command: &str) -> Program {
        Program::new(command, Some(r"did '(\d+)'".to_owned()), None).unwrap()
    }

    #[test]
    fn every_built_in_system_can_host_a_program_whose_command_stays_text() {
        let command = "echo '{{ip}}' ${#HOME} \"{% x %}\" ''\x27\x27; true";
        let manual = include_str!("../../../docs/reference/services.md");
        for name in systems::names() {
            let (script, variables) = start_script(&program(command), &[name]);
            assert!(script.contains(&shell::quote(command)), "{script}");
            for variable in variables {
                let is_listed = manual.contains(&format!("`{variable}`"));
                assert!(is_listed, "{name}: {variable}");
            }
        }
    }

    #[test]
    fn each_store_and_mock_gives_its_own_address_and_values_stay_text() {
        let mut program = program("true");
        program.add_mock("PAY_URL").unwrap();
        program
            .variables
            .insert("KEY".into(), "s3cr'et {{ip}}".into());
        let (script, _) = start_script(&program, &["etcd", "redis", "mysql", "postgres"]);
        let print = "echo $ETCD_ENDPOINTS $REDIS_URL $DATABASE_URL $PGHOST $PAY_URL \"$KEY\"";
        let exports = script.split("exec s isolate").next().unwrap();
        let dir = tempfile::tempdir().unwrap();
        #[expect(clippy::disallowed_methods, reason = "the script's meaning is tested")]
        let mut shell = std::process::Command::new("sh");
        shell
            .current_dir(&dir)
            .args(["-c", &format!("{exports}{print}")]);
        let printed = String::from_utf8(shell.output().unwrap().stdout).unwrap();
        // The sample addresses of roles follow their names: app1, app2, mock, mysql, postgres, redis.
        let (etcd, others) = printed.split_once(' ').unwrap();
        assert!(etcd.starts_with("http://192.0.2.200:2379,"), "{printed}");
        assert_eq!(
            others,
            "redis://192.0.2.6:6379 mysql://app@192.0.2.4:3306/app 192.0.2.5 http://192.0.2.3 s3cr'et {{ip}}\n"
        );
    }
}
