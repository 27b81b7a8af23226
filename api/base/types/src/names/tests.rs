//! Rows: names that are accepted and rejected, and generated suffixes.

use super::*;

#[test]
fn names() {
    type Rule = fn(&str) -> Vec<String>;
    let rows: &[(&str, Rule, &str, &[&str])] = &[
        ("plain", subdomain, "a.b-c", &[]),
        (
            "upper case",
            subdomain,
            "A",
            &["a lowercase RFC 1123 subdomain must"],
        ),
        (
            "empty part",
            subdomain,
            "a..b",
            &["a lowercase RFC 1123 subdomain must"],
        ),
        (
            "long label",
            label,
            &"a".repeat(64),
            &["must be no more than 63 characters"],
        ),
        (
            "long label of wrong letters",
            label,
            &"A".repeat(64),
            &["must be no more than 63", "a lowercase RFC 1123 label must"],
        ),
        ("prefixed key", qualified_name, "example.com/a_b", &[]),
        (
            "two slashes",
            qualified_name,
            "a/b/c",
            &["a valid label key must consist"],
        ),
        (
            "empty prefix",
            qualified_name,
            "/a",
            &["prefix part must be non-empty"],
        ),
        (
            "empty name",
            qualified_name,
            "a/",
            &["name part must be non-empty", "name part must consist"],
        ),
        ("empty label value", label_value, "", &[]),
        (
            "label value with a blank",
            label_value,
            "a b",
            &["a valid label must be an empty string"],
        ),
        ("dots", config_key, "..", &["must not be '..'"]),
        (
            "slash in key",
            config_key,
            "a/b",
            &["a valid config key must"],
        ),
        ("port", port_name, "http-alt", &[]),
        (
            "port of digits",
            port_name,
            "80",
            &["must contain at least one letter"],
        ),
        (
            "long port",
            port_name,
            "abcdefghijklmnop",
            &["must be no more than 15 characters"],
        ),
        ("environment", environment_name, "a b.c", &[]),
        (
            "environment with =",
            environment_name,
            "a=b",
            &["a valid environment variable name must"],
        ),
        ("address", ip, "10.0.0.1", &[]),
        ("no address", ip, "10.0.0", &["must be a valid IP address"]),
        ("subnet", cidr, "10.0.0.0/24", &[]),
        (
            "subnet too wide",
            cidr,
            "10.0.0.0/33",
            &["must be a valid CIDR value"],
        ),
    ];
    for (what, rule, value, expected) in rows {
        let messages = rule(value);
        assert_eq!(messages.len(), expected.len(), "{what}: {messages:?}");
        for (message, start) in messages.iter().zip(*expected) {
            assert!(message.starts_with(start), "{what}: {message}");
        }
    }
}

#[test]
fn a_generated_suffix_has_five_safe_characters() {
    assert_eq!(generated_suffix([0_u8, 1, 26, 27, 255, 9]), "bc9bq");
    let mut numbers = 20_u64..;
    assert_eq!(generated_suffix(&mut numbers), "24567");
    assert_eq!(numbers.next(), Some(25));
}
