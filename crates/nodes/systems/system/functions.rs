//! The functions of a system's client, as far as they are known without starting it.

use std::collections::BTreeSet;

use params::SpecError;

use super::System;
use super::schema::ProbeFunction;
use crate::built_in::PROGRAMS;
use crate::look::missing_functions;
use crate::protocol::ClientHello;
use crate::protocol::{CHECK_ACCESS, FILL};

impl System {
    /// The function with which a probe may write keys of its own, and the workload that defines it.
    pub fn probe_function(&self) -> Option<(&'static str, &'static str)> {
        self.probe.map(|function| match function {
            ProbeFunction::Write => ("write", "register"),
            ProbeFunction::Add => ("add", "set"),
        })
    }

    /// The client's functions: the key `functions`, or those of the built-in program that `client`
    /// runs. `None` if only the handshake can determine them.
    pub fn functions(&self) -> Option<Vec<String>> {
        if let Some(declared) = &self.functions {
            return Some(declared.get_ref().clone());
        }
        let (executable, name) = self.client.get_ref().split_once(" client ")?;
        if !["{{schism}}", "{{schism | quote}}"].contains(&executable) {
            return None;
        }
        let program = PROGRAMS.iter().find(|program| program.name == name)?;
        Some(program.can.iter().map(|&f| f.to_owned()).collect())
    }

    /// Whether [`System::functions`] is known and suffices for a workload that calls `needed`.
    /// `has_resource` is whether the workload has a protected resource.
    pub fn supports<'a>(
        &self,
        needed: impl IntoIterator<Item = &'a str>,
        has_resource: bool,
    ) -> bool {
        self.functions()
            .is_some_and(|can| missing_functions(&can, needed, has_resource).is_empty())
    }

    /// Compares the key `functions` with the client's handshake.
    ///
    /// # Errors
    /// If they differ; the help text has the correct line.
    pub fn check_functions(&self, hello: &ClientHello) -> Result<(), SpecError> {
        let Some(declared) = &self.functions else {
            return Ok(());
        };
        let listed: BTreeSet<&str> = declared.get_ref().iter().map(String::as_str).collect();
        let actual: BTreeSet<&str> = hello.can.iter().map(String::as_str).collect();
        // No plan depends on these functions, and a built-in client may have gained them.
        let differing = listed.symmetric_difference(&actual).copied();
        // The key may list further functions of the status program, which no workload calls.
        let differing = differing.filter(|f| self.status.is_none() || actual.contains(f));
        let differing = Vec::from_iter(differing.filter(|f| ![CHECK_ACCESS, FILL].contains(f)));
        if differing.is_empty() {
            return Ok(());
        }
        let message = format!(
            "`functions` and the client's handshake disagree about {}",
            differing.join(", ")
        );
        let error = self.error_at(declared.span(), message);
        Err(error.help(format!(
            "remove the key, or write `functions = {:?}`",
            hello.can
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse_definition;
    use super::*;

    fn system_with_extra_toml(keys: &str) -> System {
        parse_definition(&format!("start = 'db'\n{keys}")).unwrap()
    }

    #[test]
    fn functions_come_from_the_key_or_from_a_built_in_program() {
        assert_eq!(system_with_extra_toml("client = 'c'").functions(), None);
        let declared = system_with_extra_toml("client = 'c'\nfunctions = ['acquire']");
        assert!(declared.supports(["acquire", "put"], true));
        assert!(!declared.supports(["acquire", "put"], false));
        let built_in = system_with_extra_toml("client = '{{schism}} client conclave'");
        assert!(built_in.supports(["generate"], false) && !built_in.supports(["txn"], false));
    }

    #[test]
    fn declared_functions_must_match_the_handshake() {
        let system = system_with_extra_toml("client = 'c'\nfunctions = ['write', 'read']");
        let check = |can: &[&str]| {
            system.check_functions(&ClientHello {
                client: "c".to_owned(),
                can: can.iter().map(|&f| f.to_owned()).collect(),
                max_in_flight: 1,
                renews: None,
            })
        };
        assert!(check(&["read", "write"]).is_ok());
        for (can, differs) in [(&["read"][..], "write"), (&["cas", "read", "write"], "cas")] {
            let error = check(can).unwrap_err();
            assert!(error.message.ends_with(differs), "{error}");
            assert_eq!(error.place().0, 3);
        }
    }
}
