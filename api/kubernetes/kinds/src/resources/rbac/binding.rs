//! RoleBinding and ClusterRoleBinding: they grant a role to users, groups and service accounts.

use super::{GROUP, ROW};
use crate::kind::{Column, Hooks, KindRow};
use crate::rbac::{self, defaults};
use crate::resources::checks::Findings;
use crate::resources::formats::{indexed, items_mut, path_segment};
use crate::restore::{RestoreHooks, RestoreOrder};
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{ensure_map, items, object_at, set_default_zero, text};
use types::names;

const HOOKS: Hooks = Hooks {
    default,
    validate_update,
    cells,
    ..Hooks::NONE
};

pub static KIND: KindRow = KindRow {
    kind: "RoleBinding",
    plural: "rolebindings",
    singular: "rolebinding",
    schema: "io.k8s.api.rbac.v1.RoleBinding",
    columns: COLUMNS,
    hooks: Hooks {
        validate: |binding| validate(binding, true),
        restore: &BindingRestore(rbac::ROLE_BINDINGS),
        ..HOOKS
    },
    ..ROW
};

pub static CLUSTER_KIND: KindRow = KindRow {
    kind: "ClusterRoleBinding",
    plural: "clusterrolebindings",
    singular: "clusterrolebinding",
    namespaced: false,
    schema: "io.k8s.api.rbac.v1.ClusterRoleBinding",
    columns: CLUSTER_COLUMNS,
    hooks: Hooks {
        validate: |binding| validate(binding, false),
        restore: &BindingRestore(rbac::CLUSTER_ROLE_BINDINGS),
        ..HOOKS
    },
    ..ROW
};

/// With the resource.
#[derive(Debug)]
struct BindingRestore(&'static str);

impl RestoreHooks for BindingRestore {
    /// The escalation check reads the binding's role.
    fn order(&self) -> RestoreOrder {
        RestoreOrder::Last
    }

    fn is_permanent(&self, name: &str) -> bool {
        defaults::is_default(self.0, name)
    }
}

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Role",
        "string",
        0,
        "roleRef can reference a Role in the current namespace or a ClusterRole in the global namespace. If the RoleRef cannot be resolved, the Authorizer must return an error.",
    ),
    AGE,
    column("Users", "string", 1, "Users in the roleBinding"),
    column("Groups", "string", 1, "Groups in the roleBinding"),
    column(
        "ServiceAccounts",
        "string",
        1,
        "ServiceAccounts in the roleBinding",
    ),
];

const CLUSTER_COLUMNS: &[Column] = &[
    NAME,
    column(
        "Role",
        "string",
        0,
        "roleRef can only reference a ClusterRole in the global namespace. If the RoleRef cannot be resolved, the Authorizer must return an error.",
    ),
    AGE,
    column("Users", "string", 1, "Users in the clusterRoleBinding"),
    column("Groups", "string", 1, "Groups in the clusterRoleBinding"),
    column(
        "ServiceAccounts",
        "string",
        1,
        "ServiceAccounts in the clusterRoleBinding",
    ),
];

fn cells(binding: &Value, now_ms: i64) -> Vec<Value> {
    let subjects = |kind: &str| {
        let shown = |subject: &Value| match kind {
            "ServiceAccount" => {
                format!("{}/{}", text(&subject["namespace"]), text(&subject["name"]))
            }
            _ => text(&subject["name"]).to_owned(),
        };
        let subjects = items(&binding["subjects"])
            .iter()
            .filter(|subject| subject["kind"] == kind);
        json!(subjects.map(shown).collect::<Vec<_>>().join(", "))
    };
    let role = &binding["roleRef"];
    vec![
        name(binding),
        json!(format!("{}/{}", text(&role["kind"]), text(&role["name"]))),
        age(binding, now_ms),
        subjects("User"),
        subjects("Group"),
        subjects("ServiceAccount"),
    ]
}

fn default(binding: &mut Value) {
    if let Some(role) = object_at(binding, "roleRef") {
        set_default_zero(role, "apiGroup", GROUP);
    }
    for subject in items_mut(binding, "/subjects") {
        if matches!(text(&subject["kind"]), "User" | "Group") {
            set_default_zero(ensure_map(subject), "apiGroup", GROUP);
        }
    }
}

fn validate(binding: &Value, namespaced: bool) -> Vec<FieldError> {
    let mut found = Findings::new();
    let role = &binding["roleRef"];
    let kinds: &[&str] = if namespaced {
        &["Role", "ClusterRole"]
    } else {
        &["ClusterRole"]
    };
    found.supported_if_set("roleRef.apiGroup", &role["apiGroup"], &[GROUP]);
    found.supported_if_set("roleRef.kind", &json!(text(&role["kind"])), kinds);
    found.requires_format("roleRef.name", &role["name"], path_segment);
    for (at, subject) in indexed(&binding["subjects"], "subjects") {
        found.requires_fields(&at, subject, &["name"]);
        let group = json!(text(&subject["apiGroup"]));
        match text(&subject["kind"]) {
            "ServiceAccount" => {
                found.format_unless_empty(format!("{at}.name"), &subject["name"], names::subdomain);
                found.supported_if_set(format!("{at}.apiGroup"), &group, &[""]);
                if !namespaced {
                    found.requires_fields(&at, subject, &["namespace"]);
                }
            }
            "User" | "Group" => found.supported_if_set(format!("{at}.apiGroup"), &group, &[GROUP]),
            other => found.not_supported(
                format!("{at}.kind"),
                other,
                &["ServiceAccount", "User", "Group"],
            ),
        }
    }
    found.0
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.declared_immutable("roleRef", &old["roleRef"], &new["roleRef"]);
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    const BINDING: &str = "{roleRef: {kind: ClusterRole, name: view}, subjects: [{kind: User, name: ann}, {kind: User, name: bob}, \
        {kind: Group, name: ops}, {kind: ServiceAccount, name: app, namespace: web}]}";

    #[test]
    fn bindings_are_defaulted_validated_and_printed() {
        let binding = Sample::new(&KIND, BINDING);
        assert_eq!(binding.row(), "a|ClusterRole/view|5s|ann, bob|ops|web/app");
        assert_eq!(binding.stored["roleRef"]["apiGroup"], GROUP);
        assert_eq!(binding.stored["subjects"][2]["apiGroup"], GROUP);
        binding.check_creates(&[
            (
                "{roleRef: {kind: Role}, subjects: [{kind: ServiceAccount, name: app}]}",
                &[],
            ),
            (
                "{roleRef: null}",
                &["roleRef.kind: Unsupported", "roleRef.name: Required"],
            ),
            (
                "{roleRef: {apiGroup: apps}}",
                &["roleRef.apiGroup: Unsupported"],
            ),
            (
                "{subjects: [{kind: Robot}]}",
                &[
                    "subjects[0].name: Required",
                    "subjects[0].kind: Unsupported",
                ],
            ),
            (
                "{subjects: [{kind: ServiceAccount, name: A, apiGroup: v1}]}",
                &[
                    "subjects[0].name: RFC 1123",
                    "subjects[0].apiGroup: Unsupported",
                ],
            ),
        ]);
        binding.check_updates(&[
            ("{subjects: null}", &[]),
            (
                "{roleRef: {name: edit}}",
                &["roleRef: null: field is immutable"],
            ),
        ]);
        Sample::new(&CLUSTER_KIND, BINDING).check_creates(&[(
            "{roleRef: {kind: Role}, subjects: [{kind: ServiceAccount, name: app}]}",
            &[
                "roleRef.kind: Unsupported",
                "subjects[0].namespace: Required",
            ],
        )]);
    }
}
