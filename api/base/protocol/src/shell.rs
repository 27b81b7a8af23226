//! Words of the commands that servers and clients print.

/// Quotes `text` as one shell word, if it needs quoting.
pub fn shell_quote(text: &str) -> String {
    let plain = text
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "/._-+,:@=%".contains(c));
    if plain {
        text.to_string()
    } else if text.contains(is_invisible) {
        let escaped = text.bytes().map(|byte| match byte {
            b' '..=b'~' if !br"'\%-".contains(&byte) => char::from(byte).to_string(),
            _ => format!(r"\{byte:03o}"),
        });
        let escaped = String::from_iter(escaped);
        // dash lacks `$'…'`, but a command substitution drops final line breaks.
        if text.ends_with('\n') {
            format!("$'{escaped}'")
        } else {
            format!(r#""$(printf '{escaped}')""#)
        }
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// The control characters, Unicode's Bidi_Control property, and the line and paragraph separators.
pub fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
