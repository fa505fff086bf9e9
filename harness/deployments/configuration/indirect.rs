//! Recognizes files from which another tool makes a deployment, and says which command gives schism its result.

use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::source::Source;

/// A pattern for a file's text, what such a file is, and the next command.
const KINDS: &[(&str, &str, &str)] = &[
    (
        r#"(?m)^\s*"?kind"?:\s*"?(postgresql|PostgresCluster|PerconaPGCluster|SGCluster|\w*Etcd\w*|\w*Zoo[Kk]eeper\w*|Redis\w*|Valkey\w*|Nats\w*)"?,?\s*$"#,
        "this is the resource of an operator, which decides the servers' settings",
        "copy the pods that the operator has started: `schism assess k8s://NAMESPACE/LABEL=VALUE`",
    ),
    (
        r"(?m)^\s*kind:\s*(Kustomization|HelmRelease)\s*$|^(resources|bases):\s*\n\s*- ",
        "this only says how to make the manifests",
        "render them with `kubectl kustomize DIR >rendered.yaml` or `helm template`, and pass that file",
    ),
    (
        r"(?m)^\s*-?\s*(hosts|tasks|roles|ansible_\w+|ansible\.builtin\.\w+):\s",
        "this is a file of Ansible, whose templates schism does not render",
        "copy the running cluster: `schism assess ssh://HOST1 ssh://HOST2 ...`",
    ),
    (
        r#"(?m)^(resource|module) "[\w-]+""#,
        "this is a file of Terraform",
        "copy the running cluster: `schism assess ssh://HOST1 ssh://HOST2 ...`",
    ),
];
const CHART: (&str, &str) = (
    "this belongs to a Helm chart, and is no manifest yet",
    "render the chart with `helm template NAME CHART -f values.yaml >rendered.yaml`, and pass that file",
);

fn error_of(file: &Source) -> Option<SpecError> {
    static PATTERNS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
        KINDS
            .iter()
            .map(|kind| Regex::new(kind.0).expect("a valid pattern"))
            .collect()
    });
    if !file.has_ending(&[".yml", ".yaml", ".json", ".tf"]) {
        return None;
    }
    let is_of_chart = file.name() == "Chart.yaml" || file.name().contains("values");
    let kind = PATTERNS
        .iter()
        .position(|pattern| pattern.is_match(file.text.expose()));
    let (message, help) = match kind {
        _ if is_of_chart => CHART,
        Some(index) => (KINDS[index].1, KINDS[index].2),
        None => return None,
    };
    Some(file.error(0, message).help(help))
}

/// Refuses files among which is no configuration, if one of them leads to a configuration.
pub fn refuse(files: &[Source]) -> Result<(), SpecError> {
    let mut candidates = files
        .iter()
        .filter(|file| !file.text.contains("\nservices:") && !file.text.starts_with("services:"));
    candidates.try_for_each(|file| match error_of(file) {
        Some(error) => Err(error),
        None => file.check_rendered(),
    })
}

/// Refuses the resource of an operator or the values of a chart, which may look like the configuration within them.
pub fn refuse_named(files: &[Source]) -> Result<(), SpecError> {
    let may_embed = |file: &&Source| {
        file.named && (file.name().contains("values") || file.text.contains("apiVersion"))
    };
    files
        .iter()
        .filter(may_embed)
        .find_map(error_of)
        .map_or(Ok(()), Err)
}
