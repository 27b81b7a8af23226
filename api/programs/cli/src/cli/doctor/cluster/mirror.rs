//! The checks of a mirror: what it records of its source, and whether it learns who made the changes.

use client::commands::mirror_note;
use protocol::MirrorStatus;

use crate::cli::doctor::report::{Check, Row};

const REMEDY: &str = "see 'Find out who made a change' in operate/mirror.md of the manual";

pub fn check(mirror: &MirrorStatus) -> [Row; 2] {
    let (recording, authors) = (
        mirror_note::recording(mirror).join(" "),
        mirror_note::authors(mirror).join(" "),
    );
    let recording = match mirror.gaps.iter().find(|it| it.to.is_none()) {
        Some(gap) => Check::Source.finding(
            format!(
                "{recording} It is behind since {}: {}",
                gap.from, gap.reason
            ),
            "try the mirror's kubeconfig of the source with kubectl",
        ),
        None => Check::Source.ok(recording),
    };
    let authors = if mirror.audit.unreadable > 0 {
        Check::Source.finding(authors, REMEDY)
    } else if authors.is_empty() {
        let message = "changes have no user, because no record of one has arrived";
        Check::Source.note(message, REMEDY)
    } else {
        Check::Source.ok(authors)
    };
    [recording, authors]
}
