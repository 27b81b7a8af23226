//! The first lines of `reckon why`. The likeliest change and its `undo` command are within nine lines.

use crate::commands::event_text::{actor, changes, key, subject};
use crate::output::escape;
use protocol::{Certainty, Diagnosis, Point};

const MAX_LOG_LINE_BYTES: usize = 300;

pub fn text(diagnosis: &Diagnosis) -> String {
    let mut text = String::new();
    let mut line = |label: &str, rest: &str| text += &format!("{label:<9}{}\n", escape(rest));
    let Some(symptom) = &diagnosis.symptom else {
        line("Symptom:", "none");
        if let Some(outage) = &diagnosis.last_outage
            && let Some(to) = &outage.to
        {
            line(
                "Earlier:",
                &format!(
                    "{}, from {} to {}; explain it with --at",
                    outage.symptom,
                    point(&outage.from),
                    point(to)
                ),
            );
        }
        return text;
    };
    let since = diagnosis
        .since
        .as_ref()
        .map(|since| format!(", since {}", point(since)))
        .unwrap_or_default();
    line(
        "Symptom:",
        &format!(
            "{symptom}{since}{}",
            if diagnosis.since_or_earlier {
                " or earlier"
            } else {
                ""
            }
        ),
    );
    if let Some(reason) = &diagnosis.reason {
        line(
            "Reason:",
            &(diagnosis
                .pod
                .as_ref()
                .map(|pod| key(pod) + ": ")
                .unwrap_or_default()
                + reason),
        );
    }
    for entry in &diagnosis.log {
        line(
            "Log:",
            &entry[..entry.floor_char_boundary(MAX_LOG_LINE_BYTES)],
        );
    }
    if let Some(why) = &diagnosis.no_log {
        line("No log:", why);
    }
    for cause in &diagnosis.causes {
        let (link, event) = (&cause.change, &cause.change.event);
        let label = if cause.certainty == Certainty::Recorded {
            "Cause:"
        } else {
            "Suspect:"
        };
        line(
            label,
            &format!(
                "revision {} at {}, {}: {}",
                event.revision,
                event.time,
                actor(&event.actor),
                cause.evidence
            ),
        );
        let fields = link.change.as_ref().map(|change| {
            format!(
                " {}",
                changes(change, link.diff.as_deref().unwrap_or_default())
            )
        });
        line(
            "",
            &(subject(event, link.key.as_ref()) + &fields.unwrap_or_default()),
        );
        if let Some(undo) = &cause.undo {
            line("Undo:", undo);
        }
    }
    if diagnosis.causes.is_empty() {
        line("Cause:", "no change was found that explains it");
    }
    if diagnosis.partial {
        line(
            "Note:",
            "not all that it depends on was searched: you may not read it, or its history is pruned or too long",
        );
    }
    text
}

fn point(point: &Point) -> String {
    format!("{} (revision {})", point.time, point.revision)
}
