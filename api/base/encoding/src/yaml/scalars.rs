//! Reads the text of plain, quoted and block scalars. `parent` is the column of the enclosing block collection, or -1.

use super::Dialect;
use super::cursor::{Cursor, END, is_space};

/// Leaves the cursor right after the scalar's last character.
pub(super) fn plain(
    cursor: &mut Cursor<'_>,
    parent: isize,
    in_flow: bool,
) -> Result<String, String> {
    let mut text = String::new();
    let mut next = *cursor;
    let (mut blanks, mut breaks) = ("", 0);
    while !next.is_at_marker() && next.peek() != b'#' {
        let word = next.take_while(|at| {
            let ends_in_flow = matches!(at.peek(), b',' | b'[' | b']' | b'{' | b'}')
                || at.is_at_flow_colon()
                || (at.peek() == b'?' && !at.is_in_file());
            !(is_space(at.peek()) || at.is_at(b':') || (in_flow && ends_in_flow))
        });
        if word.is_empty() {
            break;
        }
        fold(&mut text, blanks, breaks);
        text.push_str(word);
        *cursor = next;
        (blanks, breaks) = (next.blanks(), 0);
        while next.line_break() {
            breaks += 1;
            next.take_while(|at| at.peek() == b' ');
            if next.is_at_indenting_tab() && next.column() <= parent && !in_flow {
                return Err(next.error("found a tab character that violates indentation"));
            }
            next.blanks();
        }
        if breaks > 0 && next.column() <= parent && !in_flow {
            break;
        }
    }
    Ok(text)
}

/// One line break becomes a space, and further ones stay. Blanks count only within a line.
fn fold(text: &mut String, blanks: &str, breaks: usize) {
    match breaks {
        0 => text.push_str(blanks),
        1 => text.push(' '),
        _ => push_breaks(text, breaks - 1),
    }
}

fn push_breaks(text: &mut String, count: usize) {
    text.extend(std::iter::repeat_n('\n', count));
}

pub(super) fn quoted(cursor: &mut Cursor<'_>) -> Result<String, String> {
    let quote = cursor.peek();
    let has_escapes = quote == b'"';
    cursor.at += 1;
    let mut text = String::new();
    loop {
        if cursor.is_at_marker() {
            return Err(cursor.error("found unexpected document indicator"));
        }
        text.push_str(cursor.take_while(|at| {
            !(is_space(at.peek()) || at.peek() == quote || (has_escapes && at.peek() == b'\\'))
        }));
        match (cursor.peek(), cursor.ahead(1)) {
            (END, _) => return Err(cursor.error("found unexpected end of stream")),
            (b'\'', b'\'') => {
                text.push('\'');
                cursor.at += 2;
            }
            (b'\'' | b'"', _) => {
                cursor.at += 1;
                return Ok(text);
            }
            (b'\\', b'\n') => {
                cursor.at += 1;
                push_breaks(&mut text, line_breaks(cursor) - 1);
            }
            (b'\\', _) => text.push(escape(cursor)?),
            _ => {
                let blanks = cursor.blanks();
                fold(&mut text, blanks, line_breaks(cursor));
            }
        }
    }
}

/// Passes line breaks and the blanks after them, and counts the breaks.
fn line_breaks(cursor: &mut Cursor<'_>) -> usize {
    let mut count = 0;
    while cursor.line_break() {
        count += 1;
        cursor.blanks();
    }
    count
}

fn escape(cursor: &mut Cursor<'_>) -> Result<char, String> {
    let code = escaped_code(cursor)?;
    // A file may write a character as a pair of UTF-16 units, as JSON does.
    let is_pair = cursor.is_in_file()
        && (0xd800..0xdc00).contains(&code)
        && [cursor.peek(), cursor.ahead(1)] == *b"\\u";
    let found = if is_pair {
        char::decode_utf16([code as u16, escaped_code(cursor)? as u16])
            .next()
            .and_then(Result::ok)
    } else {
        char::from_u32(code)
    };
    found.ok_or_else(|| cursor.error("found invalid Unicode character escape code"))
}

fn escaped_code(cursor: &mut Cursor<'_>) -> Result<u32, String> {
    let (mut code, digits) = match cursor.ahead(1) {
        b'0' => (0, 0),
        b'a' => (0x07, 0),
        b'b' => (0x08, 0),
        b't' => (0x09, 0),
        b'n' => (0x0a, 0),
        b'v' => (0x0b, 0),
        b'f' => (0x0c, 0),
        b'r' => (0x0d, 0),
        b'e' => (0x1b, 0),
        b'N' => (0x85, 0),
        b'_' => (0xa0, 0),
        b'L' => (0x2028, 0),
        b'P' => (0x2029, 0),
        own @ (b' ' | b'\t' | b'"' | b'\'' | b'\\' | b'/') => (u32::from(own), 0),
        b'x' => (0, 2),
        b'u' => (0, 4),
        b'U' => (0, 8),
        _ => return Err(cursor.error("found unknown escape character")),
    };
    cursor.at += 2;
    for _ in 0..digits {
        let digit = char::from(cursor.peek()).to_digit(16);
        code = (code << 4)
            | digit.ok_or_else(|| cursor.error("did not find expected hexdecimal number"))?;
        cursor.at += 1;
    }
    Ok(code)
}

/// A scalar after `|` or `>`.
pub(super) fn block(cursor: &mut Cursor<'_>, parent: isize) -> Result<String, String> {
    let folds = cursor.peek() == b'>';
    cursor.at += 1;
    let (chomping, increment) = block_header(cursor)?;
    let given = increment.map(|increment| parent.max(0) + increment);
    let (mut empty, deepest) = empty_lines(cursor, given.unwrap_or(isize::MAX))?;
    let indent = given.unwrap_or(deepest.max(parent + 1).max(1));
    let mut text = String::new();
    let (mut has_break, mut was_indented) = (false, false);
    while cursor.column() == indent && cursor.peek() != END {
        let is_indented = matches!(cursor.peek(), b' ' | b'\t');
        if has_break && folds && !was_indented && !is_indented {
            fold(&mut text, "", empty + 1);
        } else {
            push_breaks(&mut text, usize::from(has_break) + empty);
        }
        text.push_str(cursor.rest_of_line());
        (has_break, was_indented) = (cursor.line_break(), is_indented);
        empty = empty_lines(cursor, indent)?.0;
    }
    has_break |= cursor.dialect == Dialect::LegacyFile && !text.is_empty();
    match chomping {
        Some(b'-') => {}
        Some(_) => push_breaks(&mut text, usize::from(has_break) + empty),
        None => push_breaks(&mut text, usize::from(has_break)),
    }
    Ok(text)
}

/// The chomping indicator (`+` or `-`) and the indentation indicator, in either order.
fn block_header(cursor: &mut Cursor<'_>) -> Result<(Option<u8>, Option<isize>), String> {
    let (mut chomping, mut increment) = (None, None);
    loop {
        match cursor.peek() {
            sign @ (b'+' | b'-') if chomping.is_none() => chomping = Some(sign),
            b'0' if increment.is_none() => {
                return Err(cursor.error("found an indentation indicator equal to 0"));
            }
            digit @ b'1'..=b'9' if increment.is_none() => {
                increment = Some(isize::from(digit - b'0'))
            }
            _ => break,
        }
        cursor.at += 1;
    }
    cursor.blanks();
    if !cursor.is_at_line_end() {
        return Err(cursor.error("did not find expected comment or line break"));
    }
    cursor.rest_of_line();
    cursor.line_break();
    Ok((chomping, increment))
}

/// Passes empty lines, and up to `indent` spaces of the next. Returns their count and the deepest column reached.
fn empty_lines(cursor: &mut Cursor<'_>, indent: isize) -> Result<(usize, isize), String> {
    let (mut count, mut deepest) = (0, 0);
    loop {
        cursor.take_while(|at| at.peek() == b' ' && at.column() < indent);
        deepest = deepest.max(cursor.column());
        if cursor.peek() == b'\t' && cursor.column() < indent && !cursor.is_in_file() {
            return Err(
                cursor.error("found a tab character where an indentation space is expected")
            );
        }
        if !cursor.line_break() {
            return Ok((count, deepest));
        }
        count += 1;
    }
}
