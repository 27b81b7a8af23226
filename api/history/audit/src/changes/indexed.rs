//! Moves a search along the search index: past the largest node that has nothing to list, or through the matches of a leaf.

use super::filter::Fold;
use super::pruned::listed_from;
use super::scan::{SEEK_COST, Scan, ScanError};
use eventstore_disk::{Group, IndexEntry, IndexNode, ReadError};
use seams::Order;
use std::ops::RangeInclusive;

/// With more matches than this in a leaf, reading all its events in order is faster than seeking each.
const MAX_SEEKS: u64 = 512;

/// For each level, the first revision of the node that the search is inside of and could not skip.
#[derive(Default)]
pub(super) struct Entered([Option<u64>; IndexNode::LEVELS as usize]);

/// What a search does with the changes of a group.
#[derive(Clone, Copy)]
enum Interest {
    Count(Fold),
    Read,
}

type Matches<'a> = Vec<(&'a IndexEntry, Interest)>;

impl Scan<'_> {
    /// Advances within `rest`. False if the index does not help at the next revision, so that events must be read.
    pub fn follow_index(&mut self, rest: RangeInclusive<u64>) -> Result<bool, ScanError> {
        let next = match self.search.order {
            Order::Ascending => *rest.start(),
            Order::Descending => *rest.end(),
        };
        for level in (0..IndexNode::LEVELS).rev() {
            let first = Some(*IndexNode::range(level, next).start());
            if std::mem::replace(&mut self.entered.0[usize::from(level)], first) == first {
                continue;
            }
            let Some(node) = self.store.index_node(level, next)? else {
                continue;
            };
            self.cost += node.entries.len();
            let Some(matches) = self
                .viewer
                .if_answerable(|| self.matches(&node))
                .transpose()?
            else {
                continue;
            };
            if self.skip(&node, &matches, &rest) {
                return Ok(true);
            }
            if level == 0 {
                return self.visit_leaf(&node, &matches, &rest);
            }
        }
        Ok(false)
    }

    fn matches<'a>(&self, node: &'a IndexNode) -> Result<Matches<'a>, ReadError> {
        let mut matches = Vec::new();
        for entry in &node.entries {
            let interest = self.interest(&entry.group, &node.revisions)?;
            matches.extend(interest.map(|interest| (entry, interest)));
        }
        Ok(matches)
    }

    fn interest(
        &self,
        group: &Group,
        revisions: &RangeInclusive<u64>,
    ) -> Result<Option<Interest>, ReadError> {
        let filter = &self.search.filter;
        if filter.may_match_access(group) {
            return Ok(Some(Interest::Read));
        }
        let period = &self.search.period;
        let is_too_late = period.is_past_end(*revisions.start()) && !period.has_late_changes;
        if is_too_late || group.resource == Group::ACCESS || !filter.matches_group(group) {
            return Ok(None);
        }
        if group.resource.is_empty() {
            return Ok(self.viewer.sees_everything().then_some(Interest::Read));
        }
        let horizon = listed_from(self.search, &self.retention, &group.resource);
        if *revisions.end() < horizon
            || !self
                .viewer
                .sees_collection(&group.resource, &group.namespace)
        {
            return Ok(None);
        }
        let unseen = self
            .viewer
            .unseen_predecessors(&group.resource, &group.namespace);
        let may_be_unseen =
            unseen.is_some_and(|found| found.held_name_after(revisions.start().saturating_sub(1)));
        if filter.name.is_some()
            || filter.needs_objects()
            || filter.credential.is_some()
            || (filter.user.is_some() && group.writer.is_empty())
            || may_be_unseen
            || (period.late_to > 0 && period.is_past_end(*revisions.end()))
            || *revisions.start() < horizon
        {
            return Ok(Some(Interest::Read));
        }
        let catalog = self.catalog_with(&group.resource)?;
        let fold = filter.fold(
            group.origin,
            group.verb,
            catalog.by_resource(&group.resource),
        );
        Ok(Some(fold.map_or(Interest::Read, Interest::Count)))
    }

    /// Moves past a node if its counts tell all that the search needs of it.
    fn skip(&mut self, node: &IndexNode, matches: &Matches, rest: &RangeInclusive<u64>) -> bool {
        // Revision 0 has no change.
        let (first, last) = ((*node.revisions.start()).max(1), *node.revisions.end());
        let is_inside = rest.contains(&first) && rest.contains(&last);
        let is_countable =
            |(_, interest): &(_, Interest)| is_inside && matches!(interest, Interest::Count(_));
        if !matches.iter().all(is_countable) {
            return false;
        }
        for (entry, interest) in matches {
            if let Interest::Count(fold) = interest {
                self.count(*fold, entry.count);
            }
        }
        self.advance(first.max(*rest.start()), last.min(*rest.end()));
        true
    }

    fn visit_leaf(
        &mut self,
        leaf: &IndexNode,
        matches: &Matches,
        rest: &RangeInclusive<u64>,
    ) -> Result<bool, ScanError> {
        let reads = matches
            .iter()
            .filter(|(_, interest)| matches!(interest, Interest::Read));
        if reads.map(|(entry, _)| entry.count).sum::<u64>() > MAX_SEEKS {
            return Ok(false);
        }
        let mut changes = Vec::new();
        for (entry, interest) in matches {
            changes.extend(
                leaf.revisions_of(entry)
                    .map(|revision| (revision, *interest)),
            );
        }
        changes.sort_unstable_by_key(|(revision, _)| *revision);
        if self.search.order == Order::Descending {
            changes.reverse();
        }
        for (revision, interest) in changes {
            // An event that was read has moved the page past all its changes.
            if !rest.contains(&revision) || !self.page.rest.contains(revision) {
                continue;
            }
            if self.is_full() {
                return Ok(true);
            }
            if let Interest::Count(fold) = interest {
                self.count(fold, 1);
                self.advance(revision, revision);
            } else if let Some(event) = self.store.recorded_at(revision)? {
                if !self.visit(&event.envelope)? {
                    return Ok(true);
                }
                self.cost += SEEK_COST / 4 + event.encoded.len();
            }
        }
        // The last event may have reached into the next leaf.
        let left = self.page.rest;
        let first = (*leaf.revisions.start()).max(*rest.start()).max(left.from);
        let last = (*leaf.revisions.end()).min(left.to);
        if first <= last {
            self.advance(first, last);
        }
        Ok(true)
    }
}
