//! Rows: field selectors parsed, printed, matched and rejected.

use super::*;

#[test]
fn field_selectors_parse_and_match() {
    let value = |field: &str| match field {
        "metadata.name" => Some("one".to_owned()),
        "x" => Some("a,b=c\\".to_owned()),
        _ => None,
    };
    let rows = [
        ("", Ok(("", true))),
        ("metadata.name=one", Ok(("metadata.name=one", true))),
        (
            "metadata.name==one,spec.nodeName=",
            Ok(("metadata.name=one,spec.nodeName=", true)),
        ),
        ("metadata.name!=one", Ok(("metadata.name!=one", false))),
        ("x=a\\,b\\=c\\\\", Ok(("x=a\\,b\\=c\\\\", true))),
        (
            "metadata.name",
            Err("invalid selector: 'metadata.name'; can't understand 'metadata.name'"),
        ),
        (
            "x=a=b",
            Err("invalid field selector: unescaped character in value: 61"),
        ),
        (
            "x=\\a",
            Err("invalid field selector: invalid escape sequence: \\a"),
        ),
    ];
    for (text, expected) in rows {
        let found = FieldSelector::parse(text)
            .map(|selector| (selector.to_string(), selector.matches(value)));
        let found = found
            .as_ref()
            .map(|(text, matches)| (text.as_str(), *matches))
            .map_err(|error| error.message.as_str());
        assert_eq!(found, expected, "{text}");
    }
}
