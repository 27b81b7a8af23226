//! The formats of names (RFC 1123, label keys and values, port names) and the suffix of generated names.
//! Each check returns Kubernetes' messages about the value, and none if it is well formed.

#[cfg(test)]
mod tests;

use std::net::IpAddr;

const SUBDOMAIN_MAX: usize = 253;
const LABEL_MAX: usize = 63;
const PORT_NAME_MAX: usize = 15;
const NOT_EMPTY: &str = "must be non-empty";

/// Has no vowels and nothing that looks like one, so that generated names spell no words.
const SAFE_CHARACTERS: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";
/// Characters in the suffix of a generated name.
pub const SUFFIX_LEN: usize = 5;

/// The character of a generated name that stands for `number`.
pub fn safe_character(number: u64) -> char {
    char::from(SAFE_CHARACTERS[(number % SAFE_CHARACTERS.len() as u64) as usize])
}

/// The five characters that follow a `generateName`. Takes exactly five numbers, which may be random or a digest's bytes.
pub fn generated_suffix(numbers: impl IntoIterator<Item = impl Into<u64>>) -> String {
    let numbers = numbers.into_iter().take(SUFFIX_LEN);
    numbers
        .map(|number| safe_character(number.into()))
        .collect()
}

pub fn subdomain(value: &str) -> Vec<String> {
    let mut messages = too_long(value, SUBDOMAIN_MAX);
    if !value.split('.').all(is_label) {
        messages.push(
            "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end \
             with an alphanumeric character (e.g. 'example.com', regex used for validation is \
             '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
                .to_owned(),
        );
    }
    messages
}

pub fn label(value: &str) -> Vec<String> {
    let mut messages = too_long(value, LABEL_MAX);
    if value.contains('.') && value.split('.').all(is_label) {
        messages.push("must not contain dots".to_owned());
    } else if !is_label(value) {
        messages.push(
            "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an \
             alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')"
                .to_owned(),
        );
    }
    messages
}

/// A label that starts with a letter.
pub fn rfc1035_label(value: &str) -> Vec<String> {
    let mut messages = too_long(value, LABEL_MAX);
    if !is_label(value) || value.starts_with(|c: char| c.is_ascii_digit()) {
        messages.push(
            "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end \
             with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
                .to_owned(),
        );
    }
    messages
}

/// `name` or `prefix/name`: the key of a label, an annotation, a taint, the name of a finalizer or a resource.
pub fn qualified_name(value: &str) -> Vec<String> {
    const NAME: &str = "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character \
                        (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is \
                        '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')";
    let mut messages = Vec::new();
    let parts: Vec<&str> = value.split('/').collect();
    let name = match parts[..] {
        [name] => name,
        ["", name] => {
            messages.push(format!("prefix part {NOT_EMPTY}"));
            name
        }
        [prefix, name] => {
            messages.extend(
                subdomain(prefix)
                    .into_iter()
                    .map(|message| format!("prefix part {message}")),
            );
            name
        }
        _ => {
            return vec![format!(
                "a valid label key {NAME} with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')"
            )];
        }
    };
    if name.is_empty() {
        messages.push(format!("name part {NOT_EMPTY}"));
    } else {
        messages.extend(
            too_long(name, LABEL_MAX)
                .into_iter()
                .map(|message| format!("name part {message}")),
        );
    }
    if !is_label_text(name) || name.is_empty() {
        messages.push(format!("name part {NAME}"));
    }
    messages
}

pub fn label_value(value: &str) -> Vec<String> {
    let mut messages = too_long(value, LABEL_MAX);
    if !is_label_text(value) {
        messages.push(
            "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an \
             alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is \
             '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')"
                .to_owned(),
        );
    }
    messages
}

/// The key of a ConfigMap or Secret: it becomes a file's name.
pub fn config_key(value: &str) -> Vec<String> {
    let mut messages = too_long(value, SUBDOMAIN_MAX);
    if value.is_empty()
        || !value
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
    {
        messages.push(
            "a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or \
             'key-name', regex used for validation is '[-._a-zA-Z0-9]+')"
                .to_owned(),
        );
    }
    match value {
        "." => messages.push("must not be '.'".to_owned()),
        ".." => messages.push("must not be '..'".to_owned()),
        _ if value.starts_with("..") => messages.push("must not start with '..'".to_owned()),
        _ => {}
    }
    messages
}

pub fn environment_name(value: &str) -> Vec<String> {
    let mut messages = Vec::new();
    if value.is_empty() {
        messages.push(format!("environment variable name {NOT_EMPTY}"));
    }
    if !value
        .chars()
        .all(|letter| (' '..='~').contains(&letter) && letter != '=')
    {
        messages.push("a valid environment variable name must consist only of printable ASCII characters other than '='".to_owned());
    }
    messages
}

pub fn port_name(value: &str) -> Vec<String> {
    let mut messages = too_long(value, PORT_NAME_MAX);
    if !value
        .bytes()
        .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
    {
        messages.push(
            "must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)".to_owned(),
        );
    }
    if !value.bytes().any(|byte| byte.is_ascii_lowercase()) {
        messages.push("must contain at least one letter (a-z)".to_owned());
    }
    if value.contains("--") {
        messages.push("must not contain consecutive hyphens".to_owned());
    }
    if value.starts_with('-') || value.ends_with('-') {
        messages.push("must not begin or end with a hyphen".to_owned());
    }
    messages
}

pub fn http_header_name(value: &str) -> Vec<String> {
    if !value.is_empty()
        && value
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    {
        return Vec::new();
    }
    vec![
        "a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name', regex used for validation is \
         '[-A-Za-z0-9]+')"
            .to_owned(),
    ]
}

pub fn ip(value: &str) -> Vec<String> {
    match value.parse::<IpAddr>() {
        Ok(_) => Vec::new(),
        Err(_) => vec!["must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)".to_owned()],
    }
}

/// `10.9.8.0/24`
pub fn cidr(value: &str) -> Vec<String> {
    let fits = value.split_once('/').is_some_and(|(address, bits)| {
        let most = match address.parse::<IpAddr>() {
            Ok(IpAddr::V4(_)) => 32,
            Ok(IpAddr::V6(_)) => 128,
            Err(_) => return false,
        };
        bits.parse::<u8>().is_ok_and(|bits| bits <= most)
    });
    if fits {
        Vec::new()
    } else {
        vec!["must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)".to_owned()]
    }
}

/// `acme.io/foo`: the name of a controller.
pub fn domain_prefixed_path(value: &str) -> Vec<String> {
    let Some((domain, path)) = value
        .split_once('/')
        .filter(|(domain, path)| !domain.is_empty() && !path.is_empty())
    else {
        return vec!["must be a domain-prefixed path (such as \"acme.io/foo\")".to_owned()];
    };
    let mut messages = subdomain(domain);
    if !path
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&byte))
    {
        messages.push(
            r"Invalid path (regex used for validation is '[A-Za-z0-9/\-._~%!$&'()*+,;=:]+')"
                .to_owned(),
        );
    }
    messages
}

/// A name that fits into a URL path. `prefix`: it is a `generateName`.
pub fn path_segment(value: &str, prefix: bool) -> Vec<String> {
    let mut messages = Vec::new();
    if !prefix && (value == "." || value == "..") {
        messages.push(format!("may not be '{value}'"));
    }
    for illegal in ['/', '%'] {
        if value.contains(illegal) {
            messages.push(format!("may not contain '{illegal}'"));
        }
    }
    messages
}

fn too_long(value: &str, max: usize) -> Vec<String> {
    if value.len() > max {
        vec![format!("must be no more than {max} characters")]
    } else {
        Vec::new()
    }
}

fn is_label(value: &str) -> bool {
    let alphanumeric = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = value.as_bytes();
    bytes.first().is_some_and(alphanumeric)
        && bytes.last().is_some_and(alphanumeric)
        && bytes.iter().all(|byte| alphanumeric(byte) || *byte == b'-')
}

/// Empty, or letters, digits and `-_.` between two letters or digits.
fn is_label_text(value: &str) -> bool {
    let bytes = value.as_bytes();
    bytes.first().is_none_or(u8::is_ascii_alphanumeric)
        && bytes.last().is_none_or(u8::is_ascii_alphanumeric)
        && bytes
            .iter()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(byte))
}
