//! Maps a verified token's claims to a user, and applies the claim and user validation rules.

use super::file::{Authenticator, ClaimOrExpression, ClaimRule, ExtraMapping};
use cel::authentication::{Expression, Subject, string_or_list};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use types::access::User;
use types::names;

/// Users and groups with this prefix have built-in rights.
const RESERVED_PREFIX: &str = "system:";
const MAX_LOGGED_USERS: usize = 10_000;
/// The key of the extra value which says that the user has groups that are not known.
const GROUPS_OMITTED: &str = "reckon.dev/groups-omitted";

#[derive(Debug)]
pub struct Mapping {
    /// Each claim with the value that it must have.
    required_claims: Vec<(String, String)>,
    claim_rules: Vec<Rule>,
    username: Source,
    groups: Option<Source>,
    uid: Option<Source>,
    extra: Vec<(String, Expression)>,
    user_rules: Vec<Rule>,
    /// Those whose dropped groups have been logged.
    logged_users: Mutex<BTreeSet<String>>,
}

#[derive(Debug)]
enum Source {
    Claim { name: String, prefix: String },
    Expression(Expression),
}

#[derive(Debug)]
struct Rule {
    expression: Expression,
    message: String,
}

impl Mapping {
    /// An error starts with its field's path within the authenticator.
    pub(super) fn compile(file: &Authenticator) -> Result<Self, String> {
        let mappings = &file.claim_mappings;
        let username = Source::compile("username", &mappings.username)?;
        let mut mapping = Self {
            required_claims: Vec::new(),
            claim_rules: Vec::new(),
            username: username.ok_or("claimMappings.username: claim or expression is required")?,
            groups: Source::compile("groups", &mappings.groups)?,
            uid: Source::compile("uid", &mappings.uid)?,
            extra: Vec::new(),
            user_rules: Vec::new(),
            logged_users: Mutex::default(),
        };
        for (index, rule) in file.claim_validation_rules.iter().enumerate() {
            let added = mapping.add_claim_rule(rule);
            added.map_err(|why| format!("claimValidationRules[{index}]{why}"))?;
        }
        for (index, extra) in mappings.extra.iter().enumerate() {
            let added = mapping.add_extra(extra);
            added.map_err(|why| format!("claimMappings.extra[{index}]{why}"))?;
        }
        for (index, rule) in file.user_validation_rules.iter().enumerate() {
            let rule = Rule::compile(&rule.expression, &rule.message, Subject::User);
            let rule = rule.map_err(|why| format!("userValidationRules[{index}]{why}"))?;
            mapping.user_rules.push(rule);
        }
        mapping.check_email_is_verified()?;
        Ok(mapping)
    }

    fn add_claim_rule(&mut self, rule: &ClaimRule) -> Result<(), String> {
        let fail = |why: &str| Err(why.to_owned());
        match (rule.claim.is_empty(), rule.expression.is_empty()) {
            (true, true) => return fail(": claim or expression is required"),
            (false, false) => return fail(": claim and expression can't both be set"),
            (false, true) if !rule.message.is_empty() => {
                return fail(".message: may not be specified when claim is set");
            }
            (true, false) if !rule.required_value.is_empty() => {
                return fail(".requiredValue: may not be specified when expression is set");
            }
            (false, true) => self
                .required_claims
                .push((rule.claim.clone(), rule.required_value.clone())),
            (true, false) => {
                let rule = Rule::compile(&rule.expression, &rule.message, Subject::Claims)?;
                self.claim_rules.push(rule);
            }
        }
        Ok(())
    }

    fn add_extra(&mut self, extra: &ExtraMapping) -> Result<(), String> {
        let key = &extra.key;
        let domain = format!(".{}", key.split('/').next().unwrap_or_default());
        let fault = if key.is_empty() || !names::domain_prefixed_path(key).is_empty() {
            Some("must be a domain-prefixed path (such as \"acme.io/foo\")")
        } else if *key != key.to_lowercase() {
            Some("must be lowercase")
        } else if domain.ends_with(".k8s.io") || domain.ends_with(".kubernetes.io") {
            Some("k8s.io, kubernetes.io and their subdomains are reserved for Kubernetes use")
        } else if self.extra.iter().any(|(known, _)| known == key) {
            Some("duplicate value")
        } else {
            None
        };
        if let Some(why) = fault {
            return Err(format!(".key: {why}"));
        }
        let expression = Expression::compile(&extra.value_expression, Subject::Claims, false);
        let expression = expression.map_err(|why| format!(".valueExpression: {why}"))?;
        self.extra.push((key.clone(), expression));
        Ok(())
    }

    /// Many issuers let a user enter any address.
    fn check_email_is_verified(&self) -> Result<(), String> {
        let Source::Expression(username) = &self.username else {
            return Ok(());
        };
        let extra = self.extra.iter().map(|(_, expression)| expression);
        let rules = self.claim_rules.iter().map(|rule| &rule.expression);
        let mut all = extra.chain(rules).chain([username]);
        if reads_claim(username, "email") && !all.any(|one| reads_claim(one, "email_verified")) {
            return Err(
                "claimMappings.username.expression: claims.email_verified must be used in \
                claimMappings.username.expression or claimMappings.extra[*].valueExpression or \
                claimValidationRules[*].expression when claims.email is used in \
                claimMappings.username.expression"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// `claims` are those of a token whose signature, issuer, audience and times were verified.
    pub fn user(&self, claims: &Value) -> Result<User, String> {
        for (claim, required) in &self.required_claims {
            if claims[claim].as_str() != Some(required) {
                return Err(format!("the claim {claim:?} is not {required:?}"));
            }
        }
        check(&self.claim_rules, claims)?;
        let mut user = User {
            name: self.name(claims)?,
            groups: self.groups(claims)?,
            ..User::default()
        };
        if let Some(uid) = &self.uid {
            user.uid = uid.string(claims).map_err(|why| format!("uid: {why}"))?;
        }
        if let Some(id) = claims["jti"].as_str().filter(|id| !id.is_empty()) {
            let id = vec![format!("JTI={id}")];
            user.extra.insert(User::CREDENTIAL_ID.to_owned(), id);
        }
        // Entra names an endpoint in place of more than 200 groups. The user keeps the rights that are bound to the name.
        if let Some(Source::Claim { name, .. }) = &self.groups
            && claims[name].is_null()
            && !claims["_claim_names"][name].is_null()
        {
            let reason = vec!["the groups claim is distributed".to_owned()];
            user.extra.insert(GROUPS_OMITTED.to_owned(), reason);
        }
        for (key, expression) in &self.extra {
            let values = expression.strings(claims);
            let values = values.map_err(|why| format!("extra {key}: {why}"))?;
            if !values.is_empty() {
                user.extra.insert(key.clone(), values);
            }
        }
        if !self.user_rules.is_empty() {
            let info = json!({"username": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra});
            check(&self.user_rules, &info)?;
        }
        if !self.username.may_give(&user.name) {
            return Err(format!(
                "the username {:?} is reserved; to allow it, name {RESERVED_PREFIX:?} in claimMappings.username",
                user.name
            ));
        }
        // The token stays valid, because some issuers put every user into such a group.
        if let Some(source) = &self.groups {
            let dropped = user.groups.extract_if(.., |group| !source.may_give(group));
            let dropped = Vec::from_iter(dropped);
            if !dropped.is_empty() {
                self.log_dropped_groups(&user.name, &dropped);
            }
        }
        Ok(user)
    }

    /// Once for each user, because every request is mapped.
    fn log_dropped_groups(&self, user: &str, groups: &[String]) {
        let logged = self.logged_users.lock();
        let mut logged = logged.unwrap_or_else(PoisonError::into_inner);
        if logged.len() >= MAX_LOGGED_USERS {
            logged.clear();
        }
        if logged.insert(user.to_owned()) {
            tracing::warn!(
                ?user,
                ?groups,
                "dropped the reserved groups of a token; to allow them, name {RESERVED_PREFIX:?} in claimMappings.groups"
            );
        }
    }

    fn name(&self, claims: &Value) -> Result<String, String> {
        let name = self.username.string(claims);
        let name = name.map_err(|why| format!("username: {why}"))?;
        if name.is_empty() {
            return Err("the username is empty".to_owned());
        }
        let Source::Claim {
            name: claim,
            prefix,
        } = &self.username
        else {
            return Ok(name);
        };
        if claim == "email" && claims.get("email_verified").is_some_and(|is| *is != true) {
            return Err("email not verified".to_owned());
        }
        Ok(format!("{prefix}{name}"))
    }

    fn groups(&self, claims: &Value) -> Result<Vec<String>, String> {
        let groups = match &self.groups {
            None => Ok(Vec::new()),
            Some(Source::Expression(expression)) => expression.strings(claims),
            Some(Source::Claim { name, prefix }) => match &claims[name] {
                Value::Null => Ok(Vec::new()),
                value => string_or_list(value)
                    .map(|groups| groups.iter().map(|one| format!("{prefix}{one}")).collect())
                    .ok_or_else(|| format!("the claim {name:?} is not a list of strings")),
            },
        };
        groups.map_err(|why| format!("groups: {why}"))
    }
}

impl Source {
    fn compile(field: &str, file: &ClaimOrExpression) -> Result<Option<Self>, String> {
        let fail = |why: &str| Err(format!("claimMappings.{field}{why}"));
        let takes_prefix = field != "uid" && !file.claim.is_empty();
        match (file.claim.is_empty(), file.expression.is_empty()) {
            (false, false) => fail(": claim and expression can't both be set"),
            _ if !takes_prefix && file.prefix.is_some() => {
                fail(".prefix: may only be specified with the claim of username or groups")
            }
            _ if takes_prefix && file.prefix.is_none() => fail(
                ".prefix: prefix is required when claim is set. It can be set to an empty string to disable prefixing",
            ),
            (true, true) => Ok(None),
            (false, true) => Ok(Some(Self::Claim {
                name: file.claim.clone(),
                prefix: file.prefix.clone().unwrap_or_default(),
            })),
            (true, false) => match Expression::compile(&file.expression, Subject::Claims, false) {
                Ok(expression) => Ok(Some(Self::Expression(expression))),
                Err(why) => fail(&format!(".expression: {why}")),
            },
        }
    }

    /// A reserved name must be asked for by the mapping, because users can often choose their own claims.
    fn may_give(&self, name: &str) -> bool {
        let written = match self {
            Self::Claim { prefix, .. } => prefix,
            Self::Expression(expression) => &expression.source,
        };
        !name.starts_with(RESERVED_PREFIX) || written.contains(RESERVED_PREFIX)
    }

    /// Without the prefix.
    fn string(&self, claims: &Value) -> Result<String, String> {
        match self {
            Self::Expression(expression) => expression.string(claims),
            Self::Claim { name, .. } => (claims[name].as_str().map(str::to_owned))
                .ok_or_else(|| format!("the claim {name:?} is missing or not a string")),
        }
    }
}

impl Rule {
    fn compile(source: &str, message: &str, subject: Subject) -> Result<Self, String> {
        let expression = Expression::compile(source, subject, true);
        Ok(Self {
            expression: expression.map_err(|why| format!(".expression: {why}"))?,
            message: message.to_owned(),
        })
    }
}

fn check(rules: &[Rule], subject: &Value) -> Result<(), String> {
    for rule in rules {
        let why = match rule.expression.boolean(subject) {
            Ok(true) => continue,
            Ok(false) => rule.message.clone(),
            Err(why) => why,
        };
        let source = &rule.expression.source;
        return Err(format!("validation expression '{source}' failed: {why}"));
    }
    Ok(())
}

/// Whether the expression has `claims.NAME` or `claims.?NAME`.
fn reads_claim(expression: &Expression, name: &str) -> bool {
    let source = expression.source.replace(".?", ".");
    let mut following = source.split("claims.").skip(1);
    following.any(|rest| {
        let mut words = rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        words.next() == Some(name)
    })
}
