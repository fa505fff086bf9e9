//! Finds the stores of a user's program in the arguments of `schism assess` and `schism init`.

use std::path::{Path, PathBuf};

use deployments::configuration::{ComposeStack, Configuration, is_address};
use records::result::Exit;

use super::assess::input::names_system;
use super::{load_system, spec_error, usage_error};
use crate::definitions::application::{Program, Store};
use crate::definitions::suite::split_version_unless_dir;

pub const STORES: &str = "name its stores, such as `redis postgres mysql`, their configuration files, or a Compose file that has them";

/// The extensions of a store's own configuration files.
const SETTINGS: [&str; 4] = ["cfg", "cnf", "conf", "hcl"];

/// The arguments, by what they name.
#[derive(Default)]
pub struct Stack {
    /// The built-in systems, the directories of systems, and the single servers of a Compose file.
    pub stores: Vec<Store>,
    /// The files or addresses of each cluster that must be copied.
    pub clusters: Vec<Vec<String>>,
    pub compose: ComposeStack,
}

impl Stack {
    /// Also gives the program what a Compose file says about `service`, its own.
    pub fn read(
        arguments: &[String],
        service: Option<&str>,
        program: &mut Program,
    ) -> Result<Stack, Exit> {
        let mut stack = Stack::default();
        let mut files = Vec::new();
        for argument in arguments {
            if names_system(std::slice::from_ref(argument)) || is_only_namesake(argument) {
                stack.stores.push(named_store(argument)?);
            } else {
                files.push(argument.clone());
            }
        }
        let paths = Vec::from_iter(files.iter().map(PathBuf::from));
        let mut compose = None;
        if !files.is_empty() && !files.iter().any(|text| is_address(text)) {
            compose = ComposeStack::read(&paths, service).map_err(spec_error)?;
        }
        let Some(compose) = compose else {
            if service.is_some() {
                return Err(usage_error(
                    "--service names a service of a Compose file: pass that file, or remove `--service`",
                ));
            }
            stack.clusters = by_product(files);
            return Ok(stack);
        };
        let has_other_cluster = || matches!(Configuration::read(&paths), Ok(Some(_)));
        if !compose.cluster_hosts.is_empty() || has_other_cluster() {
            stack.clusters.push(files);
        } else if stack.stores.is_empty() && compose.stores.is_empty() {
            return Err(usage_error(format_args!(
                "{}: found no Redis, PostgreSQL, MySQL, etcd, ZooKeeper, Patroni or NATS\nhint: if your service has one elsewhere, add its name, as in `{} postgres`. With `--backend docker`, any image runs",
                files.join(", "),
                files[0]
            )));
        }
        let of_compose = compose.stores.iter().map(Store::of_compose);
        stack.stores.splice(..0, of_compose);
        program.variables.clone_from(&compose.variables);
        stack.compose = compose;
        Ok(stack)
    }

    /// All stores, given the copy of the first cluster, if there is one. The servers of a run are those of
    /// the first store. Only they have a known leader, so a cluster comes first.
    pub fn ordered_stores(&self, copies: Vec<(Store, &[String])>) -> Vec<Store> {
        let mut stores = self.stores.clone();
        stores.sort_by_key(|store| (store.system.events().is_none(), store.server_count() == 1));
        let copies = copies.into_iter().map(|(mut store, members)| {
            for hosts in &self.compose.cluster_hosts {
                if let Some(index) = members.iter().position(|name| hosts.contains(name)) {
                    store
                        .hosts
                        .extend(hosts.iter().map(|it| (it.clone(), index)));
                }
            }
            store.servers = Some(members.len());
            store
        });
        copies.chain(stores).collect()
    }
}

/// Whether a built-in store is meant, although a directory without any configuration has its name, as a
/// service's package `redis` does.
fn is_only_namesake(argument: &str) -> bool {
    // No reader knows `postgresql.conf`, and a tick must not rest on the defaults in its place.
    let mut entries = Path::new(argument)
        .read_dir()
        .into_iter()
        .flatten()
        .flatten();
    let has_settings = entries.any(|entry| {
        let path = entry.path();
        matches!(path.extension(), Some(end) if SETTINGS.iter().any(|known| end == *known))
    });
    systems::find(argument).is_some()
        && !has_settings
        && matches!(Configuration::read(&[argument.into()]), Ok(None))
}

fn named_store(argument: &str) -> Result<Store, Exit> {
    let (name, version) = split_version_unless_dir(Path::new(""), argument);
    let system = load_system(name)?;
    let Some(dir) = system.directory() else {
        return Store::built_in(argument).ok_or(Exit::Usage);
    };
    let mut extends = dir.display().to_string();
    extends.extend(version.map(|version| format!("@{version}")));
    Ok(Store::new(system, extends))
}

/// Separates the files of different products. Those of Patroni's own store stay with Patroni's, and so
/// does a file that means nothing by itself.
fn by_product(files: Vec<String>) -> Vec<Vec<String>> {
    if files.len() < 2 || files.iter().any(|text| is_address(text)) {
        return Vec::from_iter((!files.is_empty()).then_some(files));
    }
    let product_of = |file: &String| Some(Configuration::read(&[file.into()]).ok()??.product());
    let products = Vec::from_iter(files.iter().map(product_of));
    let has_patroni = products.contains(&Some("patroni"));
    let mut groups: Vec<(Option<&str>, Vec<String>)> = Vec::new();
    let mut current = products.iter().copied().flatten().next();
    for (file, product) in files.into_iter().zip(products) {
        current = match product.or(current) {
            Some("etcd" | "zookeeper") | None if has_patroni => Some("patroni"),
            product => product,
        };
        match groups.iter_mut().find(|(product, _)| *product == current) {
            Some((_, group)) => group.push(file),
            None => groups.push((current, vec![file])),
        }
    }
    groups.into_iter().map(|(_, files)| files).collect()
}
