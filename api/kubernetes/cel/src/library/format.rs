//! Kubernetes' library of named formats: `format.dns1123Label().validate(name)` is none, or the list of what is wrong.

use crate::budget::Budget;
use crate::error::Error;
use crate::value::{Outcome, Value};
use encoding::uri::Uri;
use schema::structural::formats;
use types::names;

pub(super) const SIGNATURES: &[&str] = &[
    "format.dns1123Label format.dns1123Subdomain format.dns1035Label format.qualifiedName \
     format.dns1123LabelPrefix format.dns1123SubdomainPrefix format.dns1035LabelPrefix format.labelValue \
     format.uri format.uuid format.byte format.date format.datetime() -> kubernetes.NamedFormat",
    "format.named(string) -> optional<kubernetes.NamedFormat>",
    "validate(self kubernetes.NamedFormat, string) -> optional<list<string>>",
];

type Check = fn(&str) -> Vec<String>;

const FORMATS: [(&str, Check); 13] = [
    ("dns1123Label", names::label),
    ("dns1123Subdomain", names::subdomain),
    ("dns1035Label", names::rfc1035_label),
    ("qualifiedName", names::qualified_name),
    ("dns1123LabelPrefix", |text| prefix(names::label, text)),
    ("dns1123SubdomainPrefix", |text| {
        prefix(names::subdomain, text)
    }),
    ("dns1035LabelPrefix", |text| {
        prefix(names::rfc1035_label, text)
    }),
    ("labelValue", names::label_value),
    ("uri", |text| {
        Uri::parse_request(text).err().into_iter().collect()
    }),
    ("uuid", |text| {
        openapi("uuid", text, "does not match the UUID format")
    }),
    ("byte", |text| openapi("byte", text, "invalid base64")),
    ("date", |text| openapi("date", text, "invalid date")),
    ("datetime", |text| {
        openapi("datetime", text, "invalid datetime")
    }),
];

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    let named = |name: &str| FORMATS.into_iter().find(|(known, _)| *known == name);
    let value = |name: &str| named(name).map(|(name, _)| Value::Format(name));
    match (name, arguments) {
        ("format.named", [Value::String(name)]) => Ok(Value::optional(value(name))),
        ("validate", [Value::Format(name), Value::String(text)]) => {
            budget.charge_each(text.len(), 2)?;
            let (_, check) = named(name).ok_or(Error::NoOverload)?;
            let mut messages = Vec::new();
            for message in check(text) {
                messages.push(Value::copied(&message, budget)?);
            }
            Ok(Value::optional(
                (!messages.is_empty()).then(|| Value::list(messages)),
            ))
        }
        _ => name
            .strip_prefix("format.")
            .and_then(value)
            .ok_or(Error::NoOverload),
    }
}

/// A prefix of a name may end with a dash.
fn prefix(check: Check, text: &str) -> Vec<String> {
    match text.strip_suffix('-') {
        Some(rest) if !rest.is_empty() => check(&format!("{rest}a")),
        _ => check(text),
    }
}

fn openapi(format: &str, text: &str, message: &str) -> Vec<String> {
    let message = (!formats::is_valid(format, text)).then(|| message.to_owned());
    message.into_iter().collect()
}
