//! Reads the files of an atomic apply into objects, in the order in which they must be admitted.

use crate::request::RequestContext;
use encoding::{weight, yaml};
use protocol::Manifest;
use schema::decode::FieldValidation;
use serde::de::IgnoredAny;
use serde_json::Value;
use types::error::StatusError;
use types::json::text;

pub(super) const MAX_OBJECTS: usize = 2_000;
/// Of all documents together.
const MAX_WEIGHT: usize = 2 * weight::MAX;
/// The answer repeats a file's name for each object, so only the end of a longer one is kept.
const MAX_NAME_BYTES: usize = 512;
/// Admission of other objects looks these up, so they go first, in this order.
const FIRST: [&str; 7] = [
    "Namespace",
    "CustomResourceDefinition",
    "ServiceAccount",
    "PriorityClass",
    "RuntimeClass",
    "ClusterRole",
    "Role",
];

pub(super) struct Document {
    /// `FILE:LINE`
    pub source: String,
    pub object: Result<Value, String>,
}

/// Like [`parse`], but files without any object are an error.
pub(super) fn read(
    call: &RequestContext,
    files: &[Manifest],
    validation: FieldValidation,
) -> Result<Vec<Document>, StatusError> {
    let documents = parse(call, files, validation)?;
    if documents.is_empty() {
        return Err(StatusError::bad_request("the files contain no objects"));
    }
    Ok(documents)
}

pub(super) fn parse(
    call: &RequestContext,
    files: &[Manifest],
    validation: FieldValidation,
) -> Result<Vec<Document>, StatusError> {
    let (mut documents, budget) = (Vec::new(), yaml::Budget::new(MAX_WEIGHT));
    for file in files {
        let name = &file.name[file
            .name
            .ceil_char_boundary(file.name.len().saturating_sub(MAX_NAME_BYTES))..];
        for (line, text) in split(file.text.trim_start_matches('\u{feff}')) {
            let objects = match yaml::parse_within(text.as_bytes(), &budget) {
                Err(error) if budget.is_exceeded() => {
                    return Err(StatusError::too_large(&format!(
                        "{name}:{line}: {error}, for all documents together"
                    )));
                }
                Ok((_, repeated))
                    if !repeated.is_empty() && validation == FieldValidation::Strict =>
                {
                    vec![Err(repeated.join(", "))]
                }
                Ok((value, _)) => flatten(value).into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error)],
            };
            let source = format!("{name}:{line}");
            documents.extend(
                objects
                    .into_iter()
                    .take(MAX_OBJECTS + 1)
                    .map(|object| Document {
                        source: source.clone(),
                        object,
                    }),
            );
            if documents.len() > MAX_OBJECTS {
                return Err(StatusError::too_large(&format!(
                    "an atomic apply takes at most {MAX_OBJECTS} objects"
                )));
            }
        }
    }
    call.requester.hold(budget.used())?;
    documents.sort_by_key(|document| {
        let kind = document
            .object
            .as_ref()
            .map_or("", |object| text(&object["kind"]));
        FIRST
            .iter()
            .position(|first| *first == kind)
            .unwrap_or(FIRST.len())
    });
    Ok(documents)
}

/// The documents of a YAML or JSON stream, each with the number of its first line.
fn split(text: &str) -> Vec<(usize, &str)> {
    split_json(text).unwrap_or_else(|| split_yaml(text))
}

/// JSON objects that follow each other, as kubectl reads them. An invalid rest is a document too, so that it is reported.
fn split_json(text: &str) -> Option<Vec<(usize, &str)>> {
    let (mut documents, mut line, mut rest) = (Vec::new(), 1, text);
    while rest.trim_start().starts_with('{') && documents.len() <= MAX_OBJECTS {
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        let end = match values.next() {
            Some(Ok(_)) => values.byte_offset(),
            _ if documents.is_empty() => return None,
            _ => rest.len(),
        };
        let (document, after) = rest.split_at(end);
        let blank = &document[..document.len() - document.trim_start().len()];
        documents.push((line + blank.matches('\n').count(), document.trim_start()));
        (line, rest) = (line + document.matches('\n').count(), after);
    }
    if documents.len() < 2 {
        return None;
    }
    let others = split_yaml(rest).into_iter();
    documents.extend(others.map(|(number, text)| (line + number - 1, text)));
    Some(documents)
}

fn split_yaml(text: &str) -> Vec<(usize, &str)> {
    let (mut documents, mut first_line, mut start, mut end) = (Vec::new(), 1, 0, 0);
    for (index, line) in text.split_inclusive('\n').enumerate() {
        let rest = line.strip_prefix("---").map(str::trim);
        if rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('#')) {
            documents.push((first_line, &text[start..end]));
            (first_line, start) = (index + 2, end + line.len());
        } else if line.starts_with("--- ") {
            // The document begins on the line of its marker.
            documents.push((first_line, &text[start..end]));
            (first_line, start) = (index + 1, end);
        }
        end += line.len();
    }
    documents.push((first_line, &text[start..]));
    documents
}

/// Nothing for an empty document, and the items of a `List`.
fn flatten(mut value: Value) -> Vec<Value> {
    if value.is_null() {
        return Vec::new();
    }
    let is_list = text(&value["kind"]).ends_with("List");
    match value.get_mut("items") {
        Some(Value::Array(items)) if is_list => std::mem::take(items)
            .into_iter()
            .flat_map(flatten)
            .collect(),
        _ => vec![value],
    }
}
