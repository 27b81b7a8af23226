//! Role and ClusterRole: sets of permissions, in one namespace or in all.

use super::ROW;
use crate::kind::column::CREATION_TIMESTAMP;
use crate::kind::{Column, Hooks, KindRow};
use crate::rbac::{self, defaults};
use crate::resources::checks::Findings;
use crate::resources::formats::indexed;
use crate::resources::selector::label_selector;
use crate::restore::RestoreHooks;
use crate::table::{NAME, column, name};
use serde_json::Value;
use types::error::FieldError;
use types::json::{items, take_from, text};

pub static KIND: KindRow = KindRow {
    kind: "Role",
    plural: "roles",
    singular: "role",
    schema: "io.k8s.api.rbac.v1.Role",
    columns: COLUMNS,
    hooks: Hooks {
        validate: |role| validate(role, true),
        cells,
        restore: &RoleRestore(rbac::ROLES),
        ..Hooks::NONE
    },
    ..ROW
};

pub static CLUSTER_KIND: KindRow = KindRow {
    kind: "ClusterRole",
    plural: "clusterroles",
    singular: "clusterrole",
    namespaced: false,
    schema: "io.k8s.api.rbac.v1.ClusterRole",
    columns: COLUMNS,
    hooks: Hooks {
        validate: |role| validate(role, false),
        cells,
        restore: &RoleRestore(rbac::CLUSTER_ROLES),
        ..Hooks::NONE
    },
    ..ROW
};

const COLUMNS: &[Column] = &[NAME, column("Created At", "date", 0, CREATION_TIMESTAMP)];

fn cells(role: &Value, _: i64) -> Vec<Value> {
    vec![
        name(role),
        text(&role["metadata"]["creationTimestamp"]).into(),
    ]
}

fn validate(role: &Value, namespaced: bool) -> Vec<FieldError> {
    let mut found = Findings::new();
    for (at, rule) in indexed(&role["rules"], "rules") {
        validate_rule(rule, namespaced, &at, &mut found);
    }
    if !role["aggregationRule"].is_null() {
        let path = "aggregationRule.clusterRoleSelectors";
        let selectors = &role["aggregationRule"]["clusterRoleSelectors"];
        if items(selectors).is_empty() {
            found.required(
                path,
                "at least one clusterRoleSelector required if aggregationRule is non-nil",
            );
        }
        for (at, selector) in indexed(selectors, path) {
            let before = found.0.len();
            label_selector(selector, &at, &mut found);
            if found.0.len() > before {
                found.invalid(at, Value::Null, "invalid label selector.");
            }
        }
    }
    found.0
}

fn validate_rule(rule: &Value, namespaced: bool, path: &str, found: &mut Findings) {
    let has = |key: &str| !items(&rule[key]).is_empty();
    if !has("verbs") {
        found.required(format!("{path}.verbs"), "");
    }
    if has("nonResourceURLs") {
        let mut refuse = |why: &str| {
            found.invalid(
                format!("{path}.nonResourceURLs"),
                rule["nonResourceURLs"].clone(),
                why,
            )
        };
        if namespaced {
            refuse("namespaced rules cannot apply to non-resource URLs");
        }
        if has("apiGroups") || has("resources") || has("resourceNames") {
            refuse("rules cannot apply to both regular resources and non-resource URLs");
        }
        return;
    }
    if !has("apiGroups") {
        found.required(
            format!("{path}.apiGroups"),
            "resource rules must supply at least one api group",
        );
    }
    if !has("resources") {
        found.required(
            format!("{path}.resources"),
            "resource rules must supply at least one resource",
        );
    }
}

/// With the resource.
#[derive(Debug)]
struct RoleRestore(&'static str);

impl RestoreHooks for RoleRestore {
    fn is_permanent(&self, name: &str) -> bool {
        defaults::is_default(self.0, name)
    }

    /// The rules of an aggregated role are derived from other roles.
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        if !current["aggregationRule"].is_null() && !restored["aggregationRule"].is_null() {
            take_from(current, restored, "rules");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;
    use crate::testing::yaml;

    const RULES: &str = "{rules: [{apiGroups: [''], resources: [pods], verbs: [get]}]}";

    #[test]
    fn rules_are_validated() {
        let role = Sample::new(&KIND, RULES);
        assert_eq!(role.row(), "a|1970-01-01T00:00:00Z");
        role.check_creates(&[
            ("{metadata: {name: 'system:Reader'}}", &[]),
            (
                "{metadata: {name: 'a%'}}",
                &["metadata.name: may not contain '%'"],
            ),
            (
                "{rules: [{}]}",
                &[
                    "rules[0].verbs: Required",
                    "rules[0].apiGroups: Required",
                    "rules[0].resources: Required",
                ],
            ),
            (
                "{rules: [{verbs: [get], nonResourceURLs: [/healthz]}]}",
                &["rules[0].nonResourceURLs: namespaced rules"],
            ),
        ]);
        Sample::new(&CLUSTER_KIND, RULES).check_creates(&[
            (
                "{rules: [{verbs: [get], nonResourceURLs: [/healthz]}]}",
                &[],
            ),
            (
                "{rules: [{verbs: [get], resources: [pods], nonResourceURLs: [/a]}]}",
                &["rules[0].nonResourceURLs: both"],
            ),
            (
                "{aggregationRule: {}}",
                &["aggregationRule.clusterRoleSelectors: Required"],
            ),
            (
                "{aggregationRule: {clusterRoleSelectors: [{matchLabels: {a: b}}]}}",
                &[],
            ),
            (
                "{aggregationRule: {clusterRoleSelectors: [{matchLabels: {a: '-'}}]}}",
                &[
                    "aggregationRule.clusterRoleSelectors[0].matchLabels: a valid label",
                    "aggregationRule.clusterRoleSelectors[0]: invalid label selector",
                ],
            ),
        ]);
    }

    #[test]
    fn a_restore_keeps_only_aggregated_rules() {
        let current = yaml("{aggregationRule: {}, rules: [new]}");
        for (past, expected) in [
            ("{aggregationRule: {}, rules: [old]}", "new"),
            ("{rules: [old]}", "old"),
        ] {
            let mut restored = yaml(past);
            RoleRestore(rbac::CLUSTER_ROLES).keep_assigned(&current, &mut restored);
            assert_eq!(restored["rules"][0], expected);
        }
    }
}
