//! The files of a bundle before their redaction, and the reasons for those that it lacks.

use std::fmt::Display;

use anyhow::Result;
use serde_json::Value;

use super::redact::Known;

pub enum Content {
    Text(String),
    Json(Value),
}

#[derive(Default)]
pub struct Contents {
    pub files: Vec<(String, Content)>,
    pub missing: Vec<String>,
    pub known: Known,
}

impl Contents {
    pub fn text(&mut self, name: &str, text: Result<String>) {
        self.add(name, text.map(Content::Text));
    }

    pub fn json(&mut self, name: &str, value: Result<Value>) {
        self.add(name, value.map(Content::Json));
    }

    pub fn lacks(&mut self, what: &str, why: impl Display) {
        self.missing.push(format!("{what}: {why:#}"));
    }

    fn add(&mut self, name: &str, content: Result<Content>) {
        match content {
            Ok(content) => self.files.push((name.to_owned(), content)),
            Err(error) => self.lacks(name, error),
        }
    }
}
