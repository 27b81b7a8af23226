//! Command output: text and tables for people, JSON or YAML for programs.

use std::io::{ErrorKind, Write};

use anyhow::{Context, Result};
use clap::ValueEnum;
use comfy_table::{ContentArrangement, Table, presets::NOTHING};
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Json,
    Yaml,
}

/// `value` where a format was asked for, else `text`.
pub fn print(
    format: Option<Format>,
    value: &impl Serialize,
    text: impl FnOnce() -> String,
) -> Result<()> {
    let text = match format {
        Some(Format::Json) => {
            serde_json::to_string_pretty(value).context("failed to encode JSON")? + "\n"
        }
        Some(Format::Yaml) => yaml(value)?,
        None => text(),
    };
    write(&text)
}

/// A reader that has gone away (`reckon history … | head`) is no error.
pub fn write(text: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result.context("failed to write to standard output"),
    }
}

/// A line of something that goes on. Where nobody reads it any more (`reckon simulate … | head`), the process ends.
pub fn line(text: &str) {
    let _ = checked_line(text);
}

/// Like [`line`], for a caller that must know that the line was written.
pub fn checked_line(text: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => std::process::exit(0),
        result => result.context("failed to write to standard output"),
    }
}

/// Writes a line to standard error. Unlike `eprintln!`, it does not panic when the reader is gone (`reckon up 2>&1 | grep -m1 ready:`).
pub fn eprint_line(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// A bar for work on the revisions up to `last`. It is drawn only on a terminal.
pub fn progress(last: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:30} revision {pos} of {len}, {eta} left");
    ProgressBar::new(last).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// Block style, no line folded: what other tools' simple readers take too.
pub fn yaml(value: &impl Serialize) -> Result<String> {
    let value = serde_json::to_value(value).context("failed to encode YAML")?;
    Ok(encoding::yaml::to_string_unsorted(&value))
}

/// Columns as kubectl prints them: a header in capitals, three blanks between. Cells are escaped.
pub fn table(header: &[&str], rows: Vec<Vec<String>>) -> String {
    let mut table = Table::new();
    table
        .load_style(NOTHING)
        .set_content_arrangement(ContentArrangement::Disabled)
        .set_header(header.to_vec());
    for row in rows {
        table.add_row(row.iter().map(|cell| escape(cell)));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 3));
    }
    table
        .lines()
        .map(|line| line.trim_end().to_string() + "\n")
        .collect()
}

/// RFC 4180. A cell that a spreadsheet would run as a formula gets an apostrophe in front.
pub fn csv<const COLUMNS: usize>(
    header: [&str; COLUMNS],
    rows: impl Iterator<Item = [String; COLUMNS]>,
) -> Result<String> {
    // Spreadsheets in many locales split at semicolons, unless the cell is quoted.
    let mut writer = csv::WriterBuilder::new()
        .quote_style(csv::QuoteStyle::Always)
        .from_writer(Vec::new());
    writer.write_record(header)?;
    for row in rows {
        writer.write_record(row.map(|cell| {
            let cell = escape(&cell);
            if cell
                .trim_start()
                .starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
            {
                format!("'{cell}")
            } else {
                cell
            }
        }))?;
    }
    Ok(String::from_utf8(writer.into_inner()?)?)
}

/// A table's cell for a value that may be missing.
pub fn cell(value: &Option<impl ToString>) -> String {
    value.as_ref().map_or("-".to_owned(), ToString::to_string)
}

/// Makes users' text safe to print as part of one line. Control characters could erase or forge lines on a terminal, and bidirectional
/// ones could reorder them. Backslashes are left alone, so escaping twice changes nothing.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' | '\r' | '\t' => escaped.extend(c.escape_default()),
            _ if c.is_control() => escaped.push_str(&format!("\\x{:02x}", u32::from(c))),
            _ if protocol::is_invisible(c) => {
                escaped.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            _ => escaped.push(c),
        }
    }
    escaped
}

/// Like `escape`, for text whose newlines are Reckon's own.
pub fn escape_lines(text: &str) -> String {
    text.split('\n').map(escape).collect::<Vec<_>>().join("\n")
}

pub use protocol::shell_quote;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_of_csv_is_a_formula() {
        for (cell, expected) in [
            ("ann", r#""ann""#),
            ("=1+1", r#""'=1+1""#),
            (" @SUM(A1)", r#""' @SUM(A1)""#),
            ("-2+3", r#""'-2+3""#),
            ("\t=1", r#""\t=1""#),
            ("a\",=1;=2\n=3", r#""a"",=1;=2\n=3""#),
        ] {
            let text = csv(["user"], [[cell.to_owned()]].into_iter()).unwrap();
            assert_eq!(text, format!("\"user\"\n{expected}\n"));
        }
    }

    #[test]
    fn control_and_bidirectional_characters_are_escaped() {
        for (text, expected) in [
            (r"naïve → שלום \n", r"naïve → שלום \n"),
            ("a\x1b[2K\r\n\tb", r"a\x1b[2K\r\n\tb"),
            ("\0\x7f\u{9b}", r"\x00\x7f\x9b"),
            ("\u{202e}\u{2066}\u{61c}", r"\u202e\u2066\u061c"),
        ] {
            assert_eq!(escape(text), expected);
            assert_eq!(escape(expected), expected);
        }
        assert_eq!(escape_lines("a\r\nb\n"), "a\\r\nb\n");
        assert_eq!(table(&["A"], vec![vec!["x\ny".into()]]), "A\nx\\ny\n");
    }
}
