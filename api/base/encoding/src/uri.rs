//! Splits a URL as Go's `net/url` does. The `url` crate does not serve: it normalises hosts and ports, and has no relative references.

use crate::go::go_quote;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode, utf8_percent_encode};

/// All but the unreserved characters (RFC 3986, 2.3).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
/// What Go escapes in a whole path.
const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b'/')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Uri {
    pub scheme: String,
    pub user: Option<String>,
    /// With the port, and with the brackets of an IPv6 address.
    pub host: String,
    /// As it was written, like the query and the fragment.
    pub path: String,
    pub query: String,
    pub fragment: String,
}

impl Uri {
    /// An absolute URL or a relative reference.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (rest, fragment) = text.split_once('#').unwrap_or((text, ""));
        let parsed = split(rest, false).and_then(|mut uri| {
            unescape(fragment)?;
            uri.fragment = fragment.to_owned();
            Ok(uri)
        });
        parsed.map_err(|cause| format!("parse {}: {cause}", go_quote(text)))
    }

    /// An absolute URL or an absolute path, as in an HTTP request.
    pub fn parse_request(text: &str) -> Result<Self, String> {
        split(text, true).map_err(|cause| format!("parse {}: {cause}", go_quote(text)))
    }

    /// The length of all its parts.
    pub fn bytes(&self) -> usize {
        let parts = [
            &self.scheme,
            &self.host,
            &self.path,
            &self.query,
            &self.fragment,
        ];
        parts.into_iter().chain(&self.user).map(String::len).sum()
    }

    /// The host without brackets, and the port, which may be empty.
    pub fn hostname_and_port(&self) -> (&str, &str) {
        let (name, port) = match self.host.rsplit_once(':') {
            Some((name, port)) if is_port(port) => (name, port),
            _ => (self.host.as_str(), ""),
        };
        let bare = name
            .strip_prefix('[')
            .and_then(|name| name.strip_suffix(']'));
        (bare.unwrap_or(name), port)
    }

    pub fn escaped_path(&self) -> String {
        let within = |byte: u8, marks: &[u8]| byte.is_ascii_alphanumeric() || marks.contains(&byte);
        let mut written = self.path.bytes();
        if written.all(|byte| within(byte, b"-_.~$&+,/:;=@!'()*[]%")) {
            return self.path.clone();
        }

        let decoded = unescape(&self.path).unwrap_or_default();
        percent_encode(&decoded, ESCAPED_IN_PATH).to_string()
    }

    /// The decoded parameters of the query, without the malformed ones.
    pub fn parameters(&self) -> impl Iterator<Item = (String, String)> {
        let decode = |text: &str| {
            let bytes = unescape(&text.replace('+', " ")).ok()?;
            Some(String::from_utf8_lossy(&bytes).into_owned())
        };
        let pairs = self.query.split('&');
        pairs
            .filter(|pair| !pair.is_empty() && !pair.contains(';'))
            .filter_map(move |pair| {
                let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
                Some((decode(name)?, decode(value)?))
            })
    }
}

fn split(text: &str, request: bool) -> Result<Uri, String> {
    if text.bytes().any(|byte| byte.is_ascii_control()) {
        return Err("net/url: invalid control character in URL".to_owned());
    }
    if text.is_empty() && request {
        return Err("empty url".to_owned());
    }
    let (scheme, rest) = match text.split_once(':') {
        Some(("", _)) => return Err("missing protocol scheme".to_owned()),
        Some((scheme, rest)) if is_scheme(scheme) => (scheme, rest),
        _ => ("", text),
    };
    let (mut path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let mut uri = Uri {
        scheme: scheme.to_ascii_lowercase(),
        query: query.to_owned(),
        ..Uri::default()
    };
    if !path.starts_with('/') && text != "*" {
        if !scheme.is_empty() {
            return Ok(uri);
        }
        if request {
            return Err("invalid URI for request".to_owned());
        }
        if path.split('/').next().is_some_and(|at| at.contains(':')) {
            return Err("first path segment in URL cannot contain colon".to_owned());
        }
    }
    if let Some(rest) = path.strip_prefix("//")
        && (!scheme.is_empty() || !(request || rest.starts_with('/')))
    {
        let authority;
        (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let host = authority.rsplit('@').next().unwrap_or_default();
        check_host(host)?;
        uri.host = host.to_owned();
        uri.user = authority.rsplit_once('@').map(|(user, _)| user.to_owned());
    }
    unescape(path)?;
    uri.path = path.to_owned();
    Ok(uri)
}

fn is_scheme(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
}

fn is_port(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

fn check_host(host: &str) -> Result<(), String> {
    let after_name = if host.starts_with('[') {
        host.rsplit_once(']').ok_or("missing ']' in host")?.1
    } else {
        host.rfind(':').map_or("", |colon| &host[colon..])
    };
    if !after_name.is_empty() && !after_name.strip_prefix(':').is_some_and(is_port) {
        return Err(format!("invalid port {} after host", go_quote(after_name)));
    }
    match host.chars().find(|c| " #?\\^`{|}".contains(*c)) {
        Some(c) => Err(format!(
            "invalid character {} in host name",
            go_quote(&c.to_string())
        )),
        None => unescape(host).map(drop),
    }
}

/// Percent-encodes a value of a query, or a segment of a path.
pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let digits = part.get(..2).filter(|digits| !digits.starts_with('+'));
        let Some(byte) = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) else {
            let shown: String = part.chars().take(2).collect();
            let shown = go_quote(&format!("%{shown}"));
            return Err(format!("invalid URL escape {shown}"));
        };
        bytes.push(byte);
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreserved_characters_stay_in_a_value() {
        assert_eq!(escape("aZ0-._~"), "aZ0-._~");
        assert_eq!(escape("a b+/&=%*é"), "a%20b%2B%2F%26%3D%25%2A%C3%A9");
    }

    #[test]
    fn a_path_is_escaped_as_go_does() {
        for (text, expected) in [
            ("/a%2fb!", "/a%2fb!"),
            ("/a b/$&+,:;=@-_.~", "/a%20b/$&+,:;=@-_.~"),
            ("/é%41!*", "/%C3%A9A%21%2A"),
        ] {
            assert_eq!(Uri::parse(text).unwrap().escaped_path(), expected);
        }
    }
}
