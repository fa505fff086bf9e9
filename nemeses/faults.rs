//! The registry of faults. To add one, add its file in `faults/` and its line here.

mod add_member;
mod bandwidth;
mod clock;
mod clock_drift;
mod connection_limit;
mod corrupt;
mod cut;
mod delete_pod;
mod disk_error;
mod disk_full;
mod disk_slow;
mod dns;
mod duplicate;
mod evict;
mod freeze;
mod kill;
mod lose_reply;
mod lossy;
mod machine_clock;
mod message;
mod new_address;
mod park;
mod power_loss;
mod remove_member;
mod reorder;
mod replace_member;
mod reset;
mod restart;
mod rollback;
mod rolling_restart;
mod slow;
mod suspend;
mod wipe;

use params::Param;

use crate::fault::Fault;
use crate::param_kinds::duration_param_kind;

/// All faults, in the order in which they are listed.
pub static FAULTS: &[&Fault] = &[
    &freeze::FAULT,
    &kill::FAULT,
    &restart::FAULT,
    &rolling_restart::FAULT,
    &add_member::FAULT,
    &remove_member::FAULT,
    &replace_member::FAULT,
    &cut::FAULT,
    &slow::FAULT,
    &lossy::FAULT,
    &duplicate::FAULT,
    &reorder::FAULT,
    &bandwidth::FAULT,
    &reset::FAULT,
    &lose_reply::FAULT,
    &clock::FAULT,
    &clock_drift::FAULT,
    &machine_clock::FAULT,
    &suspend::FAULT,
    &power_loss::FAULT,
    &disk_slow::FAULT,
    &disk_error::FAULT,
    &disk_full::FAULT,
    &corrupt::FAULT,
    &wipe::FAULT,
    &rollback::FAULT,
    &delete_pod::FAULT,
    &evict::FAULT,
    &message::FAULT,
    &park::FAULT,
    &dns::FAULT,
    &new_address::FAULT,
    &connection_limit::FAULT,
];

/// The parameters that every fault takes.
pub(crate) static COMMON: &[Param] = &[WAIT];

pub(crate) const WAIT: Param = Param {
    name: "wait",
    kind: duration_param_kind("2s", "0s"..="1h"),
    about: "how long to wait if no node matches the target yet, such as a leader during an \
        election. The wait for a leader or holder does not run out while another fault is \
        active or has just ended",
};

/// Alternative fault names, as (alias, canonical name).
pub const ALIASES: &[(&str, &str)] = &[
    ("partition", "cut"),
    ("pause", "freeze"),
    ("latency", "slow"),
    ("packet-loss", "lossy"),
    ("clock-skew", "clock"),
    ("upgrade", "rolling-restart"),
];

/// The fault with this name or alias. Store and compare [`Fault::name`], not the text passed in.
pub fn find(name: &str) -> Option<&'static Fault> {
    let name = canonical_name(name);
    FAULTS.iter().copied().find(|fault| fault.name() == name)
}

/// Resolves the alias of a fault; any other name is returned unchanged.
pub fn canonical_name(name: &str) -> &str {
    let alias = ALIASES.iter().find(|(alias, _)| *alias == name);
    alias.map_or(name, |&(_, canonical)| canonical)
}

/// All parameters of a fault: its own and the common ones.
pub fn declared(fault: &Fault) -> Vec<Param> {
    fault.params().iter().chain(COMMON).copied().collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use params::Params;

    use super::*;
    use crate::links;
    use crate::target::TargetKind;

    #[test]
    fn aliases_resolve_to_canonical_names_and_shadow_no_fault() {
        for &(alias, canonical) in ALIASES {
            assert_eq!(find(alias).unwrap().name(), canonical);
        }
        for fault in FAULTS {
            assert_eq!(find(fault.name()).unwrap().name(), fault.name());
        }
        assert_eq!(find("partition").unwrap().name(), "cut");
        assert!(find("partitions").is_none());
    }

    #[test]
    fn the_registry_matches_the_fault_files() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/faults");
        let files: BTreeSet<String> = std::fs::read_dir(directory)
            .unwrap()
            .map(|file| file.unwrap().file_name().into_string().unwrap())
            .map(|name| name.trim_end_matches(".rs").replace('_', "-"))
            .collect();
        let names: BTreeSet<String> = FAULTS.iter().map(|fault| fault.name().to_owned()).collect();
        assert_eq!(files, names);
        assert_eq!(names.len(), FAULTS.len(), "a name is used twice");
    }

    #[test]
    fn target_kind_matches_effect_and_parameters() {
        for fault in FAULTS {
            let declared = declared(fault);
            let effect = fault.effect(&Params::resolve(&declared, []).unwrap());
            let nodes = fault.target_kind() == TargetKind::Nodes;
            assert_eq!(effect.hits_programs(), nodes, "{}", fault.name());
            let flaps = fault.target_kind() == TargetKind::FlappingLinks;
            let has_flap_params = declared.iter().any(|param| param.name == links::DOWN.name);
            assert_eq!(flaps, has_flap_params, "{}", fault.name());
        }
    }

    #[test]
    fn every_fault_has_docs_valid_defaults_and_distinct_parameters() {
        for fault in FAULTS {
            assert!(!fault.about().is_empty() && !fault.evidence().is_empty());
            for param in declared(fault) {
                param.check(&param.default()).unwrap();
            }
            let names: Vec<&str> = declared(fault).iter().map(|param| param.name).collect();
            let distinct: BTreeSet<&str> = names.iter().copied().collect();
            assert_eq!(distinct.len(), names.len(), "{}: {names:?}", fault.name());
        }
    }
}
