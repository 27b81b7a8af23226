//! YAML files on a machine: static pods, kubeconfigs, the authentication configuration. Values mean what they do in a request.
//!
//! Files that release 0.2 accepted must keep their meaning, so unlike in a request, YAML 1.2's syntax is allowed too, a key is taken
//! as written, and a map's own keys win over merged ones. A repeated key is an error, and empty documents are skipped.

#[cfg(test)]
mod tests;

use super::deserializer::Deserializer;
use super::parser::Parser;
use super::{Budget, Dialect, as_json, decode_text};
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Why a file cannot be read. Its text may quote the file.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum Error {
    #[error("the file is not valid {0}")]
    Encoding(&'static str),
    #[error("{message}")]
    Syntax { line: usize, message: String },
    #[error("expected one YAML document, found {0}")]
    Documents(usize),
    /// `path` is like `.users[0].name`, and empty for the root.
    #[error("{}: {message}", place(.path))]
    Field { path: String, message: String },
}

impl Error {
    /// The error without any value of the file, which may hold credentials.
    pub fn redacted(&self) -> String {
        match self {
            Self::Syntax { line, .. } => format!("invalid YAML or a repeated key at line {line}"),
            Self::Field { path, .. } => format!(
                "a missing field or a value of the wrong type at {}",
                place(path)
            ),
            Self::Encoding(_) | Self::Documents(_) => self.to_string(),
        }
    }
}

fn place(path: &str) -> &str {
    match path {
        "" => "the top level",
        path => path.trim_prefix('.'),
    }
}

/// The only document, or null if there is none.
pub fn value(bytes: &[u8]) -> Result<Value, Error> {
    only(bytes, Dialect::File)
}

/// As [`value`], with the scalars of release 0.2. Static pods' uids are digests of it, so it must never change.
pub fn legacy_value(bytes: &[u8]) -> Result<Value, Error> {
    only(bytes, Dialect::LegacyFile)
}

/// The only document. A string field takes any scalar as it is written, and null is a field's zero value, as in Go.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let (value, text) = (&value(bytes)?, &only(bytes, Dialect::FileAsText)?);
    T::deserialize(Deserializer { value, text })
}

/// As [`read`], for each document.
pub fn read_all<T: DeserializeOwned>(bytes: &[u8]) -> Result<Vec<T>, Error> {
    let values = documents(bytes, Dialect::File)?;
    let texts = documents(bytes, Dialect::FileAsText)?;
    values
        .iter()
        .zip(&texts)
        .map(|(value, text)| T::deserialize(Deserializer { value, text }))
        .collect()
}

fn only(bytes: &[u8], dialect: Dialect) -> Result<Value, Error> {
    let mut documents = documents(bytes, dialect)?;
    match documents.len() {
        0 | 1 => Ok(documents.pop().unwrap_or_default()),
        count => Err(Error::Documents(count)),
    }
}

fn documents(bytes: &[u8], dialect: Dialect) -> Result<Vec<Value>, Error> {
    let text = decode_text(bytes)?
        .replace("\r\n", "\n")
        .replace('\r', "\n");
    if let Some(value) = as_json(text.as_bytes(), dialect) {
        return Ok(vec![value]);
    }
    let is_control = |c: char| c < ' ' && c != '\t';
    if let Some(index) = text.lines().position(|line| line.contains(is_control)) {
        let line = index + 1;
        let message = format!("yaml: line {line}: control characters are not allowed");
        return Err(Error::Syntax { line, message });
    }
    let budget = Budget::default();
    let mut parser = Parser::new(&text, dialect, &budget);
    parser.documents().map_err(|message| Error::Syntax {
        line: parser.cursor.line + 1,
        message,
    })
}
