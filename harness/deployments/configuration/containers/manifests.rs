//! Reads the pods of Kubernetes manifests, as `helm template`, `kustomize` or `kubectl get` print them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use base64::Engine as _;
use params::SpecError;
use regex::{Captures, Regex};

use super::container::Container;
use crate::compose::yaml::Node;
use crate::configuration::hosts::invented_address;
use crate::configuration::limits::{MEMBERS_MAX, VALUE_BYTES_MAX};
use crate::configuration::member::{Host, Member, Temporary};
use crate::configuration::nested::Document;
use crate::configuration::setting;
use crate::configuration::setting::Setting;
use crate::configuration::source::Source;
use crate::configuration::sources::Sources;
use crate::configuration::system_copy::Note;
use crate::configuration::unknown;

const EMPTY_DIR: Temporary = Temporary {
    what: "an emptyDir volume, which is lost when the pod is deleted, and in memory also by a reboot",
    on_restart: false,
};
const NO_VOLUME: Temporary = Temporary {
    what: "no volume, so a restart of the container empties it",
    on_restart: true,
};

pub fn has_pods(file: &Source) -> bool {
    static CONTAINERS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#"(^|[\s"{])containers"?\s*:"#).expect("a valid pattern"));
    file.text.contains("kind") && file.lines().any(|(_, line)| CONTAINERS.is_match(line))
}

fn at<'a>(node: &'a Node, path: &str) -> Option<&'a Node> {
    path.split('.').try_fold(node, Node::get)
}

fn text_at<'a>(node: &'a Node, path: &str) -> Option<&'a str> {
    at(node, path)?.text().ok()
}

/// The objects of all manifests.
pub struct Objects(Vec<Document>);

struct Pod<'a> {
    document: &'a Document,
    /// The pod itself, or its template.
    node: &'a Node,
    name: String,
    host: Host,
}

impl Objects {
    pub fn read(files: &[Source]) -> Result<Objects, SpecError> {
        let mut all = Vec::new();
        for file in files
            .iter()
            .filter(|file| file.text.contains("kind") && file.text.contains("apiVersion"))
        {
            let is_needed = file.named || has_pods(file);
            match file.check_rendered().and_then(|()| Document::all_in(file)) {
                Ok(documents) => all.extend(documents),
                // A manifest may contain the template of another program.
                Err(error) => match Document::all_in(file)
                    .ok()
                    .filter(|_| !file.text.contains(".Values"))
                {
                    Some(documents) => all.extend(documents),
                    None if is_needed => return Err(error),
                    None => {}
                },
            }
        }
        let mut objects = Vec::new();
        for document in all {
            objects.extend(
                document
                    .root
                    .items_of("items")
                    .iter()
                    .map(|item| document.with_root(item.clone())),
            );
            objects.push(document);
        }
        Ok(Objects(objects))
    }

    fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Document> {
        self.0
            .iter()
            .filter(move |object| object.root.text_of("kind") == Some(kind))
    }

    /// The objects that a pod can refer to. One without a namespace gets that of the command which applies it.
    fn beside<'a>(
        &'a self,
        pod: &'a Document,
        kind: &'a str,
    ) -> impl Iterator<Item = &'a Document> {
        let namespace = |object: &'a Document| text_at(&object.root, "metadata.namespace");
        self.of_kind(kind).filter(move |object| {
            namespace(object)
                .zip(namespace(pod))
                .is_none_or(|(one, other)| one == other)
        })
    }

    /// The entries of a ConfigMap or a Secret, if it is among the objects. Of two, the later replaces the earlier.
    fn entries(&self, pod: &Pod<'_>, kind: &str, name: Option<&str>) -> Option<Vec<Setting>> {
        let object = self
            .beside(pod.document, kind)
            .filter(|object| text_at(&object.root, "metadata.name") == name)
            .last()?;
        let mut entries = Vec::new();
        for key in ["data", "stringData"] {
            for (name, node) in object.root.entries_of(key) {
                let mut entry = object.word(node);
                if kind == "Secret" && key == "data" {
                    let bytes = base64::engine::general_purpose::STANDARD
                        .decode(entry.value.expose().trim());
                    entry.value = String::from_utf8_lossy(&bytes.unwrap_or_default())
                        .replace('\0', "")
                        .into();
                }
                entry.key.clone_from(name);
                entries.push(entry);
            }
        }
        Some(entries)
    }

    fn pods(&self) -> Vec<Pod<'_>> {
        let mut pods = Vec::new();
        let has_workloads = self
            .of_kind("StatefulSet")
            .chain(self.of_kind("Deployment"))
            .next()
            .is_some();
        for document in &self.0 {
            let root = &document.root;
            let name = text_at(root, "metadata.name").unwrap_or("pod");
            match root.text_of("kind") {
                // `kubectl get all` prints both a workload and its pods.
                Some("Pod") if !has_workloads || at(root, "metadata.ownerReferences").is_none() => {
                    pods.push(self.pod(document, root, name.to_owned(), pods.len()));
                }
                Some("StatefulSet" | "Deployment" | "ReplicationController") => {
                    let count = text_at(root, "spec.replicas").and_then(|count| count.parse().ok());
                    for index in 0..count.unwrap_or(1).min(MEMBERS_MAX + 1) {
                        let template = at(root, "spec.template").unwrap_or(root);
                        pods.push(self.pod(
                            document,
                            template,
                            format!("{name}-{index}"),
                            pods.len(),
                        ));
                    }
                }
                _ => {}
            }
        }
        pods
    }

    fn pod<'a>(
        &self,
        document: &'a Document,
        node: &'a Node,
        name: String,
        index: usize,
    ) -> Pod<'a> {
        let namespace = text_at(&document.root, "metadata.namespace").unwrap_or("default");
        let host_name = text_at(node, "spec.hostname").unwrap_or(&name);
        let mut names = vec![host_name.to_owned()];
        let domain =
            text_at(&document.root, "spec.serviceName").or(text_at(node, "spec.subdomain"));
        names.extend(
            domain.map(|domain| format!("{host_name}.{domain}.{namespace}.svc.cluster.local")),
        );
        names.push(text_at(node, "status.podIP").map_or(invented_address(index), str::to_owned));
        let label = |key: &str| match key {
            "statefulset.kubernetes.io/pod-name" => Some(name.as_str()),
            _ => at(node, "metadata.labels")?.text_of(key),
        };
        for service in self.beside(document, "Service") {
            let selector = at(&service.root, "spec.selector").map_or(&[][..], Node::entries);
            if !selector.is_empty()
                && selector
                    .iter()
                    .all(|(key, value)| label(key) == value.text().ok())
            {
                names.extend(text_at(&service.root, "metadata.name").map(str::to_owned));
            }
        }
        // A static pod is one of several, and has the addresses of a machine that its file does not name.
        if document.root.text_of("kind") == Some("Pod")
            && text_at(node, "spec.hostNetwork") == Some("true")
        {
            names.clear();
        }
        Pod {
            document,
            node,
            name,
            host: Host {
                names,
                ..Host::default()
            },
        }
    }

    pub fn hosts(&self) -> Vec<Host> {
        self.pods().into_iter().map(|pod| pod.host).collect()
    }

    /// The servers of all pods.
    pub fn members(
        &self,
        sources: &mut Sources,
        notes: &mut Vec<Note>,
    ) -> Result<Vec<Member>, SpecError> {
        let pods = self.pods();
        let hosts = self.hosts();
        let mut members = Vec::new();
        for pod in &pods {
            members.extend(self.start(pod, &hosts, sources, notes)?);
        }
        for object in self.0.iter().filter(|_| !members.is_empty()) {
            sources.record_places(&[object.word(&object.root)]);
        }
        Ok(members)
    }

    fn start(
        &self,
        pod: &Pod<'_>,
        hosts: &[Host],
        sources: &mut Sources,
        notes: &mut Vec<Note>,
    ) -> Result<Vec<Member>, SpecError> {
        let mut volumes = self.volumes(pod);
        let mut members = Vec::new();
        let list = |key| at(pod.node, key).map_or(&[][..], Node::items);
        let init_containers = list("spec.initContainers");
        for (index, node) in init_containers
            .iter()
            .chain(list("spec.containers"))
            .enumerate()
        {
            let started = self
                .container(pod, node, &volumes)
                .start(hosts, sources, notes)?;
            if index >= init_containers.len() {
                let is_unresolved = |item: &&Node| {
                    item.get("optional").is_none() && self.imported(pod, item).is_none()
                };
                if let Some(item) = node
                    .items_of("envFrom")
                    .iter()
                    .find(is_unresolved)
                    .filter(|_| !started.members.is_empty())
                {
                    return Err(pod.document.word(item).error("the container takes its variables from an object that is not among the given files").help("also pass that ConfigMap or Secret"));
                }
                members.extend(started.members);
                continue;
            }
            for mount in node
                .items_of("volumeMounts")
                .iter()
                .filter(|mount| mount.get("subPath").is_none())
            {
                let written = started
                    .files
                    .written_below(Path::new(mount.text_of("mountPath").unwrap_or("/")));
                volumes.insert(mount.text_of("name").unwrap_or_default(), written);
            }
        }
        Ok(members)
    }

    /// The files of each volume, by their paths within it.
    fn volumes<'a>(&self, pod: &Pod<'a>) -> BTreeMap<&'a str, Vec<(PathBuf, Source)>> {
        let mut volumes = BTreeMap::new();
        for volume in at(pod.node, "spec.volumes").map_or(&[][..], Node::items) {
            let mut files = Vec::new();
            for part in at(volume, "projected.sources").map_or(volume.items(), Node::items) {
                for (key, kind) in [("configMap", "ConfigMap"), ("secret", "Secret")] {
                    let Some(reference) = part.get(key) else {
                        continue;
                    };
                    let name = reference
                        .text_of("name")
                        .or(reference.text_of("secretName"));
                    let items = reference.items_of("items");
                    for entry in self.entries(pod, kind, name).unwrap_or_default() {
                        let item = items
                            .iter()
                            .find(|item| item.text_of("key") == Some(&entry.key));
                        let path = item
                            .and_then(|item| item.text_of("path"))
                            .or(items.is_empty().then_some(&entry.key));
                        files
                            .extend(path.map(|path| (PathBuf::from(path), Source::within(&entry))));
                    }
                }
            }
            volumes.insert(volume.text_of("name").unwrap_or_default(), files);
        }
        volumes
    }

    fn container(
        &self,
        pod: &Pod<'_>,
        node: &Node,
        volumes: &BTreeMap<&str, Vec<(PathBuf, Source)>>,
    ) -> Container {
        let image = pod.document.word(node.get("image").unwrap_or(node));
        let mut container = Container::new(pod.host.clone(), image);
        container.environment = self.environment(pod, node);
        let words = |key| {
            let words = pod.document.words(node.get(key)?);
            Some(
                words
                    .iter()
                    .map(|word| {
                        word.with_value(expand(word.value.expose(), &container.environment))
                    })
                    .collect(),
            )
        };
        (container.entrypoint, container.command) = (words("command"), words("args"));
        if let Some(dir) = node.text_of("workingDir") {
            container.files.dir = dir.into();
        }
        let declared = at(pod.node, "spec.volumes").map_or(&[][..], Node::items);
        for mount in node.items_of("volumeMounts") {
            let name = mount.text_of("name").unwrap_or_default();
            let target = Path::new(mount.text_of("mountPath").unwrap_or("/"));
            for (path, file) in volumes.get(name).into_iter().flatten() {
                if let Ok(relative) =
                    path.strip_prefix(mount.text_of("subPath").unwrap_or_default())
                {
                    container.files.write(target.join(relative), file.clone());
                }
            }
            let is_empty_dir = |volume: &Node| {
                volume.text_of("name") == Some(name)
                    && volume.entries().iter().any(|(key, _)| key == "emptyDir")
            };
            if declared.iter().any(is_empty_dir) {
                container
                    .temporary_dirs
                    .push((target.to_owned(), EMPTY_DIR));
            }
        }
        let has_volume = |mount: &Node| {
            volumes
                .get(mount.text_of("name").unwrap_or_default())
                .is_none_or(Vec::is_empty)
        };
        if !node.items_of("volumeMounts").iter().any(has_volume) && pod.host.is_known() {
            container.temporary_dirs.push(("/".into(), NO_VOLUME));
        }
        container
    }

    /// The variables of an item of `envFrom`.
    fn imported(&self, pod: &Pod<'_>, item: &Node) -> Option<Vec<Setting>> {
        let from_map = item
            .get("configMapRef")
            .map(|reference| ("ConfigMap", reference));
        let (kind, reference) =
            from_map.or(item.get("secretRef").map(|reference| ("Secret", reference)))?;
        let is_optional = reference.text_of("optional") == Some("true");
        let mut entries = self
            .entries(pod, kind, reference.text_of("name"))
            .or(is_optional.then(Vec::new))?;
        for entry in &mut entries {
            entry
                .key
                .insert_str(0, item.text_of("prefix").unwrap_or_default());
        }
        Some(entries)
    }

    fn environment(&self, pod: &Pod<'_>, container: &Node) -> Vec<Setting> {
        let imports = container.items_of("envFrom").iter();
        let mut variables = Vec::from_iter(
            imports
                .filter_map(|item| self.imported(pod, item))
                .flatten(),
        );
        for item in container.items_of("env") {
            let mut variable = match (item.get("value"), item.get("valueFrom")) {
                (Some(value), _) => {
                    let word = pod.document.word(value);
                    word.with_value(expand(word.value.expose(), &variables))
                }
                (None, Some(origin)) => self.referenced(pod, origin),
                (None, None) => pod.document.word(item),
            };
            item.text_of("name")
                .unwrap_or_default()
                .clone_into(&mut variable.key);
            variables.push(variable);
        }
        variables
    }

    fn referenced(&self, pod: &Pod<'_>, origin: &Node) -> Setting {
        let word = pod.document.word(origin);
        for (key, kind) in [("configMapKeyRef", "ConfigMap"), ("secretKeyRef", "Secret")] {
            let Some(reference) = origin.get(key) else {
                continue;
            };
            let [name, key] =
                ["name", "key"].map(|part| reference.text_of(part).unwrap_or_default());
            let entries = self.entries(pod, kind, Some(name)).unwrap_or_default();
            return match setting::last(&entries, key) {
                Some(entry) => entry.clone(),
                // The copy replaces a password anyway, and needs to know only which ones are equal.
                None if kind == "Secret" => word.with_value(format!("secret-{name}-{key}")),
                None => word.with_value(unknown::mark("$(...)")),
            };
        }
        let value = match text_at(origin, "fieldRef.fieldPath") {
            Some("metadata.name") => Some(pod.name.as_str()),
            Some("metadata.namespace") => {
                text_at(&pod.document.root, "metadata.namespace").or(Some("default"))
            }
            Some("status.podIP" | "status.hostIP") => pod.host.address().map(String::as_str),
            Some("metadata.labels['apps.kubernetes.io/pod-index']") => pod.name.rsplit('-').next(),
            _ => None,
        };
        word.with_value(value.map_or(unknown::mark("$(...)"), str::to_owned))
    }
}

/// The servers of the manifests among these files, if there are any.
pub fn members(
    files: &[Source],
    sources: &mut Sources,
    notes: &mut Vec<Note>,
) -> Result<Vec<Member>, SpecError> {
    if !files.iter().any(has_pods) {
        return Ok(Vec::new());
    }
    Objects::read(files)?.members(sources, notes)
}

/// Kubernetes replaces `$(NAME)` if the container has that variable, and `$$` by `$`.
fn expand(text: &str, variables: &[Setting]) -> String {
    static REFERENCE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\$\$|\$\(([A-Za-z0-9_]+)\)").expect("a valid pattern"));
    let mut budget = VALUE_BYTES_MAX;
    let replace = |found: &Captures<'_>| {
        let value = match found.get(1) {
            Some(name) => setting::value(variables, name.as_str()).unwrap_or(&found[0]),
            None => "$",
        };
        // Variables that repeat each other would grow exponentially.
        budget = budget.saturating_sub(value.len());
        if budget == 0 {
            unknown::mark("$(...)")
        } else {
            value.to_owned()
        }
    };
    REFERENCE.replace_all(text, replace).into_owned()
}
