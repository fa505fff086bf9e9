//! The permissions that a run needs: checks them, and writes the RBAC objects that grant them.

use anyhow::anyhow;
use cluster::kubectl::Kubectl;
use serde_json::{Value, json};

use super::selection::{ID_CHARS, OPT_IN_LABEL, PodSelection};

/// The group to which the printed objects grant the permissions.
const GROUP: &str = "schism";

struct Rule<'a> {
    /// Empty for all namespaces.
    namespace: &'a str,
    api_group: &'static str,
    resource: &'static str,
    verbs: &'static [&'static str],
    /// The only object that it applies to; empty for all.
    name: &'a str,
    /// False if it only improves error messages.
    is_required: bool,
}

/// The namespace of the tested pods; empty if each run creates one.
fn tested_namespace(selection: &PodSelection) -> &str {
    selection
        .deploy
        .as_ref()
        .map_or(&selection.namespace, |_| "")
}

fn rules(selection: &PodSelection, may_remove: bool) -> Vec<Rule<'_>> {
    let own = tested_namespace(selection);
    let agents = &*selection.agent_namespace;
    let rule = |namespace, api_group, resource, verbs| Rule {
        namespace,
        api_group,
        resource,
        verbs,
        name: "",
        is_required: true,
    };
    let mut rules = vec![
        rule(own, "", "namespaces", &["get"]),
        rule(own, "", "pods", &["list", "watch"]),
        rule(own, "", "services", &["list"]),
        rule(own, "", "events", &["list"]),
        rule(
            agents,
            "batch",
            "jobs",
            &["create", "get", "list", "patch", "delete"],
        ),
        rule(agents, "", "pods", &["get", "list"]),
        rule(agents, "", "pods/exec", &["create", "get"]),
        Rule {
            is_required: false,
            ..rule(agents, "", "events", &["list"])
        },
    ];
    // A rule for all namespaces would expose their Secrets. Whoever may `deploy` can read its own.
    for (_, name, _) in selection
        .secret_keys()
        .filter(|_| selection.deploy.is_none())
    {
        rules.push(Rule {
            name,
            ..rule(own, "", "secrets", &["get"])
        });
    }
    rules.extend((selection.workload()).map(|(resource, _)| rule(own, "apps", resource, &["get"])));
    if may_remove {
        rules.push(rule(own, "", "pods", &["delete"]));
        rules.push(rule(own, "", "pods/eviction", &["create"]));
    }
    if selection.lease.is_some() {
        rules.push(rule(
            own,
            "coordination.k8s.io",
            "leases",
            &["list", "watch"],
        ));
    }
    if selection.deploy.is_some() {
        rules.push(rule(
            own,
            "",
            "namespaces",
            &["create", "delete", "list", "watch"],
        ));
    }
    rules
}

/// Fails with the missing permissions, and the objects that grant them.
pub(super) async fn require(
    kubectl: &Kubectl,
    selection: &PodSelection,
    may_remove: bool,
) -> anyhow::Result<()> {
    let rules = rules(selection, may_remove);
    let mut reviews = Vec::new();
    let mut names = Vec::new();
    for (rule, verb) in rules
        .iter()
        .filter(|it| it.is_required)
        .flat_map(|it| it.verbs.iter().map(move |verb| (it, verb)))
    {
        let (resource, subresource) = rule.resource.split_once('/').unwrap_or((rule.resource, ""));
        reviews.push(json!({
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SelfSubjectAccessReview",
            "spec": { "resourceAttributes": {
                "namespace": rule.namespace, "group": rule.api_group, "resource": resource,
                "subresource": subresource, "verb": verb,
                "name": if resource == "namespaces" { rule.namespace } else { rule.name },
            }},
        }));
        names.push(match rule.namespace {
            "" => format!("{verb} {}", rule.resource),
            namespace => format!("{verb} {} in `{namespace}`", rule.resource),
        });
    }
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": reviews }).to_string();
    let args = [
        "create",
        "--validate=false",
        "--filename=-",
        "--output=json",
    ];
    let output = kubectl.run(&selection.namespace, &args, &list).await;
    let output = output.map_err(anyhow::Error::msg)?;
    let mut answers = serde_json::Deserializer::from_str(&output).into_iter::<Value>();
    names.retain(|_| !matches!(answers.next(), Some(Ok(it)) if it["status"]["allowed"] == true));
    if names.is_empty() {
        Ok(())
    } else {
        Err(anyhow!(
            "the context `{}` may not {}\nhint: have these objects applied, and join the group \
         `{GROUP}`:\n{}",
            selection.context,
            names.join(", "),
            manifest(selection, may_remove)
        ))
    }
}

/// RBAC cannot select namespaces by a pattern. This policy keeps the group from deleting any but
/// those of its runs, and the pods in others. It leaves alone what a user may change anyway.
fn admission_policy(prefix: &str) -> String {
    let prefix = prefix.replace('.', "[.]");
    format!(
        r#"---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{name: schism}}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {{apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [namespaces, pods]}}
      - {{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods/eviction]}}
  matchConditions:
    - {{name: group, expression: "has(request.userInfo.groups) && '{GROUP}' in request.userInfo.groups"}}
  variables:
    - {{name: isPod, expression: "request.resource.resource == 'pods'"}}
    - {{name: space, expression: "variables.isPod ? request.namespace : oldObject.metadata.name"}}
  validations:
    - message: the group {GROUP} may only remove what its runs have deployed
      expression: >-
        variables.space.matches('^{prefix}-[0-9a-z]{{{ID_CHARS}}}$')
        || variables.isPod && has(namespaceObject.metadata.labels) && '{OPT_IN_LABEL}' in namespaceObject.metadata.labels
        && namespaceObject.metadata.labels['{OPT_IN_LABEL}'] == 'true'
        || authorizer.group('').resource(request.resource.resource).namespace(variables.space).check('update').allowed()
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{name: schism}}
spec: {{policyName: schism, validationActions: [Deny]}}
"#
    )
}

/// Each release in a namespace has its own role, so that applying one revokes nothing of another.
fn tested_role_name(selection: &PodSelection) -> String {
    if selection.deploy.is_some() {
        return GROUP.to_owned();
    }
    let workload = selection.workload().map(|(_, name)| name.as_str());
    let pods = workload
        .or(selection.selector.as_deref())
        .unwrap_or_default();
    let words = pods.split(|c: char| !c.is_ascii_alphanumeric());
    format!(
        "{GROUP}-{}",
        Vec::from_iter(words.filter(|it| !it.is_empty())).join("-")
    )
}

/// The agents' namespace, and a role with its binding for each namespace, as YAML.
pub(super) fn manifest(selection: &PodSelection, may_remove: bool) -> String {
    let mut yaml = format!(
        "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {:?}\n  \
         labels: {{pod-security.kubernetes.io/enforce: privileged}}\n",
        selection.agent_namespace
    );
    // It comes before the rights that it limits.
    if selection.deploy.is_some() {
        yaml += &admission_policy(&selection.namespace);
    }
    for (namespace, role_name) in [
        (tested_namespace(selection), tested_role_name(selection)),
        (&selection.agent_namespace, GROUP.to_owned()),
    ] {
        let (role, scope) = match namespace {
            "" => ("ClusterRole", String::new()),
            _ => ("Role", format!(", namespace: {namespace:?}")),
        };
        let head = |kind: &str| {
            format!(
                "---\napiVersion: rbac.authorization.k8s.io/v1\nkind: {kind}\n\
                 metadata: {{name: {role_name}{scope}}}\n"
            )
        };
        yaml += &(head(role) + "rules:\n");
        for rule in rules(selection, may_remove)
            .iter()
            .filter(|it| it.namespace == namespace)
        {
            let names = match rule.name {
                "" => String::new(),
                name => format!(", resourceNames: [{name:?}]"),
            };
            yaml += &format!(
                "  - {{apiGroups: [{:?}], resources: [{:?}]{names}, verbs: {:?}}}\n",
                rule.api_group, rule.resource, rule.verbs
            );
        }
        yaml += &head(&format!("{role}Binding"));
        yaml += &format!(
            "roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: {role}, name: {role_name}}}\n"
        );
        yaml += &format!(
            "subjects: [{{apiGroup: rbac.authorization.k8s.io, kind: Group, name: {GROUP}}}]\n"
        );
    }
    yaml
}
