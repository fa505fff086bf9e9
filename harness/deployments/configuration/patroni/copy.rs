//! Assembles the system of a copy, and says how it differs from the deployment.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::super::definition::Definition;
use super::super::key_table::pattern;
use super::super::member::Configured;
use super::super::product::Product;
use super::super::program::Program;
use super::super::rewriter::Rewriter;
use super::super::{
    Condition, Defect, Layout, NoteKind, Setting, SystemCopy, certificates, etcd, setting,
    template, zookeeper,
};
use super::dcs::Dcs;
use super::member_file::Writer;
use super::members::{self, Member};
use super::{
    Dynamic, INITIAL, PARAMETERS, Patroni, boolean, files, is_on, names, postgresql_version,
    remedies, section,
};
use privacy::vocabulary::Vocabulary;

/// PostgreSQL prints a value twice, because a file may have it with or without its unit.
const PRINT_SETTINGS: &str = r#"{{schism | quote}} isolate --user postgres -- sh show-config.sh patronictl | tr -d :
psql -XAt -F ' ' -h {{ip}} -p {{port}} -U schism -d postgres \
    -c 'select name, setting from pg_settings union select name, current_setting(name) from pg_settings'"#;

pub fn build(
    all: &[Configured],
    layout: &Layout,
    vocabulary: &Vocabulary,
) -> Result<SystemCopy, SpecError> {
    let (own, of_store) = all.split_at(
        all.iter()
            .take_while(|member| member.program == Program::Patroni)
            .count(),
    );
    let store = match of_store.first().map(|member| member.program) {
        Some(Program::Etcd) => Some(etcd::as_store(of_store)?),
        Some(_) => Some(zookeeper::as_store(of_store)?),
        None => None,
    };
    let settings = &Vec::from_iter(own.iter().flat_map(|member| member.settings.clone()));
    let dynamic = Dynamic::of(own)?;
    let (members, assumption) = members::find(own, &dynamic, layout)?;
    let dcs = Dcs::of(&members, store)?;
    let mut definition = Definition::extending("patroni", layout.version.as_deref(), vocabulary);
    definition.merge(include_str!("system.toml"));
    if let Some(note) = assumption {
        definition.note(note.kind, note.text);
    }
    let shares_host = |server: &Configured| {
        server.host.is_known() && own.iter().any(|member| member.host == server.host)
    };
    if of_store.iter().any(shares_host) && dcs.colocated().is_none() {
        definition.note(NoteKind::Unresolved, "The DCS runs on the members' hosts, but their files know it by other names, so the copy keeps it apart. Name each host as those files do.");
    }
    for member in &members {
        definition.allow(&member.name);
    }
    let mut compared = Vec::new();
    for (node, member) in members.iter().enumerate() {
        compared.push((Patroni.tuning(&member.settings), dcs.runs_on(node)));
        definition.expect_settings(PRINT_SETTINGS, reported_settings(member, &dynamic));
    }
    definition.compare_members(&compared);
    definition.compare_hosts(&Vec::from_iter(members.iter().map(|it| it.hosts.first())));
    dcs.define(&mut definition, layout);
    define_members(&mut definition, &members, &dynamic, &dcs)?;

    let recovery_s = dynamic.ttl_s + 3 * dynamic.loop_wait_s;
    definition.set(
        &["params", "election-timeout"],
        format!("{}s", dynamic.ttl_s),
    );
    definition.set(
        &["params", "recovery-time"],
        format!("{}s", recovery_s.max(60)),
    );
    for table in ["params", "ranges", "faults"] {
        definition.remove_inherited(table, &[]);
    }
    let standbys = synchronous_standbys(&members, &dynamic);
    let pause = if is_on(&dynamic.settings, "pause") {
        " --set pause=true"
    } else {
        ""
    };
    definition.set(&["setup"], format!("exec {{{{schism | quote}}}} isolate --user postgres -- sh -e setup.sh patronictl {standbys} --set loop_wait={}{pause}", dynamic.loop_wait_s));
    definition.environment("client-user", "schism");
    definition.environment("account-user", "schism_account");
    definition.environment("keep-connections", "yes");
    definition.environment("needs-synchronous-standby", &(standbys > 0).to_string());

    describe(&mut definition, &members);
    if let Some(text) = postgresql_version::difference(own) {
        definition.note(NoteKind::Unmet(Condition::Version), text);
    }
    if dynamic.parent == INITIAL {
        describe_initial(&mut definition, settings, &dynamic);
    }
    warn(&mut definition, settings, &members, &dynamic);
    note_defects(&mut definition, &members, &dynamic);
    Ok(SystemCopy {
        colocated: dcs.colocated(),
        ..definition.finish(members.into_iter().map(|it| it.name).collect())
    })
}

fn define_members(
    definition: &mut Definition,
    members: &[Member],
    dynamic: &Dynamic,
    dcs: &Dcs,
) -> Result<(), SpecError> {
    let mut writer = Writer {
        members,
        dynamic,
        dcs,
        definition,
        rewriter: Rewriter::new(&Patroni),
        certificates: BTreeMap::new(),
    };
    let files = (0..members.len())
        .map(|own| writer.write(own))
        .collect::<Result<Vec<_>, _>>()?;
    let Writer {
        certificates: needed,
        rewriter,
        ..
    } = writer;
    definition.set(&["files", "patroni.yml"], template::per_node(&files));
    rewriter.add_notes(definition);
    if !needed.is_empty() {
        certificates::add_to(definition);
        definition.note(NoteKind::Replaced, "Certificates and keys are generated.");
    }
    let mut issue = String::new();
    for (dir, name) in &needed {
        let name = definition.admit("username", name, params::shell::quote);
        issue += &certificates::write(dir, &[&name]);
    }
    definition.set(
        &["services", "patroni"],
        issue + "exec {{schism | quote}} isolate --user postgres -- sh start.sh patroni etcd postgres\n",
    );
    let ports = Vec::from_iter(members.iter().map(|it| i64::from(it.port("postgresql"))));
    if ports.iter().all(|port| *port == ports[0]) {
        definition.set(&["port"], ports[0])
    } else {
        definition.set(&["port"], ports)
    }
    Ok(())
}

/// The dynamic configuration and PostgreSQL's parameters, by the names under which a member reports them.
fn reported_settings(member: &Member, dynamic: &Dynamic) -> Vec<Setting> {
    // Patroni overrides or raises the first ones, and the others are octal or belong to a connection.
    static ADJUSTED: LazyLock<Regex> = LazyLock::new(|| {
        pattern(concat!(
            "port|hot_standby|wal_log_hints|wal_keep_<any>|track_commit_timestamp",
            "|max_(connections|wal_senders|replication_slots|worker_processes|locks_per_transaction|prepared_transactions)",
            "|unix_socket_permissions|log_file_mode|tcp_<any>",
        ))
    });
    let mut reported = dynamic.settings.clone();
    reported.retain(|setting| names(&setting.key).len() == 1);
    let parameters = section(&remedies::effective(member, dynamic), PARAMETERS);
    reported.extend(
        parameters
            .into_iter()
            .filter(|parameter| !ADJUSTED.is_match(&parameter.key)),
    );
    reported
}

/// How many synchronous standbys a healthy cluster has, whichever member leads.
fn synchronous_standbys(members: &[Member], dynamic: &Dynamic) -> usize {
    if !dynamic.is_synchronous() {
        return 0;
    }
    let wanted =
        setting::value(&dynamic.settings, "synchronous_node_count").and_then(|it| it.parse().ok());
    let is_eligible = |it: &&Member| {
        !is_on(&it.settings, "tags.nosync")
            && super::items(&it.settings, "tags.replicatefrom").is_empty()
    };
    members
        .iter()
        .filter(is_eligible)
        .count()
        .saturating_sub(1)
        .min(wanted.unwrap_or(1))
}

fn describe(definition: &mut Definition, members: &[Member]) {
    definition.note(NoteKind::Replaced, "Addresses are the copy's own, and PostgreSQL is the installed version. Clients use an added role, schism, with a pg_hba rule of its own.");
    definition.note(NoteKind::Assumed, "Half of the clients try each server with a timeout. The others use libpq's list of hosts with its defaults, so they wait for a frozen or lost primary; connect_timeout, tcp_user_timeout and a deadline for each query prevent that.");
    let may_have_watchdog = |it: &Member| {
        setting::value(&it.settings, "watchdog.mode").and_then(boolean) != Some(false)
    };
    if members.iter().any(may_have_watchdog) {
        definition.note(NoteKind::Replaced, "The watchdog is off, because it would reset this host. A working one resets a primary whose Patroni hangs or steps down too late, so the copy may show two primaries where you would see a reboot.");
    }
    let is_fenced = |it: &Member| {
        setting::value(&it.settings, "watchdog.mode") == Some("required")
            || setting::value(&it.settings, "postgresql.pre_promote").is_some()
    };
    if members.iter().any(is_fenced) {
        definition.note(NoteKind::Unmet(Condition::Fencing), "The copy has neither your watchdog nor your pre_promote script, which may prevent two primaries. Test them on the cluster itself, with `--attach`.");
    }
}

fn describe_initial(definition: &mut Definition, settings: &[Setting], dynamic: &Dynamic) {
    definition.note(NoteKind::Unmet(Condition::DynamicConfiguration), "The copy has the settings of bootstrap.dcs, which Patroni reads only when it creates a cluster. Also pass the output of `patronictl show-config`.");
    if let Some(other) = files::difference(&section(settings, INITIAL), &dynamic.settings) {
        definition.note(
            NoteKind::Warning,
            format!(
                "The files differ in bootstrap.dcs.{}. The copy follows the first file.",
                other.key
            ),
        );
    }
}

fn note_defects(definition: &mut Definition, members: &[Member], dynamic: &Dynamic) {
    for member in members {
        let effective = remedies::effective(member, dynamic);
        for (name, defect) in [
            ("synchronous_commit", Defect::AsynchronousCommit),
            ("fsync", Defect::NoSync),
        ] {
            let value = setting::value(&effective, &format!("{PARAMETERS}.{name}"));
            if value.and_then(boolean) == Some(false) {
                let text =
                    format!("{name} is off, so a power loss takes the latest commits. Turn it on.");
                definition.note(NoteKind::Defect(defect), text);
            }
        }
    }
}

fn warn(definition: &mut Definition, settings: &[Setting], members: &[Member], dynamic: &Dynamic) {
    let mut warn = |text: String| definition.note(NoteKind::Warning, text);
    if dynamic.safe_ttl_s() > dynamic.ttl_s {
        warn(format!(
            "loop_wait + 2 * retry_timeout is {}, which exceeds ttl ({}), so a primary may outlast its lease. Patroni 3.2 and later shorten the two instead.",
            dynamic.safe_ttl_s(),
            dynamic.ttl_s
        ));
    }
    if is_on(&dynamic.settings, "pause") {
        warn("The cluster is paused, so Patroni neither replaces a failed primary nor demotes an isolated one. Run `patronictl resume` once the maintenance is over.".to_owned());
    } else if !is_on(&dynamic.settings, "failsafe_mode") {
        warn(format!(
            "A healthy primary is demoted if the DCS does not answer for retry_timeout ({} s). Set failsafe_mode to true to keep it.",
            dynamic.retry_timeout_s
        ));
    }
    if members.len() < 3 && is_on(&dynamic.settings, "synchronous_mode_strict") {
        warn("In strict synchronous mode, two members stop all writes while either is down. Add a third member.".to_owned());
    }
    for (_, it) in remedies::without_effect(settings, dynamic) {
        warn(format!(
            "{} has no effect, because the dynamic configuration does not have that value.",
            it.key
        ));
    }
    for (index, member) in members.iter().enumerate() {
        if members[..index]
            .iter()
            .any(|other| other.name == member.name)
        {
            warn(format!(
                "Several members have the name {}, so all of them take its leader lock for their own.",
                member.name
            ));
        }
        for it in member.settings.iter().filter(|it| {
            it.key == "namespace"
                || (it.is_under("postgresql.authentication") && !it.key.contains(".ssl"))
        }) {
            let [first, own] =
                [&members[0], member].map(|of| setting::value(&of.settings, &it.key));
            if first != own {
                warn(format!(
                    "{} and {} differ in {}.",
                    members[0].name, member.name, it.key
                ));
            }
        }
    }
}
