//! Workloads that a system's definition declares as a table of functions. `docs/guides/own-workloads.md`
//! describes them; the controller parses the table and runs generator programs.

mod table;
mod values;

use std::collections::BTreeSet;

use history::{Access, History, Keys, Meaning, Operations};
use params::{Param, ParamKind, Params};
use serde_json::{Map, Value, json};

pub use self::values::ValueRule;
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED};
use crate::declaration::Declaration;
use crate::error::Error;
use crate::generator::{Generator, Op, op};
use crate::names::intern;
use crate::random::Seed;
use crate::readers::final_reads;
use crate::spec::int_param_kind;
use crate::workload::{Placement, Setup, Workload};

/// The most reads that a member gets before it is removed.
const MEMBER_READS_MAX: usize = 20;

/// One function of a user-defined workload.
#[derive(Debug, Clone)]
pub struct Function {
    /// The name of the client function.
    pub name: &'static str,
    /// Whether it leaves the stored state unchanged.
    pub is_read: bool,
    /// The default of its share of the operations.
    pub weight: u64,
    /// How its argument is chosen.
    pub value: ValueRule,
    /// The number of threads that call only this function; with 0, all other threads share it.
    pub threads: usize,
    /// The function with which a thread undoes this one, such as a release.
    pub then: Option<&'static str>,
    /// Whether it succeeds continually on a healthy system.
    pub is_steady: bool,
    /// Whether it is called on every key and server after healing.
    pub is_final: bool,
    /// The error codes with which a healthy system refuses it, if they are declared.
    pub refusals: Option<Vec<String>>,
}

impl Function {
    /// A steady function of weight 1, without an argument.
    pub fn new(name: &str, is_read: bool) -> Function {
        Function {
            name: intern(name),
            is_read,
            weight: 1,
            value: ValueRule::Constant(Value::Null),
            threads: 0,
            then: None,
            is_steady: true,
            is_final: is_read,
            refusals: None,
        }
    }

    fn weight_param(&self) -> &'static str {
        intern(&format!("{}-weight", self.name))
    }

    fn meaning(&self) -> Meaning {
        match Meaning::of_name(self.name) {
            _ if self.is_read => Meaning::Read,
            // There is no protected resource.
            Meaning::Guarded | Meaning::Lost | Meaning::Read => Meaning::Other,
            meaning => meaning,
        }
    }
}

/// The definition of a user-defined workload.
#[derive(Debug, Clone, Default)]
pub struct Definition {
    /// The name used in suites.
    pub name: &'static str,
    /// A short description.
    pub about: &'static str,
    /// The functions, including those that only follow another.
    pub functions: Vec<Function>,
    /// The number of keys, which are integers from 0; with 0, operations have no key.
    pub keys: u64,
    /// Whether a program chooses the operations. [`Workload::generator`] must then not be used.
    pub has_program: bool,
    /// The names of the built-in checkers.
    pub checkers: Vec<&'static str>,
    /// The name of the built-in model for `linearizable`.
    pub model: Option<&'static str>,
    /// Whether a model or a checker examines the results.
    pub is_checked: bool,
    /// The user's own parameters, which programs and checkers receive.
    pub params: Vec<Param>,
}

/// A [`Definition`] with its derived parameters.
#[derive(Debug)]
struct UserWorkload {
    definition: Definition,
    params: &'static [Param],
}

impl Definition {
    /// Builds the workload. It is never freed, so build each definition once.
    pub fn into_workload(self) -> &'static dyn Workload {
        let mut params = vec![CLIENTS, PROCESSES, ROUTE_FIXED];
        params.push(clients::rate_param(100));
        params.extend((self.keys > 0).then(|| Param {
            name: "keys",
            kind: int_param_kind(self.keys, 1..=10_000),
            about: "the number of keys",
        }));
        params.extend(self.weighted().map(|function| Param {
            name: function.weight_param(),
            kind: int_param_kind(function.weight, 0..=1_000),
            about: "the function's share of the operations",
        }));
        params.extend(&self.params);
        Box::leak(Box::new(UserWorkload {
            definition: self,
            params: params.leak(),
        }))
    }

    /// The functions that are drawn by weight.
    fn weighted(&self) -> impl Iterator<Item = &Function> {
        let all = self.functions.iter().filter(|_| !self.has_program);
        all.filter(|function| function.threads == 0 && function.weight > 0)
    }

    /// Whether the workload calls this function throughout a run with these parameters.
    fn is_called(&self, function: &Function, params: &Params) -> bool {
        let is_drawn = |one: &Function| match one.weight {
            _ if one.threads > 0 => true,
            0 => false,
            _ => self.has_program || params.int(one.weight_param()) > 0,
        };
        let mut all = self.functions.iter();
        is_drawn(function) || all.any(|other| other.then == Some(function.name) && is_drawn(other))
    }

    fn key_count(&self, params: &Params) -> u64 {
        match self.keys {
            0 => 0,
            _ => params.int("keys"),
        }
    }
}

impl Workload for UserWorkload {
    fn name(&self) -> &'static str {
        self.definition.name
    }

    fn about(&self) -> &'static str {
        self.definition.about
    }

    fn details(&self) -> &'static str {
        ""
    }

    fn functions(&self, _: &Params) -> Vec<(&'static str, Meaning)> {
        let all = self.definition.functions.iter();
        all.map(|one| (one.name, one.meaning())).collect()
    }

    fn declaration(&self, params: &Params) -> Option<Declaration> {
        let definition = &self.definition;
        let mut declaration = Declaration::default();
        for function in &definition.functions {
            let is_called = definition.is_called(function, params);
            let access = if function.is_read {
                Access::Read
            } else {
                Access::Write
            };
            declaration = if is_called && function.is_steady {
                declaration.steady(access, &[function.name])
            } else {
                declaration.occasional(access, &[function.name])
            };
            if is_called && function.is_read {
                declaration = declaration.reading(1.0).reading_members(repeat_last_reads);
            }
            let any = (!function.is_steady).then(|| vec![Operations::ANY_REFUSAL.to_owned()]);
            let refusals = function.refusals.clone().or(any);
            declaration
                .operations
                .refusals
                .extend(refusals.map(|codes| (function.name.to_owned(), codes)));
            declaration.operations.reads_back |= function.is_read && definition.is_checked;
        }
        declaration = declaration.keys(if definition.has_program {
            Keys::Transient
        } else {
            Keys::Key
        });
        declaration.has_numbered_keys = definition.keys > 0;
        let names = |params: &[Param]| Vec::from_iter(params.iter().map(|param| param.name));
        let (derived, own) = self
            .params
            .split_at(self.params.len() - definition.params.len());
        declaration.adjustable = if definition.has_program {
            names(own)
        } else {
            definition.weighted().map(Function::weight_param).collect()
        };
        Some(declaration.tunable(&names(derived)).promise(&names(own)))
    }

    fn params(&self) -> &'static [Param] {
        self.params
    }

    fn validate(&self, params: &Params) -> Result<(), Error> {
        clients::validate_params(params)?;
        let definition = &self.definition;
        let dedicated: usize = definition.functions.iter().map(|one| one.threads).sum();
        let mut weighted = definition.weighted().map(Function::weight_param).peekable();
        let first = weighted.peek().copied();
        let shares = weighted.any(|name| params.int(name) > 0);
        let needed = dedicated + usize::from(shares);
        if needed > self.placement(params).threads() {
            return Err(Error::Param {
                name: PROCESSES.name,
                reason: format!("the functions need at least {needed} threads: raise `processes`"),
            });
        }
        match first.filter(|_| needed == 0) {
            Some(name) => Err(Error::Param {
                name,
                reason: "every weight is 0".to_owned(),
            }),
            None => Ok(()),
        }
    }

    fn checkers(&self, _: &Params) -> Vec<&'static str> {
        let model = self.definition.model.map(|_| "linearizable");
        let own = self.definition.checkers.iter().copied();
        let mut names = Vec::from_iter(model.into_iter().chain(own));
        names.retain(|name| !["split-brain", "coverage"].contains(name));
        [names, vec!["split-brain", "coverage"]].concat()
    }

    fn header_params(&self, params: &Params) -> Map<String, Value> {
        let definition = &self.definition;
        let is_own = |name: &str| definition.params.iter().any(|param| param.name == name);
        let own = params.iter().filter(|(name, _)| is_own(name));
        let mut header = Map::from_iter(own.map(|(name, value)| (name.to_owned(), value.clone())));
        let all = definition.functions.iter();
        let required =
            all.filter(|one| one.is_final || (one.is_steady && definition.is_called(one, params)));
        let required = Vec::from_iter(required.map(|function| function.name));
        header.insert("required".to_owned(), json!(required));
        header.extend(
            definition
                .model
                .map(|name| ("model".to_owned(), json!(name))),
        );
        header
    }

    fn placement(&self, params: &Params) -> Placement {
        clients::placement(params)
    }

    fn generator(&self, params: &Params, setup: &Setup) -> Box<dyn Generator> {
        let seed = Seed::new(setup.seed).named(self.definition.name);
        table::TableOps::new(&self.definition, params, setup, seed)
            .rate(params.int("rate"), seed)
            .boxed()
    }

    fn final_generator(&self, params: &Params, setup: &Setup) -> Option<Box<dyn Generator>> {
        let keys = match self.definition.key_count(params) {
            0 => vec![Value::Null],
            count => (0..count).map(Value::from).collect(),
        };
        self.final_reads_of(&keys, setup)
    }

    fn final_reads_of(&self, keys: &[Value], setup: &Setup) -> Option<Box<dyn Generator>> {
        let mut random = Seed::new(setup.seed).named("final-reads").stream();
        let mut reads: Vec<Op> = Vec::new();
        for function in self.definition.functions.iter().filter(|one| one.is_final) {
            for key in keys {
                let value = function.value.draw(&mut random, 0, &mut 0);
                reads.push(op(function.name).key(key.clone()).value(value));
            }
        }
        (!reads.is_empty()).then(|| final_reads::run_ops_on_all_servers(&reads, setup))
    }
}

/// Repeats the latest successful read of each function and key on a departing member.
fn repeat_last_reads(_: &Params, history: &History) -> Box<dyn Generator> {
    let mut seen = BTreeSet::new();
    let reads = history.ops().rev().filter(|read| {
        read.is_ok()
            && read.invoke.meaning() == Meaning::Read
            && seen.insert((read.f(), read.key_id()))
    });
    final_reads::read_on_departing_member(reads.take(MEMBER_READS_MAX).map(|read| {
        let key = read.invoke.key().map(|key| key.to_json());
        let call = op(intern(read.f())).key(key.unwrap_or_default());
        call.value(read.input().to_json())
    }))
}

/// The parameter that a default value declares; `None` for a list, a table or a negative number.
pub fn param_with_default(name: &str, default: &Value) -> Option<Param> {
    let kind = match default {
        Value::Bool(default) => ParamKind::Bool(*default),
        Value::String(default) => ParamKind::Text(intern(default)),
        Value::Number(number) if number.is_f64() => ParamKind::Ratio(
            number
                .as_f64()
                .filter(|ratio| (0.0..=1.0).contains(ratio))?,
        ),
        _ => int_param_kind(default.as_u64()?, 0..=i64::MAX.unsigned_abs()),
    };
    Some(Param {
        name: intern(name),
        kind,
        about: "a parameter of the workload's programs and checkers",
    })
}
