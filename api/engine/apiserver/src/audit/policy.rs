//! The `audit.k8s.io/v1` Policy. The first rule that matches a request gives its level.

use super::{Level, Stage};
use encoding::yaml;
use serde::Deserialize;
use serde_json::Value;
use types::access::{Access, User};

#[derive(Debug)]
pub struct Policy(Vec<Rule>);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct File {
    api_version: String,
    kind: String,
    #[serde(default, rename = "metadata")]
    _metadata: Value,
    /// Decoded one by one, so that an error names its rule.
    #[serde(default)]
    rules: Vec<Value>,
    #[serde(default)]
    omit_stages: Vec<Stage>,
    #[serde(default)]
    omit_managed_fields: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Rule {
    pub level: Level,
    /// With those of the policy.
    #[serde(default)]
    pub omit_stages: Vec<Stage>,
    /// The policy's, unless the rule has its own.
    pub omit_managed_fields: Option<bool>,
    #[serde(default)]
    users: Vec<String>,
    #[serde(default)]
    user_groups: Vec<String>,
    #[serde(default)]
    verbs: Vec<String>,
    #[serde(default)]
    resources: Vec<GroupResources>,
    #[serde(default)]
    namespaces: Vec<String>,
    #[serde(default, rename = "nonResourceURLs")]
    non_resource_urls: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct GroupResources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
}

impl Policy {
    /// YAML or JSON. An error names the field.
    pub fn parse(text: &[u8]) -> Result<Self, String> {
        let (mut value, repeated) = yaml::parse(text)?;
        if !repeated.is_empty() {
            return Err(yaml::strict_error(&repeated));
        }
        drop_nulls(&mut value);
        let file: File = serde_json::from_value(value).map_err(|error| error.to_string())?;
        if (file.api_version.as_str(), file.kind.as_str()) != ("audit.k8s.io/v1", "Policy") {
            return Err("apiVersion must be audit.k8s.io/v1, and kind must be Policy".to_owned());
        }
        if file.rules.is_empty() {
            return Err("rules: a policy needs at least one rule".to_owned());
        }
        let rules = file.rules.into_iter().enumerate().map(|(index, rule)| {
            let rule = serde_json::from_value::<Rule>(rule).map_err(|error| error.to_string());
            let rule = rule.and_then(|rule| rule.validate().map(|()| rule));
            let mut rule = rule.map_err(|why| format!("rules[{index}]: {why}"))?;
            rule.omit_stages.extend(&file.omit_stages);
            rule.omit_managed_fields
                .get_or_insert(file.omit_managed_fields);
            Ok(rule)
        });
        rules.collect::<Result<_, String>>().map(Self)
    }

    /// `user` is None if authentication failed.
    pub(crate) fn rule_for(&self, user: Option<&User>, access: &Access) -> Option<&Rule> {
        self.0.iter().find(|rule| rule.matches(user, access))
    }
}

/// In YAML, a key without a value is null, which stands for an absent field.
fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

impl Rule {
    fn validate(&self) -> Result<(), String> {
        if !self.non_resource_urls.is_empty() && self.is_for_resources() {
            return Err("nonResourceURLs: not allowed beside resources or namespaces".to_owned());
        }
        for url in self.non_resource_urls.iter().filter(|url| *url != "*") {
            if !url.starts_with('/') || url.trim_suffix('*').contains('*') {
                return Err(format!(
                    "nonResourceURLs: {url:?} must start with '/', and may have '*' only at its end"
                ));
            }
        }
        for (index, one) in self.resources.iter().enumerate() {
            if one.group.contains('/') {
                return Err(format!("resources[{index}].group: must not have a version"));
            }
            if one.resources.is_empty() && !one.resource_names.is_empty() {
                return Err(format!("resources[{index}].resourceNames: needs resources"));
            }
        }
        Ok(())
    }

    fn is_for_resources(&self) -> bool {
        !self.resources.is_empty() || !self.namespaces.is_empty()
    }

    fn matches(&self, user: Option<&User>, access: &Access) -> bool {
        let is_resource = access.path.is_empty();
        let is_path = |url: &str| match url.strip_suffix('*') {
            Some(prefix) => !is_resource && access.path.starts_with(prefix),
            None => access.path == url,
        };
        any(&self.users, |name| user.is_some_and(|it| it.name == name))
            && any(&self.user_groups, |name| {
                user.is_some_and(|it| it.is_in(name))
            })
            && any(&self.verbs, |verb| verb == access.verb)
            && any(&self.non_resource_urls, is_path)
            && (is_resource || !self.is_for_resources())
            && any(&self.namespaces, |name| name == access.namespace)
            && (self.resources.is_empty() || self.resources.iter().any(|it| it.matches(access)))
    }
}

impl GroupResources {
    fn matches(&self, access: &Access) -> bool {
        let is_resource = |pattern: &str| match pattern.split_once('/') {
            None => pattern == "*" || (pattern == access.resource && access.subresource.is_empty()),
            Some((resource, "*")) => resource == access.resource,
            Some((resource, subresource)) => {
                (resource == "*" || resource == access.resource)
                    && subresource == access.subresource
            }
        };
        (self.group == "*" || self.group == access.group)
            && any(&self.resources, is_resource)
            && any(&self.resource_names, |name| name == access.name)
    }
}

/// An empty list matches everything.
fn any(list: &[String], matches: impl Fn(&str) -> bool) -> bool {
    list.is_empty() || list.iter().any(|item| matches(item))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(rest: &str) -> Result<Policy, String> {
        Policy::parse(format!("apiVersion: audit.k8s.io/v1\nkind: Policy\n{rest}").as_bytes())
    }

    #[test]
    fn each_matcher_selects_its_requests() {
        let ann = User {
            name: "ann".into(),
            groups: vec!["team".into()],
            ..User::default()
        };
        let requests = [
            Access::to("get", "", "pods", "a", "web"),
            Access::to("get", "", "pods/log", "a", "db"),
            Access::to("list", "apps", "deployments", "b", ""),
            Access::to("list", "", "nodes", "", ""),
            Access {
                path: "/healthz/ping".into(),
                ..Access::to("get", "", "", "", "")
            },
        ];
        for (matcher, expected) in [
            ("", "11111"),
            ("users: [ann]", "11111"),
            ("users: [bob]", "00000"),
            ("userGroups: [other, team]", "11111"),
            ("userGroups: [other]", "00000"),
            ("verbs: [list]", "00110"),
            ("namespaces: [a]", "11000"),
            ("namespaces: ['']", "00010"),
            ("resources: [{group: ''}]", "11010"),
            ("resources: [{group: '*', resources: ['*']}]", "11110"),
            ("resources: [{resources: [pods]}]", "10000"),
            ("resources: [{resources: [pods/log]}]", "01000"),
            ("resources: [{resources: ['*/log']}]", "01000"),
            ("resources: [{resources: ['pods/*']}]", "11000"),
            (
                "resources: [{resources: ['*'], resourceNames: [db]}]",
                "01000",
            ),
            ("nonResourceURLs: ['*']", "00001"),
            ("nonResourceURLs: ['/healthz*']", "00001"),
            ("nonResourceURLs: [/healthz]", "00000"),
        ] {
            let policy = parse(&format!("rules:\n- level: Metadata\n  {matcher}")).unwrap();
            let matches = |access| u8::from(policy.rule_for(Some(&ann), access).is_some());
            let found = String::from_iter(requests.iter().map(|it| matches(it).to_string()));
            assert_eq!(found, expected, "{matcher}");
        }
    }

    #[test]
    fn the_first_rule_wins_and_inherits_from_the_policy() {
        let rules = "[{level: Request, users: [ann], omitStages: [Panic], omitManagedFields: false}, {level: None}]";
        let text =
            format!("omitStages: [RequestReceived]\nomitManagedFields: true\nrules: {rules}");
        let (policy, mut ann) = (parse(&text).unwrap(), User::default());
        ann.name = "ann".into();
        let found = [Some(&ann), None].map(|user| {
            let rule = policy.rule_for(user, &Access::default()).unwrap();
            (rule.level, rule.omit_stages.len(), rule.omit_managed_fields)
        });
        let expected = [
            (Level::Request, 2, Some(false)),
            (Level::None, 1, Some(true)),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn an_error_names_the_field() {
        for (rest, expected) in [
            ("rules:", "at least one rule"),
            ("rule: []", "unknown field `rule`"),
            ("rules: [{}]", "rules[0]: missing field `level`"),
            (
                "rules: [{level: None}, {level: All}]",
                "rules[1]: unknown variant `All`",
            ),
            ("rules: [{level: None, user: [a]}]", "unknown field `user`"),
            (
                "rules: [{level: None, omitStages: [End]}]",
                "unknown variant `End`",
            ),
            (
                "rules: [{level: None, nonResourceURLs: ['/a*b']}]",
                "nonResourceURLs",
            ),
            (
                "rules: [{level: None, nonResourceURLs: [/a], namespaces: [a]}]",
                "nonResourceURLs",
            ),
            (
                "rules: [{level: None, resources: [{group: apps/v1}]}]",
                "resources[0].group",
            ),
            (
                "rules: [{level: None, resources: [{resourceNames: [a]}]}]",
                "resourceNames",
            ),
        ] {
            let error = parse(rest).unwrap_err();
            assert!(error.contains(expected), "{rest}: {error}");
        }
    }
}
