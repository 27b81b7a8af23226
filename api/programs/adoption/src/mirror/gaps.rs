//! Turns the resources' interruptions into gap records. Resources that fail together share one, so that a restart is one gap.

use apiserver::registry::mirror::{CLOSED_GAPS, Gap, OPEN_GAPS};
use eventstore::{Change, Key, Time, View};
use replica::membership::stored;
use std::collections::BTreeMap;

/// A gap takes in further resources for this long.
const JOIN_MS: i64 = 15_000;
/// Beyond this, the two oldest become one.
const MAX_CLOSED: usize = 1_000;
/// A merged gap with more parts covers all.
const MAX_MERGED_PARTS: usize = 200;
/// A resource that has failed this often no longer keeps the others' gap open.
const STUCK_FAILURES: u32 = 3;
const KIND: &str = "MirrorGap";

#[derive(Default)]
pub(super) struct Gaps {
    open: Vec<Gap>,
    /// Until they are stored.
    closed: Vec<Gap>,
    /// With the number of failures and the last reason. None until the source's resources are known.
    behind: Option<BTreeMap<String, (u32, String)>>,
}

impl Gaps {
    pub fn load(view: &View) -> Self {
        Self {
            open: Gap::stored(view, OPEN_GAPS).map(|(_, gap)| gap).collect(),
            ..Self::default()
        }
    }

    pub fn is_behind(&self, resource: &str) -> bool {
        self.behind
            .as_ref()
            .is_none_or(|behind| behind.contains_key(resource))
    }

    /// The start of the earliest open gap in a part.
    pub fn start_of(&self, part: &str) -> Option<Time> {
        self.open
            .iter()
            .filter(|gap| gap.covers(part))
            .map(|gap| gap.from.0)
            .min()
    }

    pub fn covers_all(&self) -> bool {
        self.open.iter().any(|gap| gap.resources.is_empty())
    }

    pub fn interrupt_all(&mut self, from: (Time, u64), reason: &str) {
        self.behind = None;
        if !self.covers_all() {
            self.join(from, reason).resources.clear();
        }
    }

    /// `failures` is 0 for a resource that is only starting.
    pub fn interrupt(&mut self, resource: &str, from: (Time, u64), reason: &str, failures: u32) {
        let known = self
            .behind
            .get_or_insert_default()
            .entry(resource.to_owned())
            .or_default();
        *known = (known.0.saturating_add(failures), reason.to_owned());
        if !self.open.iter().any(|gap| gap.covers(resource)) {
            self.join(from, reason)
                .resources
                .insert(resource.to_owned());
        }
    }

    pub fn give_up(&mut self, resource: &str, from: (Time, u64), reason: &str) {
        self.interrupt(resource, from, reason, STUCK_FAILURES);
    }

    fn join(&mut self, from: (Time, u64), reason: &str) -> &mut Gap {
        let recent = self
            .open
            .iter()
            .position(|gap| from.0.since_ms(gap.from.0).abs() <= JOIN_MS);
        let index = recent.unwrap_or_else(|| {
            self.open.push(Gap {
                from,
                reason: reason.to_owned(),
                ..Gap::default()
            });
            self.open.len() - 1
        });
        let gap = &mut self.open[index];
        gap.from.0 = gap.from.0.min(from.0);
        gap
    }

    pub fn lost_changes(&mut self, resource: &str) {
        self.open
            .iter_mut()
            .filter(|gap| gap.covers(resource))
            .for_each(|gap| gap.is_lossy = true);
    }

    pub fn end_with_loss(&mut self, part: &str) {
        self.lost_changes(part);
        self.caught_up(part);
    }

    pub fn caught_up(&mut self, resource: &str) {
        self.behind
            .iter_mut()
            .for_each(|behind| drop(behind.remove(resource)));
    }

    /// Ends each gap that waits for no resource, or only for stuck ones, which get a gap of their own.
    pub fn settle(&mut self, to: (Time, u64)) {
        let Some(behind) = &self.behind else { return };
        for _ in 0..self.open.len() {
            let gap = self.open.remove(0);
            let mut waiting = Vec::from_iter(behind.iter().filter(|(name, _)| gap.covers(name)));
            let has_none_ended = !gap.resources.is_empty() && waiting.len() == gap.resources.len();
            if has_none_ended
                || waiting
                    .iter()
                    .any(|(_, (failures, _))| *failures < STUCK_FAILURES)
            {
                self.open.push(gap);
                continue;
            }
            waiting.retain(|(name, _)| {
                !self
                    .open
                    .iter()
                    .any(|other| other.resources.contains(*name))
            });
            if let Some((_, (_, reason))) = waiting.first() {
                let resources = waiting.iter().map(|(name, _)| (*name).clone()).collect();
                self.open.push(Gap {
                    resources,
                    reason: reason.clone(),
                    ..gap.clone()
                });
            }
            self.closed.push(Gap {
                to: Some(to),
                ..gap
            });
        }
    }

    /// What `view` lacks. Call [`Self::stored`] once it is applied.
    pub fn changes(&self, view: &View) -> Vec<Change> {
        let mut changes = Vec::new();
        for index in 0..self.open.len().max(view.count(OPEN_GAPS)) {
            let key = Key::new(OPEN_GAPS, "", format!("{index:04}"));
            match self.open.get(index) {
                Some(gap)
                    if view.get(&key).and_then(|it| stored::spec(it)).as_ref() == Some(gap) => {}
                Some(gap) => changes.push(stored::put(key, KIND, gap)),
                None => changes.push(stored::remove(key)),
            }
        }
        for (number, gap) in (view.revision..).zip(&self.closed) {
            changes.push(stored::put(
                Key::new(CLOSED_GAPS, "", format!("{number:020}")),
                KIND,
                gap,
            ));
        }
        let mut oldest = Gap::stored(view, CLOSED_GAPS);
        if view.count(CLOSED_GAPS) > MAX_CLOSED
            && let Some(((gone, first), (key, second))) = oldest.next().zip(oldest.next())
        {
            let from = (
                first.from.0.min(second.from.0),
                first.from.1.min(second.from.1),
            );
            let mut resources = &first.resources | &second.resources;
            if first.resources.is_empty()
                || second.resources.is_empty()
                || resources.len() > MAX_MERGED_PARTS
            {
                resources.clear();
            }
            let merged = Gap {
                from,
                resources,
                is_lossy: first.is_lossy || second.is_lossy,
                reason: "several old gaps".to_owned(),
                ..second
            };
            changes.extend([
                stored::remove(gone.clone()),
                stored::put(key.clone(), KIND, &merged),
            ]);
        }
        changes
    }

    pub fn stored(&mut self) {
        self.closed.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interruptions_become_gaps() {
        // Each step is a second and its calls: `*` interrupts all, `-a` one resource, `!a` gives it up, and `+a` has caught up.
        for (steps, expected) in [
            ("1 *; 2 *", "* 1.."),
            ("1 * -a -b; 2 +a; 3 +b", "* 1..3"),
            ("1 -a; 2 -b; 3 *; 9 -a +a", "* 1..9"),
            ("1 -a; 60 -b; 61 +b", "b 60..61, a 1.."),
            ("1 * -a !b; 2 +a", "* 1..2, b 1.."),
            ("1 !b; 60 * -a -b; 61 +a !b; 70 +b", "* 60..61, b 1..70"),
        ] {
            let mut gaps = Gaps::default();
            for step in steps.split("; ") {
                let (second, calls) = step.split_once(' ').unwrap();
                let at = (Time::from_s(second.parse().unwrap()), 0);
                for call in calls.split(' ') {
                    match call.split_at(1) {
                        ("*", _) => gaps.interrupt_all(at, ""),
                        ("-", name) => gaps.interrupt(name, at, "", 1),
                        ("!", name) => gaps.give_up(name, at, ""),
                        (_, name) => gaps.caught_up(name),
                    }
                }
                gaps.settle(at);
            }
            let shown = gaps.closed.iter().chain(&gaps.open).map(|gap| {
                let names = if gap.resources.is_empty() {
                    "*".to_owned()
                } else {
                    gap.resources.iter().cloned().collect()
                };
                format!(
                    "{names} {}..{}",
                    gap.from.0.s(),
                    gap.to.map(|to| to.0.s().to_string()).unwrap_or_default()
                )
            });
            assert_eq!(Vec::from_iter(shown).join(", "), expected, "{steps}");
        }
    }
}
