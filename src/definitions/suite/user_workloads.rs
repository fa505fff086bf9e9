//! Reads the `[workloads]` of a system's definition (`docs/guides/own-workloads.md`).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use checkers::Functions;
use checkers::linearizable::models::MODELS;
use checkers::params::ParamError;
use history::{Header, Meaning};
use params::{Param, SpecError, did_you_mean};
use serde::Deserialize;
use systems::System;
use toml::Spanned;
use workloads::user::{Definition, Function, ValueRule, param_with_default};
use workloads::{Workload, intern};

use super::context::{SuiteResolver, is_valid_name, toml_to_json};
use super::raw::RawParams;

/// The names that schism itself gives to parameters of a workload or a history.
const RESERVED_PARAMS: &str =
    "clients processes route rate keys model required threads operations functions";

/// A workload of a system's definition, with the commands that it needs.
pub struct UserWorkload {
    pub workload: &'static dyn Workload,
    /// The command of its generator program.
    pub generator: Option<String>,
    /// The command of its model program, and the further files that it needs.
    pub model: Option<(Spanned<String>, Vec<String>)>,
    /// The function that follows each function that has `then`.
    pub then: BTreeMap<&'static str, &'static str>,
    /// Whether its clients must receive its keys unchanged.
    pub has_fixed_keys: bool,
    /// The reads that its built-in model does not know, and checks like `read`.
    pub assumed_reads: Vec<&'static str>,
    /// The error for another function that the model would skip. Only cells that use the workload fail.
    skipped: Option<SpecError>,
}

#[derive(Deserialize)]
struct RawTables {
    #[serde(default)]
    workloads: BTreeMap<Spanned<String>, RawWorkload>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawWorkload {
    #[serde(default)]
    about: String,
    functions: BTreeMap<Spanned<String>, RawFunction>,
    keys: Option<Spanned<u64>>,
    #[serde(default, rename = "fixed-keys")]
    fixed_keys: bool,
    generator: Option<Spanned<String>>,
    model: Option<Spanned<String>>,
    files: Option<Spanned<Vec<String>>>,
    #[serde(default)]
    checkers: Vec<Spanned<String>>,
    #[serde(default)]
    params: RawParams,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as { weight = 2 }")]
struct RawFunction {
    access: Option<RawAccess>,
    weight: Option<Spanned<u64>>,
    value: Option<Spanned<toml::Value>>,
    threads: Option<Spanned<usize>>,
    then: Option<Spanned<String>>,
    steady: Option<bool>,
    refusals: Option<Vec<Spanned<String>>>,
    r#final: Option<bool>,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum RawAccess {
    Read,
    Write,
}

/// The workloads that a system defines.
pub fn user_workloads(system: &System) -> Result<&'static [UserWorkload], SpecError> {
    // Workloads are never freed, and a search resolves its system for every run.
    static BY_SOURCE: Mutex<BTreeMap<String, &[UserWorkload]>> = Mutex::new(BTreeMap::new());
    let mut cache = BY_SOURCE.lock().unwrap_or_else(PoisonError::into_inner);
    let (path, source) = system.definition_text();
    if let Some(known) = cache.get(source) {
        return Ok(known);
    }
    let raw: RawTables = super::context::system_tables(system)?;
    let resolver = SuiteResolver::new(path, source);
    let all = raw.workloads.into_iter();
    let all = all.map(|(name, raw)| resolver.resolve_user_workload(&name, raw));
    let all: &[UserWorkload] = all
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| system.locate_error(error))?
        .leak();
    cache.insert(source.to_owned(), all);
    Ok(all)
}

/// The workload with this name that a valid system defines.
pub fn find_user_workload(system: &System, name: &str) -> Option<&'static UserWorkload> {
    let mut all = user_workloads(system).ok()?.iter();
    all.find(|own| own.workload.name() == name)
}

/// Refuses a user's workload whose built-in model would skip one of its functions.
pub fn check_model_functions(system: &System, workload: &str) -> Result<(), SpecError> {
    let skipped = find_user_workload(system, workload).and_then(|own| own.skipped.clone());
    skipped.map_or(Ok(()), |error| Err(system.locate_error(error)))
}

/// The functions that a workload's built-in model skips. Only the register does not reject them itself.
fn unknown_to_model(definition: &Definition) -> Vec<&Function> {
    let header = Header::new(definition.model.unwrap_or(definition.name), &[]);
    let knows = |checker: &str, f| match checkers::find(checker).map(|it| it.functions_of(&header))
    {
        Some(Functions::Named(names)) => Some(names.contains(f)),
        _ => None,
    };
    let has_model = definition.model.is_some() || definition.checkers.contains(&"linearizable");
    // What another checker reads may be separate data, unless that checker also reads registers.
    let is_covered = |one: &'_ Function, f| {
        let mut all = definition.checkers.iter();
        all.any(|it| {
            knows(it, f) == Some(true) && (one.is_read || knows(it, &"write") == Some(false))
        })
    };
    let all = definition.functions.iter();
    all.filter(|one| {
        has_model && knows("linearizable", &one.name) == Some(false) && !is_covered(one, &one.name)
    })
    .collect()
}

/// The workloads that a valid system defines, and then the built-in ones.
pub fn workloads_of(
    system: &System,
) -> impl Iterator<Item = &'static dyn Workload> + Clone + use<> {
    let own = user_workloads(system).unwrap_or_default().iter();
    own.map(|own| own.workload)
        .chain(workloads::WORKLOADS.iter().copied())
}

/// Those of [`workloads_of`] that send requests through a client.
pub fn driven_workloads_of(system: &System) -> Vec<&'static dyn Workload> {
    let own = user_workloads(system).unwrap_or_default().iter();
    let own = own.map(|own| own.workload);
    own.chain(workloads::driven()).collect()
}

impl SuiteResolver<'_> {
    fn resolve_user_workload(
        &self,
        name: &Spanned<String>,
        raw: RawWorkload,
    ) -> Result<UserWorkload, SpecError> {
        self.check_name("workload", name)?;
        let text = name.get_ref();
        if workloads::find(text).is_some() {
            let message = format!("`{text}` is a built-in workload: choose another name");
            return Err(self.error_at(name.span(), message));
        }
        let mut definition = Definition::default();
        (definition.name, definition.about) = (intern(text), intern(&raw.about));
        definition.has_program = raw.generator.is_some();
        definition.functions = self.resolve_functions(name, &raw)?;
        definition.keys = match &raw.keys {
            Some(keys) if raw.generator.is_some() => return Err(self.for_tables(keys.span())),
            Some(keys) => self.within_bounds(keys, 1..10_001)?,
            None => 0,
        };
        for checker in &raw.checkers {
            let known = checkers::CHECKERS.iter().map(|checker| checker.name());
            let found = checkers::find(checker.get_ref());
            let found = self.ok_or_unknown_name_error("checker", checker, found, known)?;
            definition.checkers.push(found.name());
        }
        for (name, default) in &raw.params {
            definition
                .params
                .push(self.resolve_own_param(name, default)?);
        }
        definition.model = match &raw.model {
            Some(model) => self.built_in_model(model)?,
            None => None,
        };
        definition.is_checked = raw.model.is_some() || !raw.checkers.is_empty();
        let (reads, writes): (Vec<_>, Vec<_>) = unknown_to_model(&definition)
            .into_iter()
            .partition(|it| it.is_read);
        let assumed_reads = reads.iter().map(|it| it.name).collect();
        let mut names = raw.functions.keys();
        let skipped = names.find(|name| writes.iter().any(|it| it.name == name.get_ref())).map(|name| {
            self.error_at(name.span(), format!("the model `register` has no function `{name}`, and would skip it"))
                .help("write a model program, or move the function to a second workload; a read needs `access = \"read\"`")
        });
        let model = raw.model.filter(|_| definition.model.is_none());
        if model.is_some() && checkers::find(text).is_some() {
            let message = format!("the model's verdict would be named like the checker `{text}`");
            return Err(self
                .error_at(name.span(), message)
                .help("rename the workload"));
        }
        if let (Some(files), None) = (&raw.files, &model) {
            return Err(self.error_at(files.span(), "`files` needs a program as `model`"));
        }
        let files = raw.files.map(Spanned::into_inner).unwrap_or_default();
        Ok(UserWorkload {
            then: definition
                .functions
                .iter()
                .filter_map(|it| Some((it.name, it.then?)))
                .collect(),
            workload: definition.into_workload(),
            generator: raw.generator.map(Spanned::into_inner),
            model: model.map(|command| (command, files)),
            has_fixed_keys: raw.fixed_keys,
            assumed_reads,
            skipped,
        })
    }

    /// The name of the built-in model; `None` if `model` is a command.
    fn built_in_model(&self, model: &Spanned<String>) -> Result<Option<&'static str>, SpecError> {
        let text = model.get_ref().trim();
        if text.contains([' ', '/']) {
            return Ok(None);
        }
        let mut all = MODELS.iter();
        let found = all.find(|entry| entry.name == text || entry.aliases.contains(&text));
        found.map(|entry| Some(entry.name)).ok_or_else(|| {
            let names = MODELS.iter().map(|entry| entry.name);
            let help = did_you_mean(text, names.clone()).unwrap_or_else(|| {
                let names = Vec::from_iter(names).join(", ");
                format!("write a command such as \"python3 model.py\" or \"./model\", or one of: {names}")
            });
            let message = format!("unknown model `{text}`");
            self.error_at(model.span(), message).help(help)
        })
    }

    fn resolve_functions(
        &self,
        workload: &Spanned<String>,
        raw: &RawWorkload,
    ) -> Result<Vec<Function>, SpecError> {
        let mut written = Vec::from_iter(&raw.functions);
        written.sort_by_key(|(name, _)| name.span().start);
        let followers = || written.iter().filter_map(|(_, raw)| raw.then.as_ref());
        let mut functions = Vec::new();
        for &(name, function) in &written {
            let follows = followers().any(|then| then.get_ref() == name.get_ref());
            if let (true, Some(then)) = (follows, &function.then) {
                let message =
                    format!("`{name}` follows another function, so it cannot have `then`");
                return Err(self.error_at(then.span(), message));
            }
            functions.push(self.resolve_function(name, function, follows, raw)?);
        }
        for then in followers() {
            let found = functions.iter().find(|one| one.name == then.get_ref());
            let names = functions.iter().map(|function| function.name);
            self.ok_or_unknown_name_error("function", then, found, names)?;
        }
        if functions
            .iter()
            .all(|one| one.weight == 0 && one.threads == 0)
        {
            let error = self.error_at(workload.span(), "the workload calls no function");
            return Err(error.help("add one, such as `functions.write = { value = \"unique\" }`"));
        }
        Ok(functions)
    }

    fn resolve_function(
        &self,
        name: &Spanned<String>,
        raw: &RawFunction,
        follows: bool,
        workload: &RawWorkload,
    ) -> Result<Function, SpecError> {
        self.check_name("function", name)?;
        let text = name.get_ref();
        let reads_by_name = Meaning::of_name(text) == Meaning::Read;
        let is_read = (raw.access).map_or(reads_by_name, |access| access == RawAccess::Read);
        let mut function = Function::new(text, is_read);
        function.is_steady = raw.steady.unwrap_or(true);
        if let Some(code) = raw
            .refusals
            .iter()
            .flatten()
            .find(|it| it.get_ref().is_empty() || it.get_ref().contains(':'))
        {
            return Err(self.error_at(
                code.span(),
                "expected an error code, which is the part of an error before any colon",
            ));
        }
        function.refusals = raw
            .refusals
            .clone()
            .map(|all| all.into_iter().map(Spanned::into_inner).collect());
        function.is_final = raw.r#final.unwrap_or(is_read && !follows);
        function.weight = match &raw.weight {
            Some(weight) => self.within_bounds(weight, 0..1_001)?,
            None => u64::from(!follows && text != "final-read"),
        };
        function.threads = raw.threads.as_ref().map_or(0, |count| *count.get_ref());
        function.then = raw.then.as_ref().map(|then| intern(then.get_ref()));
        if let Some(value) = &raw.value {
            let rule = ValueRule::parse(&toml_to_json(value.get_ref()));
            function.value = rule.map_err(|why| self.error_at(value.span(), why))?;
        }
        let [weight, threads, then, value] = [
            raw.weight.as_ref().map(Spanned::span),
            raw.threads.as_ref().map(Spanned::span),
            raw.then.as_ref().map(Spanned::span),
            raw.value.as_ref().map(Spanned::span),
        ];
        let unused_value = value.clone().filter(|_| !function.is_final);
        let for_tables = [weight.clone(), threads.clone(), then, unused_value];
        let for_tables = for_tables.into_iter().flatten().next();
        if let (Some(span), Some(_)) = (for_tables, &workload.generator) {
            return Err(self.for_tables(span));
        }
        if let (Some(span), Some(_)) = (weight.clone(), &threads) {
            return Err(self.error_at(span, "a function with `threads` has no `weight`"));
        }
        if let (Some(span), true) = (weight.or(threads).or(value), follows) {
            let message = format!("`{text}` is called only through `then`, with that call's value");
            return Err(self.error_at(span, message).help("remove this key"));
        }
        Ok(function)
    }

    fn resolve_own_param(
        &self,
        name: &Spanned<String>,
        default: &Spanned<toml::Value>,
    ) -> Result<Param, SpecError> {
        let text = name.get_ref();
        let value = toml_to_json(default.get_ref());
        if RESERVED_PARAMS.split(' ').any(|own| own == text) || text.ends_with("-weight") {
            let message = format!("schism uses the name `{text}` itself");
            let help = "choose another name; a suite sets schism's parameters in `workload-params`";
            return Err(self.error_at(name.span(), message).help(help));
        }
        if let Err(error @ ParamError::Value { .. }) = checkers::params::take(text, &value) {
            return Err(self.error_at(default.span(), error.to_string()));
        }
        param_with_default(text, &value).ok_or_else(|| {
            let message = "expected a text, a boolean, a count or a ratio from 0 to 1";
            self.error_at(default.span(), message)
        })
    }

    pub(super) fn check_name(&self, what: &str, name: &Spanned<String>) -> Result<(), SpecError> {
        let message = || format!("a {what} name may contain only letters, digits, - and _");
        if is_valid_name(name.get_ref()) {
            Ok(())
        } else {
            Err(self.error_at(name.span(), message()))
        }
    }

    fn within_bounds(&self, number: &Spanned<u64>, bounds: Range<u64>) -> Result<u64, SpecError> {
        let message = format!("expected {} to {}", bounds.start, bounds.end - 1);
        let within = Some(*number.get_ref()).filter(|number| bounds.contains(number));
        within.ok_or_else(|| self.error_at(number.span(), message))
    }

    fn for_tables(&self, span: Range<usize>) -> SpecError {
        let error = self.error_at(span, "the `generator` chooses this itself");
        error.help("remove this key, or `generator`")
    }
}
