//! What would not carry over, by the names that `--accept` takes.

use serde::Serialize;
use std::fmt::Display;

const MAX_NAMED: usize = 10;

#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// Each stops the import.
    pub refusals: Vec<Finding>,
    pub notes: Vec<Finding>,
}

#[derive(Debug, Serialize)]
pub struct Finding {
    pub name: String,
    pub message: String,
    /// The objects or flags concerned.
    pub items: Vec<String>,
}

impl Report {
    pub fn refuse(&mut self, name: &str, message: impl Display) {
        self.refusals.push(Finding::new(name, message, [""; 0]));
    }

    /// Does nothing without items.
    pub fn refuse_for(
        &mut self,
        name: &str,
        message: &str,
        items: impl IntoIterator<Item = impl Display>,
    ) {
        self.refusals
            .extend(Some(Finding::new(name, message, items)).filter(|it| !it.items.is_empty()));
    }

    pub fn note(&mut self, name: &str, message: &str) {
        self.notes.push(Finding::new(name, message, [""; 0]));
    }

    pub fn accept(&mut self, names: &[String]) {
        self.notes
            .extend(self.refusals.extract_if(.., |it| names.contains(&it.name)));
    }
}

impl Finding {
    pub(crate) fn new(
        name: &str,
        message: impl Display,
        items: impl IntoIterator<Item = impl Display>,
    ) -> Self {
        Self {
            name: name.to_owned(),
            message: message.to_string(),
            items: items.into_iter().map(|it| it.to_string()).collect(),
        }
    }
}

impl Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.name, self.message)?;
        match self.items.len() {
            0 => Ok(()),
            1..=MAX_NAMED => write!(f, " ({})", self.items.join(", ")),
            count => write!(
                f,
                " ({} and {} more)",
                self.items[..MAX_NAMED].join(", "),
                count - MAX_NAMED
            ),
        }
    }
}
