//! The request headers that say who is asking: a kubeconfig user's bearer token, and the identity that it impersonates.

use anyhow::{Context, Result};
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::kubeconfig::User;

pub fn headers(user: &User) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    let mut add = |field: &str, name: &str, value: &str| -> Result<()> {
        if value.is_empty() {
            return Ok(());
        }
        let invalid = || {
            format!(
                "'{field}' in the kubeconfig contains characters that are invalid in an HTTP header"
            )
        };
        let mut value = HeaderValue::from_str(value).with_context(invalid)?;
        value.set_sensitive(field == "token");
        let name = HeaderName::try_from(name).with_context(invalid)?;
        headers
            .try_append(name, value)
            .context("the kubeconfig impersonates too many groups or extra values")?;
        Ok(())
    };
    if let Some(token) = user.token()? {
        add("token", "authorization", &format!("Bearer {token}"))?;
    }
    if let Some(name) = &user.as_user {
        add("as", "impersonate-user", name)?;
    }
    if let Some(uid) = &user.as_uid {
        add("as-uid", "impersonate-uid", uid)?;
    }
    for group in user.as_groups.iter().flatten() {
        add("as-groups", "impersonate-group", group)?;
    }
    for (key, values) in user.as_user_extra.iter().flatten() {
        let key: String = url::form_urlencoded::byte_serialize(key.as_bytes()).collect();
        let name = format!("impersonate-extra-{}", key.replace('+', "%20"));
        for value in values {
            add("as-user-extra", &name, value)?;
        }
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kubeconfig_user_becomes_headers() {
        let lines = |yaml: &str| -> Result<Vec<String>> {
            let headers = headers(&serde_saphyr::from_str(yaml)?)?;
            let line = |(name, value): (&HeaderName, &HeaderValue)| {
                format!("{name}: {}", value.to_str().unwrap())
            };
            Ok(headers.iter().map(line).collect())
        };
        assert_eq!(lines("{as: '', as-groups: null}").unwrap(), [""; 0]);
        assert_eq!(
            lines(
                "{token: abc, as: bob, as-uid: u1, as-groups: [a, b], as-user-extra: {x.io/s: [v]}}"
            )
            .unwrap(),
            [
                "authorization: Bearer abc",
                "impersonate-user: bob",
                "impersonate-uid: u1",
                "impersonate-group: a",
                "impersonate-group: b",
                "impersonate-extra-x.io%2fs: v",
            ]
        );
        let error = lines(r#"{as: "a\nb"}"#).unwrap_err().to_string();
        assert!(error.starts_with("'as' in the kubeconfig"), "{error}");
    }
}
