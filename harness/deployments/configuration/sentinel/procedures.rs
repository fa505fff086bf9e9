//! What an operator does to a deployment on purpose: a switchover, and the replacement of a host.

use std::collections::BTreeMap;

use super::super::NoteKind;
use super::super::definition::Definition;
use super::render::{Access, MOVED_BY};

const REPLACEMENT: &str = r#"
params.reset-sentinels = false

[[remedies]]
events = ["replacement"]
risks = ["no-service", "no-recovery", "long-outage"]
about = "run SENTINEL RESET on each sentinel after a host is replaced"
cost = "A sentinel cannot fail over until it has found the others again, so reset one at a time. If your procedure has this step, pass `--system-param reset-sentinels=true`."
params = { reset-sentinels = true }

[faults.replace]
target = "follower"
effect = "exit"
timeout = "2m"
verify = '[ -e replaced ] && [ -z "$(ls data)" ]'
"#;

const RETIRE: &str = "set -e
for pid in $(cat ./*.pid); do
    kill -9 $pid
    while kill -0 $pid 2>/dev/null; do sleep 0.1; done
done
find data -mindepth 1 -delete
touch replaced
";

/// `sentinels` has the access to each, by the name of its node.
pub fn add(definition: &mut Definition, sentinels: &BTreeMap<String, Access>) {
    if let Some((node, sentinel)) = sentinels.first_key_value() {
        add_switchover(definition, node, sentinel);
        add_replacement(definition, sentinels);
    }
}

/// The command that gives the fresh `file` of a replaced host's sentinel another id and address.
pub fn change_identity(file: &str, port_name: &str, port: u16) -> String {
    let port = port.wrapping_add(MOVED_BY);
    format!(
        "[ ! -e replaced ] || {{ grep -v '^sentinel myid ' sentinel.conf; echo {port_name} {port}; }} >{file}"
    )
}

fn add_switchover(definition: &mut Definition, node: &str, sentinel: &Access) {
    let command = sentinel.sentinel_command("{{ip}}");
    let primary = format!("{command} get-master-addr-by-name \"$PRIMARY_NAME\" | xargs");
    let inject = format!(
        "set -e\n{primary} >former-primary\n{command} failover \"$PRIMARY_NAME\" | grep -x OK\n"
    );
    let verify =
        format!("until {primary} | grep . | grep -vxFf former-primary; do sleep 0.1; done\n");
    for (key, value) in [
        ("target", node),
        ("effect", "degraded"),
        ("inject", &inject),
        ("verify", &verify),
    ] {
        definition.set(&["faults", "switchover", key], value);
    }
}

fn add_replacement(definition: &mut Definition, sentinels: &BTreeMap<String, Access>) {
    let mut inject =
        format!("{RETIRE}{{% for n in nodes if reset_sentinels and n.name != name %}}\n");
    for (node, sentinel) in sentinels {
        // The pause lets it find the others again.
        inject += &format!(
            "{{% if n.name == '{node}' %}}{} reset \"$PRIMARY_NAME\" | grep -x 1; sleep 3{{% endif %}}\n",
            sentinel.sentinel_command("{{n.ip}}")
        );
    }
    definition.merge(REPLACEMENT);
    definition.set(&["faults", "replace", "inject"], inject + "{% endfor %}");
    definition.note(NoteKind::Assumed, "The sentinel of a replaced host has a new id and address. The others go on counting the old one, unless `--system-param reset-sentinels=true` says that your procedure runs SENTINEL RESET.");
}
