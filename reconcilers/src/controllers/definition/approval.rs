//! The condition KubernetesAPIApprovalPolicyConformant, which definitions in the Kubernetes project's own groups have (KEP-2337).

use crate::world::Meta;
use types::conditions::Condition;

const ANNOTATION: &str = "api-approved.kubernetes.io";
const POLICY: &str = "https://github.com/kubernetes/enhancements/pull/1111";

pub(super) fn condition(group: &str, meta: &Meta) -> Option<Condition> {
    let is_below = |domain| {
        let prefix = group.strip_suffix(domain);
        prefix.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'))
    };
    if !is_below("k8s.io") && !is_below("kubernetes.io") {
        return None;
    }
    let required = format!("protected groups must have approval annotation {ANNOTATION:?}");
    let (status, reason, message) = match meta.annotation(ANNOTATION).unwrap_or_default() {
        "" => (
            "False",
            "MissingAnnotation",
            format!("{required}, see {POLICY}"),
        ),
        value if value.starts_with("unapproved") => (
            "False",
            "UnapprovedAnnotation",
            format!("not approved: {value:?}"),
        ),
        value if is_url(value) => ("True", "ApprovedAnnotation", format!("approved in {value}")),
        _ => (
            "False",
            "InvalidAnnotation",
            format!(
                "{required} with either a URL or a reason starting with \"unapproved\", see {POLICY}"
            ),
        ),
    };
    let name = "KubernetesAPIApprovalPolicyConformant";
    Some(Condition::new(name, status, reason, message))
}

fn is_url(text: &str) -> bool {
    let (scheme, rest) = text.split_once("://").unwrap_or_default();
    let host = rest.split(['/', '?']).next().unwrap_or_default();
    [scheme, host]
        .iter()
        .all(|part| !part.is_empty() && !part.contains(' '))
}
