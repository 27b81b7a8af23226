//! Orders the fields of a cause, because an answer shows only the first few. This has no part in the choice of that cause.

use std::cmp::Reverse;

use protocol::FieldChange;

use crate::fields;
use crate::health::Fault;
use crate::rank::{MIN_WORD_BYTES, has_word};
use crate::stage::Stage;
use crate::walk::Hop;

/// A part of the scheduler's report, and the fields that it is about.
const UNSCHEDULABLE: [(&str, &[&str]); 6] = [
    ("Insufficient ", &["requests"]),
    ("affinity", &["nodeSelector", "affinity"]),
    ("untolerated taint", &["tolerations"]),
    ("topology spread", &["topologySpreadConstraints"]),
    ("free ports", &["hostPort"]),
    ("persistentvolumeclaim", &["volumes"]),
];

/// First come the fields that a report is about, then those that a report or the log names. Labels and annotations come last.
pub fn sort(lines: &mut [FieldChange], path: &[Hop], log: &str) {
    let faults = || path.iter().filter_map(|it| it.fault.as_ref());
    let subjects = Vec::from_iter(faults().flat_map(subjects));
    let reports = faults().flat_map(|it| [it.reason.as_deref().unwrap_or_default(), &it.symptom]);
    let reports = Vec::from_iter(reports.chain([log]));

    let is_named = |word: &&str| {
        word.len() >= MIN_WORD_BYTES && reports.iter().any(|report| has_word(report, word))
    };
    lines.sort_by_cached_key(|line| {
        let is_subject = |field: &&str| line.path.contains(field) || line.to.get(field).is_some();
        let name = fields::name(line).or(line.path.rsplit('.').next());
        let words = [name, line.to.as_str()].into_iter().flatten();
        Reverse((
            subjects.iter().any(is_subject),
            words.filter(is_named).count(),
            !line.path.contains("metadata."),
        ))
    });
}

fn subjects(fault: &Fault) -> Vec<&str> {
    let reason = fault.reason.as_deref().unwrap_or_default();
    match fault.stage {
        Stage::Image => vec!["image"],
        Stage::Scheduling => {
            let rows = UNSCHEDULABLE.iter();
            let rows = rows.filter(|(report, _)| reason.contains(report));
            rows.flat_map(|(_, fields)| fields.iter().copied())
                .collect()
        }
        _ => Vec::from_iter(fault.field.as_deref()),
    }
}
