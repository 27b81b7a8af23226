//! The values of `format` that Kubernetes checks in custom resources. Dashes in a format's name do not count.

use chrono::NaiveDate;
use encoding::duration::Units;
use regex::Regex;
use std::net::Ipv6Addr;
use std::sync::LazyLock;
use types::names;

type Format = fn(&str) -> bool;

/// False for a format that validation ignores.
pub fn is_recognized(type_: &str, format: &str) -> bool {
    match type_ {
        "" | "string" => find(format).is_some(),
        "integer" => matches!(format, "int32" | "int64"),
        "number" => matches!(format, "float" | "double"),
        _ => false,
    }
}

/// Any text is valid in an unknown format.
pub fn is_valid(format: &str, text: &str) -> bool {
    find(format).is_none_or(|is_valid| is_valid(text))
}

fn find(format: &str) -> Option<Format> {
    Some(match format.replace('-', "").as_str() {
        "bsonobjectid" => |text| text.len() == 24 && is_hex(text),
        "byte" => is_base64,
        "cidr" => is_cidr,
        "creditcard" => is_credit_card,
        "date" => is_date,
        "datetime" => is_date_time,
        "duration" => is_duration,
        "email" => is_email,
        "hexcolor" => |text| {
            let digits = text.trim_prefix('#');
            matches!(digits.len(), 3 | 6) && is_hex(digits)
        },
        "hostname" => is_hostname,
        "ipv4" => |text| is_ipv4(text) || (text.contains('.') && is_ipv6(text)),
        "ipv6" => is_ipv6,
        "isbn" => |text| is_isbn10(text) || is_isbn13(text),
        "isbn10" => is_isbn10,
        "isbn13" => is_isbn13,
        "k8slongname" => |text| names::subdomain(text).is_empty(),
        "k8sshortname" => |text| names::label(text).is_empty(),
        "mac" => is_mac,
        "password" => |_| true,
        "rgbcolor" => is_rgb_color,
        "ssn" => |text| {
            text.len() == 11
                && groups(text, &[3, 2, 4], &['-', ' ']).is_some_and(|digits| is_digits(&digits))
        },
        "uri" => is_request_uri,
        "uuid" => |text| is_uuid(text, None),
        "uuid3" => |text| is_uuid(text, Some(b'3')),
        "uuid4" => |text| is_uuid(text, Some(b'4')),
        "uuid5" => |text| is_uuid(text, Some(b'5')),
        _ => return None,
    })
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is constant, and a test uses each format")
}

/// Joins groups of these lengths, between which there may be one separator.
fn groups(mut text: &str, lengths: &[usize], separators: &[char]) -> Option<String> {
    let mut joined = String::new();
    for length in lengths {
        if !joined.is_empty() {
            text = text.trim_prefix(separators);
        }
        let (group, rest) = text.split_at_checked(*length)?;
        joined.push_str(group);
        text = rest;
    }
    text.is_empty().then_some(joined)
}

fn is_uuid(text: &str, version: Option<u8>) -> bool {
    groups(text, &[8, 4, 4, 4, 12], &['-']).is_some_and(|digits| {
        let bytes = digits.as_bytes();
        let has_variant = b"89abAB".contains(&bytes[16]);
        is_hex(&digits)
            && version
                .is_none_or(|version| bytes[12] == version && (version == b'3' || has_variant))
    })
}

fn is_base64(text: &str) -> bool {
    let symbols = text.trim_end_matches('=');
    !text.is_empty()
        && text.len().is_multiple_of(4)
        && text.len() - symbols.len() <= 2
        && symbols
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(&byte))
}

/// Leading zeros are allowed.
fn is_ipv4(text: &str) -> bool {
    text.split('.').count() == 4
        && text
            .split('.')
            .all(|part| is_digits(part) && part.parse::<u8>().is_ok())
}

fn is_ipv6(text: &str) -> bool {
    text.parse::<Ipv6Addr>().is_ok()
}

fn is_cidr(text: &str) -> bool {
    let (address, bits) = text.split_once('/').unwrap_or_default();
    let fits = |max: u8| is_digits(bits) && bits.parse().is_ok_and(|bits: u8| bits <= max);
    (is_ipv4(address) && fits(32)) || (is_ipv6(address) && fits(128))
}

fn is_mac(text: &str) -> bool {
    [(':', 2), ('-', 2), ('.', 4)]
        .into_iter()
        .any(|(separator, width)| {
            let parts = || text.split(separator);
            matches!(parts().count() * width, 12 | 16 | 40)
                && parts().all(|part| part.len() == width && is_hex(part))
        })
}

fn is_hostname(text: &str) -> bool {
    static SYMBOLS: LazyLock<Regex> = LazyLock::new(|| regex(r"^[0-9\p{S}\p{L}-]+$"));
    let is_label =
        |label: &str| label.len() <= 63 && SYMBOLS.is_match(label) && !label.starts_with('-');
    match text.rsplit_once('.') {
        _ if text.len() > 255 => false,
        // Kubernetes allows a dash in a name without dots only as the second character.
        None => is_label(text) && !text.chars().skip(2).any(|c| c == '-'),
        Some((labels, top)) => {
            labels
                .split('.')
                .all(|label| is_label(label) && !label.ends_with('-'))
                && top.len() <= 63
                && top.chars().count() >= 2
                && top.chars().all(char::is_alphabetic)
        }
    }
}

/// `user@host` or `Name <user@host>` (RFC 5322).
fn is_email(text: &str) -> bool {
    let text = text.trim();
    let named = text
        .strip_suffix('>')
        .and_then(|text| text.rsplit_once('<'));
    let address = named.map_or(text, |(_, address)| address);
    let is_atom = |atom: &str| {
        !atom.is_empty()
            && atom
                .chars()
                .all(|c| !c.is_ascii() || (c.is_ascii_graphic() && !"()<>[]:;@\\,\"".contains(c)))
    };
    let is_enclosed = |part: &str, open: char, close: char| {
        part.len() > 2 && part.starts_with(open) && part.ends_with(close)
    };
    address.rsplit_once('@').is_some_and(|(user, host)| {
        (user.split('.').all(is_atom) || is_enclosed(user, '"', '"'))
            && (host.split('.').all(is_atom) || is_enclosed(host, '[', ']'))
    })
}

/// An absolute URI or an absolute path, as Go's `url.ParseRequestURI` accepts them.
fn is_request_uri(text: &str) -> bool {
    let before_query = text.split('?').next().unwrap_or_default();
    let has_valid_escapes = |part: &str| {
        part.split('%')
            .skip(1)
            .all(|escape| escape.get(..2).is_some_and(is_hex))
    };
    if text.chars().any(|c| c.is_ascii_control()) {
        return false;
    }
    if text == "*" || text.starts_with('/') {
        return has_valid_escapes(before_query);
    }
    let (scheme, rest) = before_query.split_once(':').unwrap_or_default();
    let is_scheme = scheme.starts_with(|c: char| c.is_ascii_alphabetic())
        && scheme
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
    let authority = rest
        .strip_prefix("//")
        .and_then(|rest| rest.split('/').next());
    let host = authority
        .and_then(|authority| authority.rsplit('@').next())
        .unwrap_or_default();
    let port = host
        .rsplit(']')
        .next()
        .and_then(|rest| rest.rsplit_once(':'));
    is_scheme
        && (!rest.starts_with('/') || has_valid_escapes(rest))
        && !host.contains([' ', '\\', '^', '`', '{', '|', '}', '#'])
        && port.is_none_or(|(_, port)| port.is_empty() || is_digits(port))
}

fn is_date(text: &str) -> bool {
    let has_shape = matches!(text.as_bytes(), [_, _, _, _, b'-', _, _, b'-', _, _])
        && text.split('-').all(is_digits);
    has_shape && text.parse::<NaiveDate>().is_ok()
}

fn is_date_time(text: &str) -> bool {
    static TIME: LazyLock<Regex> = LazyLock::new(|| {
        regex(r"^([01][0-9]|2[0-3])(:[0-5][0-9]){2}(.[0-9]+)?([zZ]|[+-][0-9]{2}:[0-9]{2})$")
    });
    text.split_once(['T', 't'])
        .is_some_and(|(date, time)| is_date(date) && TIME.is_match(time))
}

/// Go's `1h30m`, or any text with a number and a unit in words: `3 days`.
fn is_duration(text: &str) -> bool {
    static AMOUNT: LazyLock<Regex> = LazyLock::new(|| regex(r"[0-9]\.?\s*([A-Za-zµμ]+)"));
    let mut amounts = AMOUNT.captures_iter(text);
    matches!(text, "0" | "+0" | "-0")
        || amounts.any(|amount| Units::OpenApi.nanos(&amount[1]).is_some())
}

fn is_rgb_color(text: &str) -> bool {
    let is_channel = |part: &str| {
        part.trim()
            .parse::<u8>()
            .is_ok_and(|value| value.to_string() == part.trim())
    };
    let inside = text
        .strip_prefix("rgb(")
        .and_then(|rest| rest.strip_suffix(')'));
    inside.is_some_and(|inside| inside.split(',').count() == 3 && inside.split(',').all(is_channel))
}

/// The digits of an ISBN of this length. A last `X` is 10.
fn isbn_digits(text: &str, length: usize) -> Option<Vec<u32>> {
    let symbols = text
        .chars()
        .filter(|c| *c != '-' && !c.is_ascii_whitespace());
    let digit = |(index, c): (usize, char)| {
        if (c, index, length) == ('X', 9, 10) {
            Some(10)
        } else {
            c.to_digit(10)
        }
    };
    let digits: Vec<u32> = symbols
        .take(length + 1)
        .enumerate()
        .map(digit)
        .collect::<Option<_>>()?;
    (digits.len() == length).then_some(digits)
}

fn is_isbn10(text: &str) -> bool {
    isbn_digits(text, 10).is_some_and(|digits| {
        let weighted = digits.iter().zip(1..).map(|(digit, weight)| digit * weight);
        weighted.sum::<u32>().is_multiple_of(11)
    })
}

fn is_isbn13(text: &str) -> bool {
    isbn_digits(text, 13).is_some_and(|digits| {
        let weighted = digits
            .iter()
            .zip([1, 3].iter().cycle())
            .map(|(digit, weight)| digit * weight);
        weighted.sum::<u32>().is_multiple_of(10)
    })
}

/// A number of a known issuer with a valid Luhn check digit. Other characters may be mixed in.
fn is_credit_card(text: &str) -> bool {
    let digits: Vec<u32> = text.chars().filter_map(|c| c.to_digit(10)).collect();
    let is_issued = matches!(
        (digits.as_slice(), digits.len()),
        ([4, ..], 13 | 16)
            | (
                [5, 1..=5, ..] | [6, 0, 1, 1, ..] | [6, 5, ..] | [3, 5, ..],
                16
            )
            | ([3, 4 | 7, ..] | [2, 1, 3, 1, ..] | [1, 8, 0, 0, ..], 15)
            | ([3, 0, 0..=5, ..] | [3, 6 | 8, ..], 14)
    );
    let weighted = digits
        .iter()
        .rev()
        .zip([1, 2].iter().cycle())
        .map(|(digit, weight)| digit * weight);
    is_issued
        && weighted
            .map(|product| product / 10 + product % 10)
            .sum::<u32>()
            .is_multiple_of(10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_format_accepts_and_refuses() {
        let rows: &[(&str, &[&str], &[&str])] = &[
            ("bsonobjectid", &["507f1f77bcf86cd799439011"], &["507f"]),
            ("byte", &["aGk=", "aGlp"], &["", "aGk", "a===", "a-k="]),
            (
                "cidr",
                &["10.0.0.1/8", "fd00::/64"],
                &["10.0.0.0", "10.0.0.0/33"],
            ),
            (
                "creditcard",
                &["4111-1111-1111-1111"],
                &["4111-1111-1111-1112", "0000"],
            ),
            ("date", &["2024-02-29"], &["2023-02-29", "2024-2-9"]),
            (
                "date-time",
                &["2024-01-02T03:04:05Z", "2024-01-02t03:04:05.5+01:00"],
                &["2024-01-02T24:00:00Z", "2024-01-02"],
            ),
            (
                "duration",
                &["0", "1.5h30m", "22 ns", "3 days"],
                &["", "5", "5 years"],
            ),
            (
                "email",
                &["a.b@example.com", "Ann <a@b>"],
                &["a", "a b@c", "a@"],
            ),
            ("hexcolor", &["#FFF", "00ff00"], &["#FFFF", "ggg"]),
            (
                "hostname",
                &["web", "my-web.example.com"],
                &["", "-a.com", "a..com", "a.b1", "a_b.com"],
            ),
            ("ipv4", &["10.0.0.1", "010.0.0.1"], &["10.0.0.256", "::1"]),
            ("ipv6", &["::1"], &["10.0.0.1"]),
            ("isbn", &["0321751043", "978-0321751041"], &["0321751044"]),
            ("isbn10", &["0-8044-2957-X"], &["978-0321751041"]),
            ("isbn13", &["978-0321751041"], &["978-0321751042"]),
            ("k8s-long-name", &["a.b-c"], &["a..b"]),
            ("k8s-short-name", &["a-b"], &["a.b"]),
            (
                "mac",
                &["00:00:5e:00:53:01", "0000.5e00.5301"],
                &["00:00:5e:00:53"],
            ),
            ("password", &["", "x"], &[]),
            (
                "rgbcolor",
                &["rgb(0, 12,255)"],
                &["rgb(0,0,256)", "rgb(01,0,0)"],
            ),
            ("ssn", &["123-45-6789"], &["123-456-789"]),
            (
                "uri",
                &["https://a:80/b?c=%", "/a", "urn:a:b"],
                &["a/b", "http://a b", "http://a:b", "/%zz"],
            ),
            (
                "uuid",
                &["A8098C1AF86E11DABD1A00112444BE1E"],
                &["a8098c1a-f86e"],
            ),
            (
                "uuid3",
                &["bcd02e22-68f0-3046-a512-327cca9def8f"],
                &["bcd02e22-68f0-4046-a512-327cca9def8f"],
            ),
            (
                "uuid4",
                &["025b0d74-00a2-4048-bf57-227c5111bb34"],
                &["025b0d74-00a2-4048-7f57-227c5111bb34"],
            ),
            (
                "uuid5",
                &["886313e1-3b8a-5372-9b90-0c9aee199e5d"],
                &["886313e1-3b8a-4372-9b90-0c9aee199e5d"],
            ),
        ];
        for (format, valid, invalid) in rows {
            assert!(is_recognized("string", format), "{format}");
            for text in *valid {
                assert!(is_valid(format, text), "{format} {text}");
            }
            for text in *invalid {
                assert!(!is_valid(format, text), "{format} {text}");
            }
        }
    }
}
