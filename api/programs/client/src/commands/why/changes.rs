//! The one table of `reckon why`: the changes other than the first cause, in the form of `reckon history`.

use protocol::{Diagnosis, Link, Point};

use super::diagnosis::MAX_TOGETHER;
use crate::commands::event_text::{actor, changes, subject};
use crate::output;

/// The header and the onset.
const FIXED_LINES: usize = 2;

pub struct Table<'a> {
    /// The likeliest first.
    rows: Vec<&'a Link>,
    /// The first rows, which are never left out: the failing object's later changes.
    essential: usize,
    onset: Option<&'a Point>,
}

impl<'a> Table<'a> {
    pub fn of(diagnosis: &'a Diagnosis) -> Self {
        let mut causes = diagnosis.causes.iter().map(|it| &it.change);
        let first = diagnosis.causes.first().into_iter();
        let together = first.flat_map(|it| it.together.iter().take(MAX_TOGETHER));
        let above = causes.next().into_iter().chain(together);
        let above = Vec::from_iter(above.chain(&diagnosis.triggers));
        let others = causes
            .chain(&diagnosis.recent)
            .chain(&diagnosis.nearby)
            .chain(&diagnosis.later)
            .filter(|it| !it.helm_record);

        let mut rows = Vec::new();
        for link in others {
            let is_same = |known: &&Link| known.event.revision == link.event.revision;
            if !above.iter().any(is_same) && !rows.iter().any(is_same) {
                rows.push(link);
            }
        }

        let is_essential = |link: &Link| diagnosis.own_later.contains(&link.event.revision);
        rows.sort_by_key(|it| !is_essential(it));
        Self {
            essential: rows.iter().filter(|it| is_essential(it)).count(),
            rows,
            onset: diagnosis.onset.as_ref().or(diagnosis.since.as_ref()),
        }
    }

    pub fn without_onset(links: &'a [Link]) -> Self {
        Self {
            rows: links.iter().collect(),
            essential: 0,
            onset: None,
        }
    }

    /// The lines that it needs for this many rows at most, or for the essential ones.
    pub fn lines(&self, rows: usize) -> usize {
        let rows = rows.max(self.essential);
        match self.rows.iter().take(rows).map(|it| height(it)).sum() {
            0 => 0,
            lines => lines + FIXED_LINES,
        }
    }

    pub fn first_revision(&self) -> Option<u64> {
        self.rows.iter().map(|it| it.event.revision).min()
    }

    /// The likeliest rows that fit into `room` lines, in the order of history.
    pub fn text(&self, room: usize) -> String {
        let counts = 1..=self.rows.len();
        let count = counts.take_while(|it| self.lines(*it) <= room).count();
        let count = count.max(self.essential);
        if count == 0 {
            return String::new();
        }

        let mut rows = Vec::from_iter(self.rows[..count].iter().map(|it| Row::of(it)));
        rows.extend(self.onset.map(Row::of_onset));
        rows.sort_by_key(|it| it.revision);

        let header = ["REVISION", "TIME", "ACTOR", "OBJECT", "CHANGE"];
        let table = output::table(&header, rows.iter().map(|it| it.cells.clone()).collect());
        let mut lines = table.split_inclusive('\n');
        let mut text = lines.next().unwrap_or_default().to_owned();
        for (line, row) in lines.zip(&rows) {
            text += line;
            if let Some(manager) = row.manager {
                text += &format!("    {}: {}\n", row.revision, output::escape(manager));
            }
        }
        text
    }
}

struct Row<'a> {
    revision: u64,
    cells: Vec<String>,
    /// It has a line of its own below the row.
    manager: Option<&'a str>,
}

impl<'a> Row<'a> {
    fn of(link: &'a Link) -> Self {
        Self {
            revision: link.event.revision,
            cells: cells(link),
            manager: link.managed.as_ref().map(|it| it.text.as_str()),
        }
    }

    fn of_onset(onset: &Point) -> Self {
        Self {
            revision: onset.revision,
            cells: vec![
                onset.revision.to_string(),
                onset.when(),
                "← onset".to_owned(),
            ],
            manager: None,
        }
    }
}

fn height(link: &Link) -> usize {
    1 + usize::from(link.managed.is_some())
}

fn cells(link: &Link) -> Vec<String> {
    let event = &link.event;
    let diff = link.diff.as_deref().unwrap_or_default();
    let change = link.change.as_ref().map(|it| changes(it, diff));
    vec![
        event.revision.to_string(),
        event.when(),
        actor(&event.actor),
        subject(event, link.key.as_ref()),
        change.unwrap_or_default(),
    ]
}
