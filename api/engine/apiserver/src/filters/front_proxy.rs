//! Reads the user that an authenticating proxy names in its headers.

use crate::authentication_settings::FrontProxyHeaders;
use crate::request::User;
use crate::request::query::decode;
use http::{HeaderMap, HeaderName};
use std::collections::BTreeMap;

/// `proxy` is the common name of a verified certificate of the front proxy's CA.
pub(super) fn user(
    settings: &FrontProxyHeaders,
    proxy: &str,
    headers: &HeaderMap,
) -> Result<User, String> {
    let allowed = &settings.allowed_names;
    if !allowed.is_empty() && !allowed.iter().any(|name| name == proxy) {
        return Err(format!(
            "the front proxy {proxy:?} is not in --requestheader-allowed-names"
        ));
    }
    let all = |names: &[HeaderName]| {
        let all = names.iter().flat_map(|name| values(headers, name.as_str()));
        Vec::from_iter(all.filter(|value| !value.is_empty()))
    };
    let first = |names| all(names).into_iter().next();
    let mut user = User {
        name: first(&settings.username)
            .ok_or_else(|| format!("the front proxy {proxy:?} named no user"))?,
        uid: first(&settings.uid).unwrap_or_default(),
        groups: all(&settings.group),
        ..User::default()
    };
    for prefix in &settings.extra_prefixes {
        add_extra(headers, prefix.as_str(), &mut user.extra);
    }
    Ok(user)
}

pub(super) fn reads(settings: &FrontProxyHeaders, name: &HeaderName) -> bool {
    let mut prefixes = settings.extra_prefixes.iter();
    [&settings.username, &settings.uid, &settings.group]
        .iter()
        .any(|names| names.contains(name))
        || prefixes.any(|prefix| name.as_str().starts_with(prefix.as_str()))
}

pub(super) fn values(headers: &HeaderMap, name: &str) -> Vec<String> {
    let values = headers.get_all(name).iter();
    Vec::from_iter(values.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()))
}

/// What follows `prefix` in a header's name is a percent-encoded key.
pub(super) fn add_extra(
    headers: &HeaderMap,
    prefix: &str,
    extra: &mut BTreeMap<String, Vec<String>>,
) {
    for name in headers.keys() {
        if let Some(key) = name.as_str().strip_prefix(prefix) {
            let known = extra.entry(decode(key, false)).or_default();
            known.extend(values(headers, name.as_str()));
        }
    }
}
