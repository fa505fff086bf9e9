//! Decides what becomes of each setting, and writes the `patroni.yml` of each member of the copy.

use std::collections::BTreeMap;

use params::SpecError;

use super::super::definition::Definition;
use super::super::key_table::Kind;
use super::super::rewriter::Rewriter;
use super::super::{NoteKind, Setting, hosts, setting, template};
use super::dcs::{self, Dcs};
use super::members::{Member, addresses};
use super::{
    AUTO_FILE, BASE_FILE, Dynamic, INITIAL, PARAMETERS, STORED, access, is_on, items, nest,
    section, string,
};

/// What every copy needs in order to run on a node.
const FIXED: [(&str, &str); 5] = [
    ("postgresql.data_dir", "data/postgresql"),
    ("postgresql.pgpass", "/tmp/pgpass"),
    ("postgresql.parameters.unix_socket_directories", "/tmp"),
    ("postgresql.parameters.dynamic_shared_memory_type", "posix"),
    ("watchdog.mode", "off"),
];

/// Whether a shell takes the text literally. Patroni passes the superuser's name through one.
fn is_shell_word(text: &str) -> bool {
    text.chars()
        .all(|c| c.is_alphanumeric() || "_-.=@".contains(c))
}

pub struct Writer<'a> {
    pub members: &'a [Member],
    pub dynamic: &'a Dynamic,
    pub dcs: &'a Dcs,
    pub definition: &'a mut Definition,
    pub rewriter: Rewriter,
    /// The directories of the certificates that the files name, each with its common name.
    pub certificates: BTreeMap<String, String>,
}

impl Writer<'_> {
    /// The template of one member's file.
    pub fn write(&mut self, own: usize) -> Result<String, SpecError> {
        let member = &self.members[own];
        let mut local = Vec::from_iter(nest(section(&member.settings, BASE_FILE), PARAMETERS));
        local.retain(|it| setting::last(&self.dynamic.settings, &it.key).is_none());
        let is_dcs = |it: &Setting| {
            dcs::SECTIONS
                .iter()
                .chain(&[STORED, INITIAL])
                .any(|name| it.is_under(name))
        };
        local.extend(member.settings.iter().filter(|it| !is_dcs(it)).cloned());
        local.extend(nest(section(&member.settings, AUTO_FILE), PARAMETERS));
        local.extend(self.dcs.section_of(member, own));
        let mut file = self.carry_over(&local, member);
        file.push(string("name", &member.name));
        file.extend(FIXED.map(|(key, value)| string(key, value)));
        self.complete(&mut file, member)?;
        for service in ["postgresql", "restapi"] {
            file.extend(self.listener(own, service)?);
        }
        let rules = access::rules(self.members, own, self.dynamic, self.definition);
        let allowlist = access::allowlist(self.members, own, self.definition);
        for (key, list) in [
            ("postgresql.pg_hba", rules),
            ("restapi.allowlist", allowlist),
        ] {
            file.extend(
                list.iter()
                    .enumerate()
                    .map(|(index, it)| string(format!("{key}[{index}]"), it)),
            );
        }
        self.add_tls(&mut file);
        // One member creates the cluster, so that every run begins with the same primary.
        if self.members.iter().position(Member::may_lead).unwrap_or(0) == own {
            file.extend(nest(
                self.carry_over(&self.dynamic.settings, member),
                INITIAL,
            ));
            // The hook `setup` restores these two.
            file.retain(|it| it.key != "bootstrap.dcs.pause");
            file.push(Setting::new("bootstrap.dcs.loop_wait", "1"));
            file.push(string(
                "bootstrap.post_init",
                "psql -X -v ON_ERROR_STOP=1 -f prepare.sql",
            ));
        } else {
            file.retain(|it| !it.is_under("bootstrap"));
        }
        Ok(self.definition.yaml(&file))
    }

    fn carry_over(&mut self, settings: &[Setting], member: &Member) -> Vec<Setting> {
        // A replica method goes with its command, and a logical slot with its plugin.
        let parents = settings.iter().filter_map(|it| {
            it.key
                .strip_suffix(".command")
                .or(it.key.strip_suffix(".plugin"))
        });
        let with_code = Vec::from_iter(
            parents.filter(|parent| parent.contains(['.', '[']) && *parent != PARAMETERS),
        );
        let mut kept = Vec::new();
        for setting in settings {
            if let Some(group) = with_code.iter().find(|parent| setting.is_under(parent)) {
                self.rewriter
                    .leave_out(group, "the copy runs no commands or libraries of yours");
                continue;
            }
            let mut dir = String::new();
            if matches!(self.rewriter.kind(setting), Kind::Certificate(_))
                && !setting.value.is_empty()
            {
                let kinds = ["superuser", "replication", "rewind"];
                let kind = kinds
                    .into_iter()
                    .find(|kind| setting.is_under(&format!("postgresql.authentication.{kind}")));
                dir = self.certificate_dir(kind.map(|kind| (kind, member.user(kind))));
            }
            let Some(mut copied) = self.rewriter.rewrite(setting, &dir) else {
                continue;
            };
            if let Some((user, password)) = setting.value.expose().split_once(':')
                && setting.key.ends_with(".auth")
            {
                let password = self.rewriter.passwords.replace(password);
                copied.value = format!("{user}:{password}").into();
            }
            // An empty section must not erase what another file has put there.
            if !matches!(copied.value.expose(), "" | "{}") || setting.quoted {
                kept.push(copied);
            }
        }
        kept
    }

    /// The directory of generated files: the node's, or that of a kind of user with this name.
    fn certificate_dir(&mut self, user: Option<(&str, &str)>) -> String {
        let (kind, name) = user.unwrap_or(("node", ""));
        self.certificates
            .insert(format!("tls-{kind}"), name.to_owned());
        format!("{}/tls-{kind}", template::variable("dir"))
    }

    /// The path of one of the node's generated files.
    fn certificate(&mut self, file: &str) -> String {
        format!("{}/{file}", self.certificate_dir(None))
    }

    /// Adds what deployments often pass in the environment.
    fn complete(&mut self, file: &mut Vec<Setting>, member: &Member) -> Result<(), SpecError> {
        if let Some(name) = setting::last(file, "postgresql.authentication.superuser.username")
            .filter(|it| !is_shell_word(it.value.expose()))
        {
            return Err(name
                .error("Patroni would pass this name to a shell")
                .help("use only letters, digits and `_-.@`"));
        }
        let mut required = vec![string("scope", "copy")];
        for kind in ["superuser", "replication", "rewind"] {
            let parent = format!("postgresql.authentication.{kind}");
            if kind != "rewind" || !items(file, &parent).is_empty() {
                required.push(string(format!("{parent}.username"), member.user(kind)));
                required.push(string(format!("{parent}.password"), "generated-password"));
            }
        }
        if !items(file, "restapi.authentication").is_empty() {
            required.push(string(
                "restapi.authentication.password",
                "generated-password",
            ));
        }
        required.retain(|it| items(file, &it.key).is_empty());
        if !required.is_empty() {
            let keys = Vec::from_iter(
                required
                    .iter()
                    .map(|it| it.key.trim_start_matches("postgresql.authentication.")),
            );
            self.definition.note(
                NoteKind::Assumed,
                format!("The environment supplies {}.", keys.join(", ")),
            );
        }
        file.extend(required);
        Ok(())
    }

    /// `listen` and `connect_address`. One that names loopback or another member still does.
    fn listener(&mut self, own: usize, service: &str) -> Result<[Setting; 2], SpecError> {
        let member = &self.members[own];
        let author = if member.is_assumed {
            &self.members[0]
        } else {
            member
        };
        let map = |host: &str| match self.members.iter().position(|it| it.has_host(host)) {
            _ if author.has_host(host) => template::variable("ip"),
            _ if hosts::is_wildcard(host) => "0.0.0.0".to_owned(),
            Some(node) => hosts::node_ip(node),
            None => "127.0.0.1".to_owned(),
        };
        let keys = ["listen", "connect_address"].map(|name| format!("{service}.{name}"));
        let given = |key| setting::last(&member.settings, key).map_or(Ok(Vec::new()), addresses);
        let mut listen = Vec::from_iter(given(&keys[0])?.iter().map(|it| map(&it.host)));
        listen.dedup();
        if listen.is_empty() || author.is_on_loopback() {
            listen = vec!["0.0.0.0".to_owned()];
        }
        let port = member.port(service);
        let advertised = given(&keys[1])?.pop();
        if let Some(other) = advertised
            .as_ref()
            .and_then(|it| it.port)
            .filter(|it| *it != port)
        {
            self.definition.note(
                NoteKind::Assumed,
                format!(
                    "Port {other} of {} is forwarded to port {port}, on which the member listens.",
                    keys[1]
                ),
            );
        }
        let advertised = advertised.map_or(template::variable("ip"), |it| map(&it.host));
        Ok([
            string(&keys[0], format!("{}:{port}", listen.join(","))),
            string(&keys[1], format!("{advertised}:{port}")),
        ])
    }

    /// Names the certificates that the deployment may have in default places.
    fn add_tls(&mut self, file: &mut Vec<Setting>) {
        let ssl = format!("{PARAMETERS}.ssl");
        let both = [&self.dynamic.settings[..], file].concat();
        let is_implied = setting::last(&both, &ssl).is_none()
            && items(file, "postgresql.pg_hba")
                .iter()
                .any(|it| it.value.starts_with("hostssl"));
        if is_implied {
            self.definition.note(
                NoteKind::Assumed,
                "PostgreSQL's own configuration turns ssl on, because pg_hba has hostssl rules.",
            );
            file.push(string(&ssl, "on"));
        }
        if is_implied || is_on(&both, &ssl) {
            for part in ["cert", "key", "ca"] {
                file.push(string(
                    format!("{ssl}_{part}_file"),
                    self.certificate(&format!("{part}.pem")),
                ));
            }
        }
        for it in both.iter().filter(|it| it.value.starts_with("verify-")) {
            if let Some(user) = it.key.strip_suffix(".sslmode") {
                file.push(string(
                    format!("{user}.sslrootcert"),
                    self.certificate("ca.pem"),
                ));
            }
        }
        for (certificate, key) in [
            ("restapi.certfile", "restapi.keyfile"),
            ("ctl.certfile", "ctl.keyfile"),
            ("etcd.cert", "etcd.key"),
            ("etcd3.cert", "etcd3.key"),
        ] {
            if !items(file, certificate).is_empty() {
                file.push(string(key, self.certificate("key.pem")));
                file.push(string("ctl.cacert", self.certificate("ca.pem")));
            }
        }
    }
}
