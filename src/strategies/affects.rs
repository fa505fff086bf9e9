//! The table `[affects]` of `system.toml`, which pairs a setting with the workload and the milestone
//! in which it matters. Drawn independently, the three would seldom meet.

use std::collections::BTreeMap;

use params::SpecError;
use serde::Deserialize;
use systems::System;
use toml::Spanned;

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Affected {
    #[serde(skip)]
    pub setting: String,
    pub workload: Option<String>,
    /// The workload's parameters that are always drawn, such as one that is off by default.
    #[serde(default)]
    pub workload_params: Vec<String>,
    pub milestone: Option<String>,
}

#[derive(Deserialize)]
struct RawTables {
    #[serde(default)]
    affects: BTreeMap<Spanned<String>, Affected>,
}

pub fn of_system(system: &System) -> Result<Vec<Affected>, SpecError> {
    let (path, source) = system.definition_text();
    let tables: RawTables = toml::from_str(source).map_err(|it| {
        system.locate_error(SpecError::grammar(path, source, it.span(), it.message()))
    })?;
    let mut all = Vec::new();
    for (name, affected) in tables.affects {
        let affected = Affected {
            setting: name.get_ref().clone(),
            ..affected
        };
        match affected.check(system) {
            Ok(()) => all.push(affected),
            // An extension may have removed what an entry of its base names.
            Err(_) if is_inherited(system, &affected.setting) => {}
            Err(why) => {
                return Err(system.locate_error(SpecError::at(
                    path,
                    source,
                    name.span(),
                    why.to_string(),
                )));
            }
        }
    }
    Ok(all)
}

fn is_inherited(system: &System, setting: &str) -> bool {
    let written = system.written_text().parse::<toml::Table>();
    written.is_ok_and(|it| it.get("affects").and_then(|all| all.get(setting)).is_none())
}

impl Affected {
    fn check(&self, system: &System) -> Result<(), params::Error> {
        let require = |what, name: &String, known: Vec<&str>| {
            if known.contains(&name.as_str()) {
                Ok(())
            } else {
                Err(params::Error::unknown(what, name, known))
            }
        };
        require(
            "range",
            &self.setting,
            system.ranges().keys().map(String::as_str).collect(),
        )?;
        if let Some(name) = self.milestone.as_ref().filter(|_| !system.has_assertions()) {
            require(
                "milestone",
                name,
                system.milestones().keys().map(String::as_str).collect(),
            )?;
        }
        let mut workloads = crate::definitions::suite::workloads_of(system);
        if let Some(name) = &self.workload {
            require(
                "workload",
                name,
                workloads.clone().map(|it| it.name()).collect(),
            )?;
        }
        let declared = workloads
            .find(|it| Some(it.name()) == self.workload.as_deref())
            .map_or(&[][..], |it| it.params());
        self.workload_params.iter().try_for_each(|name| {
            require(
                "parameter of `workload`",
                name,
                declared.iter().map(|it| it.name).collect(),
            )
        })
    }
}
