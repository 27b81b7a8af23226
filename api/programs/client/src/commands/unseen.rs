//! Words what an answer of history has searched, and what it could not see.

use protocol::{Coverage, Unseen, UnseenReason};

use super::scope::Scope;
use crate::output;

/// For the pages of one answer.
pub fn add(known: &mut Vec<Unseen>, more: Vec<Unseen>) {
    for one in more {
        if !known.contains(&one) {
            known.push(one);
        }
    }
}

/// One sentence for each reason.
pub fn sentences(unseen: &[Unseen]) -> Vec<String> {
    let sentence = |same: &[Unseen]| {
        let why = match &same[0].reason {
            UnseenReason::Rights => "for lack of rights",
            UnseenReason::Limit => "because of a limit",
            UnseenReason::Gap => "because of a gap in the recording",
            UnseenReason::Scope => "because the mirror does not record it",
            UnseenReason::Pruned => "because of pruning",
            UnseenReason::Unrecorded => "because recording was turned off",
            UnseenReason::Unknown => "unless it was recorded, which is not known",
            UnseenReason::Outside => "because history has no such record",
            UnseenReason::Other(reason) => reason,
        };
        format!(
            "Not seen, {why}: {}.",
            Vec::from_iter(same.iter().map(|it| &*it.what)).join(", ")
        )
    };

    let mut grouped = unseen.to_vec();
    grouped.sort_by_key(|one| unseen.iter().position(|it| it.reason == one.reason));
    grouped
        .chunk_by(|one, next| one.reason == next.reason)
        .map(sentence)
        .collect()
}

pub fn print(unseen: &[Unseen]) {
    sentences(unseen)
        .iter()
        .for_each(|it| output::eprint_line(&output::escape(it)));
}

/// Ends an answer, on standard error.
pub fn print_with_coverage(coverage: Option<&Coverage>, unseen: &[Unseen]) {
    output::eprint_line(&format!("{}.", searched(coverage)));
    print(unseen);
}

/// Like [`print_with_coverage`], with the namespaces that were searched.
pub fn print_with_scope(scope: &Scope, coverage: Option<&Coverage>, unseen: &[Unseen]) {
    output::eprint_line(&format!("{}, {scope}.", searched(coverage)));
    print(unseen);
}

fn searched(coverage: Option<&Coverage>) -> String {
    let text = coverage.map_or("unknown", |coverage| &coverage.text);
    format!("Searched: {}", output::escape(text))
}

/// Like [`into_json`], with what was searched.
pub fn with_coverage(
    mut answer: serde_json::Value,
    coverage: Option<&Coverage>,
    unseen: &[Unseen],
) -> serde_json::Value {
    if let Some(coverage) = coverage {
        answer["coverage"] = serde_json::json!(coverage);
    }
    into_json(answer, unseen)
}

/// A document that a command puts together from pages. The field is absent if all was seen.
pub fn into_json(mut answer: serde_json::Value, unseen: &[Unseen]) -> serde_json::Value {
    if !unseen.is_empty() {
        answer["unseen"] = serde_json::json!(unseen);
    }
    answer
}
