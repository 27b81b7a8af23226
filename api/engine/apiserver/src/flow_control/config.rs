//! The stored FlowSchemas and priority levels, and the matching of a request against them.

use super::seats::{Limits, Queuing};
use crate::request::User;
use eventstore::View;
use kinds::resources::flowcontrol::defaults::{self, CATCH_ALL, EXEMPT};
use serde_json::Value;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use types::access::Access;
use types::json::{items, text};

const FLOW_SCHEMAS: &str = "flowcontrol.apiserver.k8s.io/flowschemas";
const PRIORITY_LEVELS: &str = "flowcontrol.apiserver.k8s.io/prioritylevelconfigurations";
/// The seats that a server divides among the priority levels (kube-apiserver: 400 + 200).
const SERVER_SEATS: usize = 600;

pub(super) struct Config {
    /// Of the last change to either resource.
    pub revision: u64,
    /// In the order of matching, without those whose level does not exist. Never empty.
    schemas: Vec<Schema>,
    /// The limited levels.
    pub levels: BTreeMap<String, Limits>,
}

pub(super) struct Schema {
    name: String,
    /// The uids are empty for a default object that is not stored.
    pub uid: String,
    pub level: String,
    pub level_uid: String,
    pub is_exempt: bool,
    spec: Value,
}

impl Config {
    pub fn revision_of(view: &View) -> u64 {
        view.last_change(FLOW_SCHEMAS)
            .max(view.last_change(PRIORITY_LEVELS))
    }

    pub fn read(view: &View) -> Self {
        // Until any is stored all defaults apply, and afterwards only the mandatory ones.
        let by_name = |resource: &str, mut defaults: Vec<Value>| {
            if view.count(resource) > 0 {
                defaults.retain(|object| {
                    [EXEMPT, CATCH_ALL].contains(&text(&object["metadata"]["name"]))
                });
            }
            let stored = view.list(resource, None).map(|object| object.to_value());
            let objects = defaults.into_iter().chain(stored);
            BTreeMap::from_iter(
                objects.map(|object| (text(&object["metadata"]["name"]).to_owned(), object)),
            )
        };
        let levels = by_name(PRIORITY_LEVELS, defaults::priority_levels());
        let schemas = by_name(FLOW_SCHEMAS, defaults::flow_schemas());
        let mut schemas = Vec::from_iter(schemas.into_iter().filter_map(|(name, object)| {
            let level_name = text(&object["spec"]["priorityLevelConfiguration"]["name"]);
            let level = levels.get(level_name)?;
            Some(Schema {
                name,
                uid: text(&object["metadata"]["uid"]).to_owned(),
                level: level_name.to_owned(),
                level_uid: text(&level["metadata"]["uid"]).to_owned(),
                is_exempt: level["spec"]["type"] == "Exempt",
                spec: object["spec"].clone(),
            })
        }));
        // The sort is stable, so the name decides between equal precedences.
        schemas.sort_by_key(|schema| schema.spec["matchingPrecedence"].as_i64());
        Self {
            revision: Self::revision_of(view),
            schemas,
            levels: limits(&levels),
        }
    }

    /// The first schema that matches, and the hash of the request's flow in it.
    pub fn classify(&self, user: &User, request: &Access) -> (&Schema, u64) {
        let matches = |schema: &&Schema| {
            let mut rules = items(&schema.spec["rules"]).iter();
            rules.any(|rule| rule_matches(rule, user, request))
        };
        let schema = self.schemas.iter().find(matches);
        let schema = schema
            .or_else(|| self.schemas.iter().find(|schema| schema.name == CATCH_ALL))
            .expect("the catch-all schema and level are mandatory");
        let distinguisher = match text(&schema.spec["distinguisherMethod"]["type"]) {
            "ByUser" => user.name.as_str(),
            "ByNamespace" => request.namespace.as_str(),
            _ => "",
        };
        let mut hasher = DefaultHasher::new();
        (&schema.name, distinguisher).hash(&mut hasher);
        (schema, hasher.finish())
    }
}

fn limits(levels: &BTreeMap<String, Value>) -> BTreeMap<String, Limits> {
    let number = |value: &Value| value.as_u64().unwrap_or_default() as usize;
    let shares = |level: &Value| {
        let of = |field: &str| number(&level["spec"][field]["nominalConcurrencyShares"]);
        of("limited") + of("exempt")
    };
    let all_shares = levels.values().map(shares).sum::<usize>().max(1);
    let limited = levels
        .iter()
        .filter(|(_, level)| level["spec"]["type"] != "Exempt");
    let limits = limited.map(|(name, level)| {
        let limited = &level["spec"]["limited"];
        let nominal = (SERVER_SEATS * shares(level)).div_ceil(all_shares);
        let percent = |value: &Value| (nominal * number(value) + 50) / 100;
        let queuing = limited["limitResponse"]
            .get("queuing")
            .map(|queuing| Queuing {
                queues: number(&queuing["queues"]) as u64,
                hand_size: number(&queuing["handSize"]) as u64,
                length_limit: number(&queuing["queueLengthLimit"]),
            });
        let limits = Limits {
            nominal,
            lendable: percent(&limited["lendablePercent"]).min(nominal),
            borrowing: limited
                .get("borrowingLimitPercent")
                .map_or(SERVER_SEATS, percent),
            queuing,
        };
        (name.clone(), limits)
    });
    limits.collect()
}

fn rule_matches(rule: &Value, user: &User, request: &Access) -> bool {
    let any =
        |field: &str, matches: &dyn Fn(&Value) -> bool| items(&rule[field]).iter().any(matches);
    any("subjects", &|subject| subject_matches(subject, user))
        && if request.path.is_empty() {
            any("resourceRules", &|rule| resource_matches(rule, request))
        } else {
            any("nonResourceRules", &|rule| url_matches(rule, request))
        }
}

fn subject_matches(subject: &Value, user: &User) -> bool {
    let is = |pattern: &Value, name: &str| *pattern == "*" || *pattern == name;
    match text(&subject["kind"]) {
        "User" => is(&subject["user"]["name"], &user.name),
        "Group" => user
            .groups
            .iter()
            .any(|group| is(&subject["group"]["name"], group)),
        _ => {
            let (wanted, account) = (
                &subject["serviceAccount"],
                user.name.strip_prefix("system:serviceaccount:"),
            );
            let account = account.and_then(|account| account.split_once(':'));
            account.is_some_and(|(namespace, name)| {
                wanted["namespace"] == namespace && is(&wanted["name"], name)
            })
        }
    }
}

fn lists(patterns: &Value, value: &str) -> bool {
    items(patterns)
        .iter()
        .any(|pattern| *pattern == "*" || *pattern == value)
}

fn resource_matches(rule: &Value, request: &Access) -> bool {
    let is_in_scope = match request.namespace.as_str() {
        "" => rule["clusterScope"] == true,
        namespace => lists(&rule["namespaces"], namespace),
    };
    let names_resource = match request.subresource.as_str() {
        "" => lists(&rule["resources"], &request.resource),
        subresource => lists(
            &rule["resources"],
            &format!("{}/{subresource}", request.resource),
        ),
    };
    is_in_scope
        && names_resource
        && lists(&rule["verbs"], &request.verb)
        && lists(&rule["apiGroups"], &request.group)
}

/// A URL also matches the paths below it.
fn url_matches(rule: &Value, request: &Access) -> bool {
    let covers = |url: &Value| {
        let prefix = text(url).trim_end_matches('*').trim_end_matches('/');
        let rest = request.path.strip_prefix(prefix);
        rest.is_some_and(|rest| rest.starts_with('/') || *url == request.path)
    };
    lists(&rule["verbs"], &request.verb) && items(&rule["nonResourceURLs"]).iter().any(covers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Query;
    use crate::request::request_info::RequestInfo;
    use http::Method;

    #[test]
    fn the_default_schemas_classify_as_in_kubernetes() {
        let config = Config::read(&View::default());
        let (account, accounts) = (
            "system:serviceaccount:kube-system:a",
            "system:serviceaccounts",
        );
        let lease = "/apis/coordination.k8s.io/v1/namespaces/a/leases/b";
        let rows = [
            ("admin", "system:masters", "/api/v1/pods", "exempt"),
            ("bob", "staff", "/readyz/ping", "probes"),
            ("bob", "staff", "/readyzz", "global-default"),
            (
                "node",
                "system:nodes",
                "/api/v1/nodes/a/status",
                "system-node-high",
            ),
            (
                "node",
                "system:nodes",
                "/api/v1/nodes/a/proxy",
                "system-nodes",
            ),
            (account, accounts, lease, "system-leader-election"),
            (
                account,
                accounts,
                "/api/v1/pods",
                "kube-system-service-accounts",
            ),
            (
                "system:serviceaccount:shop:a",
                accounts,
                lease,
                "service-accounts",
            ),
        ];
        for (name, group, path, expected) in rows {
            let user = User {
                name: name.into(),
                groups: vec![group.into(), "system:authenticated".into()],
                ..User::default()
            };
            let request = crate::filters::authorization::access_of(&RequestInfo::read(
                &Method::GET,
                path,
                &Query::parse(""),
            ));
            assert_eq!(
                config.classify(&user, &request).0.name,
                expected,
                "{name} {path}"
            );
        }
        let level = &config.levels["global-default"];
        assert_eq!((level.nominal, level.lendable), (49, 25));
    }
}
