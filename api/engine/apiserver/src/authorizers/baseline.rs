//! What is allowed without any RBAC object.

use admission::rbac::Policy;
use types::access::{Access, User};

pub(super) const AUTHENTICATED: &str = "system:authenticated";
const MONITORING: &str = "system:monitoring";

const PUBLIC_PATHS: &[&str] = &["/healthz", "/livez", "/readyz", "/version"];
/// The CA's certificate is no secret, and a join is authorized by its token.
const JOIN_PATHS: &[(&str, &str)] = &[("get", "/reckon/v1/ca"), ("post", "/reckon/v1/join")];
/// Agents follow the servers' addresses, also when there is no leader.
const SERVERS_PATH: &str = "/reckon/v1/servers";
const DISCOVERY_PATHS: &[&str] = &["/api", "/apis", "/openapi"];
const MONITORING_PATHS: &[&str] = &["/metrics", "/metrics/slis"];
const SELF_REVIEWS: &[(&str, &str)] = &[
    ("authentication.k8s.io", "selfsubjectreviews"),
    ("authorization.k8s.io", "selfsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectrulesreviews"),
];
/// It is written in the same event as the other default ClusterRoles, and nobody gains or loses a right by editing it.
const MARKER_ROLE: &str = "system:public-info-viewer";

pub(crate) fn is_master(user: &User) -> bool {
    user.is_in(User::MASTERS)
}

/// No authorizer is asked about these, so a broken webhook or policy cannot stop health checks, joins, or its own repair.
pub(crate) fn always_allows(user: &User, access: &Access) -> bool {
    is_master(user)
        || JOIN_PATHS.contains(&(access.verb.as_str(), access.path.as_str()))
        || reads_below(access, PUBLIC_PATHS)
        || (reads_below(access, &[SERVERS_PATH]) && user.is_in(AUTHENTICATED))
}

/// Stands in for the default roles until a leader has written them. A leader of an earlier release never does.
pub(super) fn allows_before_defaults(policy: &Policy, user: &User, access: &Access) -> bool {
    let is_basic = reads_below(access, DISCOVERY_PATHS) || is_self_review(access);
    let is_scrape = access.verb == "get" && MONITORING_PATHS.contains(&access.path.as_str());
    ((is_basic && user.is_in(AUTHENTICATED)) || (is_scrape && user.is_in(MONITORING)))
        && !policy.has_cluster_role(MARKER_ROLE)
}

/// These stay available without a leader, by the rights that this server last knew.
pub(super) fn shows_no_objects(access: &Access) -> bool {
    reads_below(access, DISCOVERY_PATHS)
        || reads_below(access, MONITORING_PATHS)
        || is_self_review(access)
}

fn reads_below(access: &Access, roots: &[&str]) -> bool {
    let mut rests = roots
        .iter()
        .filter_map(|root| access.path.strip_prefix(root));
    access.verb == "get" && rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn is_self_review(access: &Access) -> bool {
    access.verb == "create"
        && access.subresource.is_empty()
        && SELF_REVIEWS.contains(&(access.group.as_str(), access.resource.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::Key;
    use kinds::rbac::CLUSTER_ROLES;

    #[test]
    fn the_rights_of_the_released_version_hold_until_the_default_roles_exist() {
        let mut written = Policy::default();
        let marker = Key::new(CLUSTER_ROLES, "", MARKER_ROLE);
        written.update(&marker, Some(&serde_json::json!({})));
        let (anonymous, known) = ("system:unauthenticated", AUTHENTICATED);
        // group, verb, path or resource, allowed before and after the default roles are written
        for (group, verb, target, before, after) in [
            (User::MASTERS, "delete", "nodes", true, true),
            (anonymous, "get", "/readyz/ping", true, true),
            (anonymous, "get", "/versions", false, false),
            (anonymous, "post", "/reckon/v1/join", true, true),
            (anonymous, "get", "/reckon/v1/ca", true, true),
            (anonymous, "get", "/reckon/v1/servers", false, false),
            (anonymous, "get", "/apis", false, false),
            (known, "get", "/reckon/v1/servers", true, true),
            (known, "get", "/reckon/v1/members", false, false),
            (known, "get", "/apis/apps/v1", true, false),
            (known, "create", "selfsubjectrulesreviews", true, false),
            (known, "create", "subjectaccessreviews", false, false),
            (known, "get", "/metrics", false, false),
            (MONITORING, "get", "/metrics", true, false),
            (MONITORING, "post", "/metrics", false, false),
        ] {
            let user = User {
                groups: vec![group.into()],
                ..User::default()
            };
            let mut access = Access::to(verb, "", "", "", "");
            if target.starts_with('/') {
                access.path = target.into();
            } else {
                access = Access::to(verb, "authorization.k8s.io", target, "", "");
            }
            let found = [&Policy::default(), &written].map(|policy| {
                always_allows(&user, &access) || allows_before_defaults(policy, &user, &access)
            });
            assert_eq!(found, [before, after], "{group} {verb} {target}");
        }
    }
}
