//! What an answer of history has searched: which sorts of record, and from when to when. All else is outside the answer.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::SourceTime;
use crate::open_enum::open_enum;

open_enum! {
    /// A sort of record in history. `attributedChanges` are those of a mirror's changes whose author is known.
    RecordSort {
        Changes = "changes",
        AttributedChanges = "attributedChanges",
        SecretReads = "secretReads",
        Exec = "exec",
        Attach = "attach",
        Portforward = "portforward",
        Issue = "issue",
        Refusals = "refusals",
        Rights = "rights",
    }
}

impl RecordSort {
    fn noun(&self) -> &str {
        match self {
            Self::Changes => "changes",
            Self::AttributedChanges => "changes with a known author",
            Self::SecretReads => "reads of Secrets' values",
            Self::Exec => "exec",
            Self::Attach => "attach",
            Self::Portforward => "port-forward",
            Self::Issue => "issued credentials",
            Self::Refusals => "refusals of people and service accounts",
            Self::Rights => "roles and bindings",
            Self::Other(name) => name,
        }
    }
}

/// The part of a question that history is known to have recorded whole.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Coverage {
    /// One line for people.
    pub text: String,
    /// One entry for each sort. A sort that is missing is not covered at any time.
    pub searched: Vec<Searched>,
}

/// The period in which one sort of record was searched.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Searched {
    /// The sort.
    pub records: RecordSort,
    /// In RFC 3339. Null for all time, on a cluster that was created empty.
    pub from: Option<String>,
    /// In RFC 3339.
    pub to: String,
    /// The parts of the period that were not recorded whole.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<SourceTime>,
    /// The resources with a shorter retention, each with the time at which its history begins.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub begins_later: BTreeMap<String, String>,
    /// The period ends by the time of writing, so a record that happened in it and was written later is outside.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub by_time_of_writing: bool,
}

impl Coverage {
    /// Leaves out the empty periods. All times must be in UTC with milliseconds, so that they sort as texts.
    pub fn new(mut searched: Vec<Searched>) -> Self {
        searched.retain(|it| it.from.as_ref().is_none_or(|from| *from <= it.to));

        let mut parts = Vec::new();
        for same in searched.chunk_by(|one, next| one.period_text() == next.period_text()) {
            let nouns = Vec::from_iter(same.iter().map(|it| it.records.noun()));
            parts.push(format!("{}, {}", listed(&nouns), same[0].period_text()));
        }
        if parts.is_empty() {
            parts.push("nothing that is known to be recorded whole".to_owned());
        }
        Self {
            text: parts.join("; "),
            searched,
        }
    }

    /// The coverage of a search that went from the newest record back, and was stopped at `time`.
    #[must_use]
    pub fn stopped_at(mut self, time: &str) -> Self {
        for searched in &mut self.searched {
            searched.from = searched.from.take().max(Some(time.to_owned()));
            searched.gaps.retain(|gap| gap.latest.as_str() >= time);
            searched
                .begins_later
                .retain(|_, begins| begins.as_str() > time);
        }
        Self::new(self.searched)
    }
}

impl Searched {
    fn period_text(&self) -> String {
        let mut text = match &self.from {
            Some(from) if *from == self.to => format!("at {from}"),
            Some(from) => format!("from {from} to {}", self.to),
            None => format!("from the cluster's creation to {}", self.to),
        };
        if self.by_time_of_writing {
            text += " by the time of writing";
        }
        match self.gaps.len() {
            0 => {}
            1 => text += ", except 1 gap",
            count => text += &format!(", except {count} gaps"),
        }
        for (resource, begins) in &self.begins_later {
            text += &format!(", {resource} only from {begins}");
        }
        text
    }
}

fn listed(nouns: &[&str]) -> String {
    match nouns {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}
