//! The labelled lines of one answer, of which the least important go if there is no room.

use protocol::Key;

use crate::commands::event_text::key;
use crate::output::escape;

/// How soon a part is left out: the highest first.
pub type Rank = usize;

/// It is never left out.
const ESSENTIAL: Rank = 0;

#[derive(Default)]
pub struct Lines {
    parts: Vec<Part>,
}

struct Part {
    rank: Rank,
    lines: Vec<String>,
}

impl Lines {
    pub fn add(&mut self, label: &str, rest: &str) {
        self.add_ranked(ESSENTIAL, label, rest);
    }

    pub fn add_ranked(&mut self, rank: Rank, label: &str, rest: &str) {
        self.parts.push(Part {
            rank,
            lines: vec![line(label, rest)],
        });
    }

    /// A further line of the last part.
    pub fn go_on(&mut self, rest: &str) {
        if let Some(part) = self.parts.last_mut() {
            part.lines.push(line("", rest));
        }
    }

    pub fn count(&self) -> usize {
        self.parts.iter().map(|it| it.lines.len()).sum()
    }

    /// Leaves parts out until the rest has room, and then says so.
    pub fn fit(&mut self, room: usize) {
        if self.count() <= room {
            return;
        }

        let mut left_out = 0;
        while self.count() >= room {
            let ranks = self.parts.iter().map(|it| it.rank).enumerate();
            match ranks.max_by_key(|(_, rank)| *rank) {
                Some((index, rank)) if rank != ESSENTIAL => {
                    left_out += self.parts.remove(index).lines.len();
                }
                _ => break,
            }
        }
        if left_out > 0 {
            self.add(
                "Note:",
                &format!("{left_out} more lines are only in -o json."),
            );
        }
    }

    pub fn text(&self) -> String {
        let lines = self.parts.iter().flat_map(|it| &it.lines);
        lines.map(String::as_str).collect()
    }
}

pub fn line(label: &str, rest: &str) -> String {
    format!("{label:<8} {}\n", escape(rest))
}

/// The first `count` objects, and the number of the others.
pub fn some_of<'a>(keys: impl ExactSizeIterator<Item = &'a Key>, count: usize) -> String {
    let more = keys.len().saturating_sub(count);
    let mut names = Vec::from_iter(keys.take(count).map(key));
    if more > 0 {
        names.push(format!("and {more} more"));
    }
    names.join(", ")
}
