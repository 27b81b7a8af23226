//! Kubernetes' URL library.

use crate::budget::{Budget, ENTRY};
use crate::error::{Error, failed};
use crate::value::{Entries, Outcome, Value, insert};
use encoding::uri::Uri;
use std::collections::BTreeMap;

pub(super) const SIGNATURES: &[&str] = &[
    "url(string) -> kubernetes.URL",
    "isURL(string) -> bool",
    "getScheme getHost getHostname getPort getEscapedPath(self kubernetes.URL) -> string",
    "getQuery(self kubernetes.URL) -> map<string,list<string>>",
];

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    use Value::*;
    budget.charge(match arguments {
        [Url(url)] => url.bytes(),
        other => other.iter().map(Value::text_bytes).sum(),
    })?;
    match (name, arguments) {
        ("isURL", [String(text)]) => Ok(Bool(Uri::parse_request(text).is_ok())),
        // A request has no fragment, so only the second parse separates it.
        ("url", [String(text)]) => match Uri::parse_request(text).and_then(|_| Uri::parse(text)) {
            Ok(url) => Ok(Url(url.into())),
            Err(cause) => Err(failed(format!(
                "URL parse error during conversion from string: {cause}"
            ))),
        },
        ("getScheme", [Url(url)]) => Ok(Value::string(&*url.scheme)),
        ("getHost", [Url(url)]) => Ok(Value::string(&*url.host)),
        ("getHostname", [Url(url)]) => Ok(Value::string(url.hostname_and_port().0)),
        ("getPort", [Url(url)]) => Ok(Value::string(url.hostname_and_port().1)),
        ("getEscapedPath", [Url(url)]) => Value::copied(&url.escaped_path(), budget),
        ("getQuery", [Url(url)]) => query(url, budget),
        _ => Err(Error::NoOverload),
    }
}

fn query<'a>(url: &Uri, budget: &mut Budget) -> Outcome<'a> {
    let mut grouped = BTreeMap::<String, Vec<Value>>::new();
    for (name, value) in url.parameters() {
        budget.charge(ENTRY)?;
        grouped.entry(name).or_default().push(Value::string(value));
    }
    let mut entries = Entries::new();
    for (name, values) in grouped {
        insert(
            &mut entries,
            Value::string(name),
            Value::list(values),
            budget,
        )?;
    }
    Ok(Value::map(entries))
}
