//! Validates the `issuer` of a JWT authenticator.

use super::file::Issuer;

pub(super) fn validate(issuer: &Issuer, reserved: &[String]) -> Result<(), String> {
    let fail = |field: &str, why: &str| Err(format!("issuer.{field}: {why}"));
    if let Some(why) = url_fault(&issuer.url) {
        return fail("url", why);
    }
    if reserved.contains(&issuer.url) {
        return fail("url", "must not be an issuer of service account tokens");
    }
    if !issuer.discovery_url.is_empty() {
        if let Some(why) = url_fault(&issuer.discovery_url) {
            return fail("discoveryURL", why);
        }
        if issuer.discovery_url.trim_end_matches('/') == issuer.url.trim_end_matches('/') {
            return fail("discoveryURL", "discoveryURL must be different from URL");
        }
    }
    if issuer.audiences.is_empty() {
        return fail("audiences", "at least one audience is required");
    }
    for (index, audience) in issuer.audiences.iter().enumerate() {
        if audience.is_empty() || issuer.audiences[..index].contains(audience) {
            return fail(&format!("audiences[{index}]"), "is empty or a duplicate");
        }
    }
    match (
        issuer.audience_match_policy.as_str(),
        issuer.audiences.len(),
    ) {
        ("MatchAny", _) | ("", 1) => {}
        (_, 1) => return fail("audienceMatchPolicy", "must be empty or MatchAny"),
        _ => {
            return fail(
                "audienceMatchPolicy",
                "must be MatchAny for multiple audiences",
            );
        }
    }
    if !issuer.egress_selector_type.is_empty() {
        return fail("egressSelectorType", "egress selectors are not supported");
    }
    Ok(())
}

fn url_fault(url: &str) -> Option<&'static str> {
    let Some(rest) = url.strip_prefix("https://") else {
        return Some("must be an https URL");
    };
    if rest.contains(['?', '#']) {
        return Some("must not contain a query or a fragment");
    }
    let authority = rest.split('/').next().unwrap_or_default();
    authority
        .contains('@')
        .then_some("must not contain a username or password")
}
