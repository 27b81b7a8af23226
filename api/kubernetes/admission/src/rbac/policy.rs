//! All roles and bindings, compiled and indexed by subject. A decision visits only the bindings that name the user or one of its groups.

use encoding::go::go_quote;
use eventstore::Key;
use kinds::rbac::{CLUSTER_ROLES, GROUP, ROLES};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::access::{Access, Decision, HeldRules, Rule, User};
use types::error::StatusError;
use types::json::{items, text};

#[derive(Debug, Default)]
pub struct Policy {
    roles: BTreeMap<Key, Vec<Rule>>,
    bindings: BTreeMap<Key, Arc<Binding>>,
    /// By namespace; `""` for the ClusterRoleBindings.
    scopes: BTreeMap<String, Scope>,
}

/// The bindings of one namespace. A service account is listed as the user that it authenticates as.
#[derive(Debug, Default)]
struct Scope {
    users: BTreeMap<String, Grants>,
    groups: BTreeMap<String, Grants>,
}

/// By the binding's name.
type Grants = BTreeMap<String, Grant>;

#[derive(Debug)]
struct Grant {
    binding: Arc<Binding>,
    /// The position in the binding's subjects.
    subject: usize,
}

#[derive(Debug)]
struct Binding {
    key: Key,
    role: Key,
    subjects: Vec<Subject>,
}

#[derive(Debug)]
struct Subject {
    is_group: bool,
    name: String,
    /// For the reason of a decision.
    description: String,
}

impl Policy {
    /// Takes the new version of a role or binding, or None for its deletion. An unreadable object grants nothing.
    pub fn update(&mut self, key: &Key, object: Option<&Value>) {
        if matches!(&*key.resource, CLUSTER_ROLES | ROLES) {
            match object {
                Some(role) => {
                    (self.roles).insert(key.clone(), Rule::list_of(role).unwrap_or_default())
                }
                None => self.roles.remove(key),
            };
            return;
        }
        self.unbind(key);
        if let Some(binding) = object.and_then(|object| Binding::read(key, object)) {
            self.bind(Arc::new(binding));
        }
    }

    fn bind(&mut self, binding: Arc<Binding>) {
        let key = &binding.key;
        let scope = self.scopes.entry(key.namespace.to_string()).or_default();
        for (position, subject) in binding.subjects.iter().enumerate() {
            let grants = scope.of(subject).entry(subject.name.clone()).or_default();
            grants.entry(key.name.to_string()).or_insert(Grant {
                binding: binding.clone(),
                subject: position,
            });
        }
        self.bindings.insert(key.clone(), binding.clone());
    }

    fn unbind(&mut self, key: &Key) {
        let binding = self.bindings.remove(key);
        let Some((binding, scope)) = binding.zip(self.scopes.get_mut(&*key.namespace)) else {
            return;
        };
        for subject in &binding.subjects {
            let subjects = scope.of(subject);
            if let Some(grants) = subjects.get_mut(&subject.name) {
                grants.remove(&*key.name);
                if grants.is_empty() {
                    subjects.remove(&subject.name);
                }
            }
        }
        if scope.users.is_empty() && scope.groups.is_empty() {
            self.scopes.remove(&*key.namespace);
        }
    }

    pub fn has_cluster_role(&self, name: &str) -> bool {
        self.roles.contains_key(&Key::new(CLUSTER_ROLES, "", name))
    }

    /// RBAC only allows, or has no opinion.
    pub fn decide(&self, user: &User, access: &Access) -> Decision {
        let mut errors = Vec::new();
        for grant in self.grants(user, &access.namespace) {
            match self.roles.get(&grant.binding.role) {
                Some(rules) if rules.iter().any(|rule| rule.allows(access)) => {
                    return Decision::Allow(grant.reason());
                }
                Some(_) => {}
                None => errors.push(role_not_found(&grant.binding.role).message),
            }
        }
        Decision::NoOpinion(if errors.is_empty() {
            String::new()
        } else {
            format!("RBAC: {}", aggregate(&errors))
        })
    }

    /// Whether any rule, in any namespace, grants the user this verb.
    pub fn grants_anywhere(&self, user: &User, verb: &str) -> bool {
        let grants = self
            .scopes
            .keys()
            .flat_map(|namespace| self.grants(user, namespace));
        let rules = grants
            .filter_map(|grant| self.roles.get(&grant.binding.role))
            .flatten();
        rules
            .flat_map(|rule| &rule.verbs)
            .any(|own| own == verb || own == "*")
    }

    /// The rules that apply in a namespace, or at the cluster scope for `""`.
    pub fn rules_for(&self, user: &User, namespace: &str) -> HeldRules {
        let (mut held, mut seen) = (HeldRules::default(), BTreeSet::new());
        let bindings = self.grants(user, namespace).map(|grant| &*grant.binding);
        for binding in bindings.filter(|&binding| seen.insert(&binding.key)) {
            match self.roles.get(&binding.role) {
                Some(rules) => held.rules.extend_from_slice(rules),
                None => held.errors.push(role_not_found(&binding.role).message),
            }
        }
        held
    }

    /// ClusterRoleBindings come first.
    fn grants<'a>(&'a self, user: &'a User, namespace: &str) -> impl Iterator<Item = &'a Grant> {
        let local = self.scopes.get(namespace).filter(|_| !namespace.is_empty());
        let scopes = self.scopes.get("").into_iter().chain(local);
        scopes.flat_map(move |scope| {
            let groups = (user.groups.iter()).filter_map(move |group| scope.groups.get(group));
            let own = scope.users.get(&user.name).into_iter();
            own.chain(groups).flat_map(BTreeMap::values)
        })
    }
}

impl Scope {
    fn of(&mut self, subject: &Subject) -> &mut BTreeMap<String, Grants> {
        if subject.is_group {
            &mut self.groups
        } else {
            &mut self.users
        }
    }
}

impl Grant {
    fn reason(&self) -> String {
        let Binding { key, role, .. } = &*self.binding;
        let binding = match &*key.namespace {
            "" => format!("ClusterRoleBinding {}", go_quote(&key.name)),
            namespace => {
                let name = format!("{}/{namespace}", key.name);
                format!("RoleBinding {}", go_quote(&name))
            }
        };
        let kind = match &*role.resource {
            ROLES => "Role",
            _ => "ClusterRole",
        };
        let subject = &self.binding.subjects[self.subject].description;
        let role = go_quote(&role.name);
        format!("RBAC: allowed by {binding} of {kind} {role} to {subject}")
    }
}

impl Binding {
    fn read(key: &Key, object: &Value) -> Option<Self> {
        let subjects = items(&object["subjects"]).iter();
        let subjects = subjects.filter_map(|subject| Subject::read(subject, &key.namespace));
        Some(Self {
            key: key.clone(),
            role: role_key(object, &key.namespace)?,
            subjects: subjects.collect(),
        })
    }
}

impl Subject {
    fn read(subject: &Value, binding_namespace: &str) -> Option<Self> {
        let (kind, name) = (text(&subject["kind"]), text(&subject["name"]));
        let namespace = match text(&subject["namespace"]) {
            "" => binding_namespace,
            own => own,
        };
        let (user, shown) = match kind {
            "User" | "Group" => (name.to_owned(), name.to_owned()),
            "ServiceAccount" if !namespace.is_empty() => (
                format!("system:serviceaccount:{namespace}:{name}"),
                format!("{name}/{namespace}"),
            ),
            _ => return None,
        };
        Some(Self {
            is_group: kind == "Group",
            name: user,
            description: format!("{kind} {}", go_quote(&shown)),
        })
    }
}

/// The role that a binding in `namespace` refers to.
pub fn role_key(binding: &Value, namespace: &str) -> Option<Key> {
    let name = text(&binding["roleRef"]["name"]);
    match text(&binding["roleRef"]["kind"]) {
        "ClusterRole" => Some(Key::new(CLUSTER_ROLES, "", name)),
        "Role" => Some(Key::new(ROLES, namespace, name)),
        _ => None,
    }
}

/// Kubernetes names the resource in the singular here.
pub fn role_not_found(role: &Key) -> StatusError {
    let singular = match &*role.resource {
        ROLES => "role",
        _ => "clusterrole",
    };
    StatusError::not_found(GROUP, singular, &role.name)
}

/// Several errors as one text, as Kubernetes prints them.
pub fn aggregate(errors: &[String]) -> String {
    let mut seen = BTreeSet::new();
    let distinct = errors.iter().map(String::as_str);
    match Vec::from_iter(distinct.filter(|error| seen.insert(*error)))[..] {
        [] => String::new(),
        [one] => one.to_owned(),
        ref several => format!("[{}]", several.join(", ")),
    }
}

/// The subjects of a binding in `namespace` that stand for the user, as a decision's reason names them.
pub fn subjects_for(binding: &Value, namespace: &str, user: &User) -> Vec<String> {
    let subjects = items(&binding["subjects"])
        .iter()
        .filter_map(|subject| Subject::read(subject, namespace));
    let own = subjects.filter(|subject| {
        if subject.is_group {
            user.is_in(&subject.name)
        } else {
            user.name == subject.name
        }
    });
    own.map(|subject| subject.description).collect()
}
