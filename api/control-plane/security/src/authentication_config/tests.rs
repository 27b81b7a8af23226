//! Invalid files, and the users that claims are mapped to.

use super::Configuration;
use serde_json::{Value, json};

/// A file with one authenticator, to which `patch` is applied.
fn compiled(patch: &Value) -> Result<Configuration, String> {
    let mut jwt = json!({
        "issuer": {"url": "https://id.example", "audiences": ["reckon"]},
        "claimMappings": {"username": {"claim": "sub", "prefix": "id:"}},
    });
    json_patch::merge(&mut jwt, patch);
    let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration", "jwt": [jwt]});
    let file = serde_json::from_value(file).map_err(|error| error.to_string())?;
    Configuration::compile(file, &["https://cluster.example".to_owned()])
}

fn username(expression: &str) -> Value {
    json!({"claimMappings": {"username": {"claim": null, "prefix": null, "expression": expression}}})
}

#[test]
fn an_invalid_file_names_the_field() {
    let extra = |key| json!({"claimMappings": {"extra": [{"key": key, "valueExpression": "'a'"}]}});
    #[rustfmt::skip]
    let rows = [
        (json!({"claimValidationRule": []}), "unknown field `claimValidationRule`"),
        (json!({"issuer": {"url": "http://id.example"}}), "jwt[0].issuer.url: must be an https URL"),
        (json!({"issuer": {"url": "https://a@id.example"}}), "jwt[0].issuer.url: must not contain a user"),
        (json!({"issuer": {"url": "https://cluster.example"}}), "jwt[0].issuer.url: must not be an issuer"),
        (json!({"issuer": {"discoveryURL": "https://id.example/"}}), "jwt[0].issuer.discoveryURL:"),
        (json!({"issuer": {"audiences": []}}), "jwt[0].issuer.audiences:"),
        (json!({"issuer": {"audiences": ["a", "b"]}}), "jwt[0].issuer.audienceMatchPolicy:"),
        (json!({"issuer": {"egressSelectorType": "cluster"}}), "jwt[0].issuer.egressSelectorType:"),
        (json!({"claimMappings": null}), "jwt[0].claimMappings.username: claim or expression"),
        (json!({"claimMappings": {"groups": {"claim": "g"}}}), "jwt[0].claimMappings.groups.prefix:"),
        (username("user.username"), "jwt[0].claimMappings.username.expression: compilation failed"),
        (username("claims.email"), "jwt[0].claimMappings.username.expression: claims.email_verified"),
        (extra("team"), "jwt[0].claimMappings.extra[0].key: must be a domain-prefixed"),
        (extra("authentication.kubernetes.io/node-name"), "jwt[0].claimMappings.extra[0].key: k8s.io"),
        (json!({"claimValidationRules": [{}]}), "jwt[0].claimValidationRules[0]: claim or expression"),
        (json!({"claimValidationRules": [{"expression": "'yes'"}]}), "jwt[0].claimValidationRules[0].expression: must evaluate to bool"),
        (json!({"userValidationRules": [{"expression": "user.name == ''"}]}), "jwt[0].userValidationRules[0].expression: compilation"),
    ];
    for (patch, expected) in rows {
        let error = compiled(&patch).unwrap_err();
        assert!(error.starts_with(expected), "{patch}: {error}");
    }
}

#[test]
fn claims_become_a_user_or_a_refusal() {
    let groups = json!({"claimMappings": {"groups": {"claim": "roles", "prefix": "id:"}, "uid": {"claim": "sub"}}});
    let email = json!({"claimMappings": {"username": {"claim": "email", "prefix": ""}}});
    let bare_groups = json!({"claimMappings": {"groups": {"claim": "roles", "prefix": ""}}});
    let nodes = json!({"claimMappings": {"username": {"prefix": "system:node:"}}});
    let masters = json!({"claimMappings": {"groups": {"expression": "dyn(claims.roles).filter(g, g == 'system:masters' || !g.startsWith('system:'))"}}});
    let expressions = json!({"claimMappings": {
        "groups": {"expression": "claims.roles.split(',')"},
        "extra": [
            {"key": "example.com/team", "valueExpression": "claims.the__dash__team"},
            {"key": "example.com/none", "valueExpression": "claims.?none.orValue('')"},
        ],
    }});
    let rules = json!({
        "claimValidationRules": [{"claim": "hd", "requiredValue": "example.com"}, {"expression": "claims.mfa", "message": "use MFA"}],
        "userValidationRules": [{"expression": "user.username != 'id:root' && size(user.groups) == 0", "message": "not root"}],
    });
    #[rustfmt::skip]
    let rows = [
        (&json!({}), json!({"sub": "ann", "jti": "7"}), Ok(json!({"username": "id:ann", "extra": {"authentication.kubernetes.io/credential-id": ["JTI=7"]}}))),
        (&json!({}), json!({"sub": 7}), Err("username: the claim \"sub\" is missing or not a string")),
        (&json!({}), json!({"sub": ""}), Err("the username is empty")),
        (&groups, json!({"sub": "ann", "roles": "dev"}), Ok(json!({"username": "id:ann", "uid": "ann", "groups": ["id:dev"]}))),
        (&groups, json!({"sub": "ann", "roles": [1]}), Err("groups: the claim")),
        (&groups, json!({"sub": "ann", "_claim_names": {"roles": "src1"}, "_claim_sources": {"src1": {"endpoint": "https://graph.example/getMemberObjects"}}}),
            Ok(json!({"username": "id:ann", "uid": "ann", "extra": {"reckon.dev/groups-omitted": ["the groups claim is distributed"]}}))),
        (&groups, json!({"sub": "ann", "roles": ["/ops/oncall"]}), Ok(json!({"username": "id:ann", "uid": "ann", "groups": ["id:/ops/oncall"]}))),
        (&email, json!({"email": "a@b.c"}), Ok(json!({"username": "a@b.c"}))),
        (&email, json!({"email": "a@b.c", "email_verified": "true"}), Err("email not verified")),
        (&username("claims.email_verified ? claims.email : ''"), json!({"email": "a@b.c", "email_verified": false}), Err("the username is empty")),
        (&expressions, json!({"sub": "ann", "roles": "a,,b", "the-team": "red"}), Ok(json!({"username": "id:ann", "groups": ["a", "b"], "extra": {"example.com/team": ["red"]}}))),
        (&expressions, json!({"sub": "ann"}), Err("groups: no such key")),
        (&email, json!({"email": "system:kube-controller-manager"}), Err("is reserved")),
        (&username("claims.sub"), json!({"sub": "system:serviceaccount:a:b"}), Err("is reserved")),
        (&bare_groups, json!({"sub": "ann", "roles": ["system:masters", "dev"]}), Ok(json!({"username": "id:ann", "groups": ["dev"]}))),
        (&expressions, json!({"sub": "ann", "roles": "a,system:masters", "the-team": ""}), Ok(json!({"username": "id:ann", "groups": ["a"]}))),
        (&nodes, json!({"sub": "n1"}), Ok(json!({"username": "system:node:n1"}))),
        (&masters, json!({"sub": "ann", "roles": ["system:masters", "system:nodes"]}), Ok(json!({"username": "id:ann", "groups": ["system:masters"]}))),
        (&rules, json!({"sub": "ann", "hd": "example.com", "mfa": true}), Ok(json!({"username": "id:ann"}))),
        (&rules, json!({"sub": "ann", "mfa": true}), Err("the claim \"hd\" is not")),
        (&rules, json!({"sub": "ann", "hd": "example.com", "mfa": false}), Err("failed: use MFA")),
        (&rules, json!({"sub": "ann", "hd": "example.com", "mfa": "yes"}), Err("must return a boolean")),
        (&rules, json!({"sub": "root", "hd": "example.com", "mfa": true}), Err("failed: not root")),
    ];
    for (patch, claims, expected) in rows {
        match (compiled(patch).unwrap().jwt[0].1.user(&claims), expected) {
            (Ok(user), Ok(expected)) => assert_eq!(user.to_value(), expected),
            (Err(error), Err(expected)) => assert!(error.contains(expected), "{claims}: {error}"),
            (found, _) => panic!("{claims}: {found:?}"),
        }
    }
}

#[test]
fn a_file_may_have_empty_fields_and_unquoted_numbers_and_be_utf16() {
    let text = "\u{feff}apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
jwt:
- issuer: {url: https://issuer.example, audiences: [0123]}
  claimMappings: {username: {claim: sub, prefix: ''}}
  claimValidationRules:
  - expression: claims.admin == true
    message:
---
";
    let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_be_bytes));
    for content in [text.as_bytes(), &utf16] {
        let file = encoding::yaml::file::read(content).unwrap();
        let (issuer, _) = &Configuration::compile(file, &[]).unwrap().jwt[0];
        assert_eq!(issuer.audiences, ["0123"]);
    }
}
