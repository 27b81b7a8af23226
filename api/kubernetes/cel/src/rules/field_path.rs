//! A rule's `fieldPath`: `.spec.labels['a.b']`, relative to the rule's place in the schema.

use serde_json::Value;

/// The path as errors show it. None if it is malformed or names no field.
pub(super) fn resolve(mut path: &str, mut schema: &Value) -> Option<String> {
    let mut shown = String::new();
    while !path.is_empty() {
        let name;
        (name, path) = match path.strip_prefix('.') {
            Some("") => return None,
            Some(rest) => {
                let (name, rest) = rest.split_at(rest.find(['.', '[', ']']).unwrap_or(rest.len()));
                (name.to_owned(), rest)
            }
            None => quoted(path.strip_prefix("['")?)?,
        };
        if let Some(properties) = schema.get("properties") {
            schema = properties.get(&name)?;
            shown.extend([if shown.is_empty() { "" } else { "." }, &name]);
        } else {
            schema = schema.get("additionalProperties")?;
            shown.extend(["[", &name, "]"]);
        }
    }
    Some(shown)
}

/// The name before `']`, and what follows.
fn quoted(text: &str) -> Option<(String, &str)> {
    let (mut name, mut rest) = (String::new(), text.chars());
    loop {
        name.push(match rest.next()? {
            '\'' => return Some((name, rest.as_str().strip_prefix(']')?)),
            '\\' => char::from(b"\x07\x08\x0c\n\r\t\x0b'\\"["abfnrtv'\\".find(rest.next()?)?]),
            c => c,
        });
    }
}
