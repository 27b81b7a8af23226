//! The files of one archive as they were listed, with what has been proved about them since.

use std::collections::BTreeMap;

use eventstore::Time;

use crate::names::SegmentName;

#[derive(Clone, Debug, Default)]
pub struct Inventory {
    pub segments: BTreeMap<SegmentName, Segment>,
    /// The bases that have all their pages, by revision.
    pub bases: BTreeMap<u64, Base>,
    /// The base before which history has expired; 0 if none has.
    pub expired: u64,
    /// The last listing began at this revision. Only the files from there on are merged.
    pub listed_from: u64,
    /// When `listed_from` last changed.
    pub listed_from_since_s: u64,
    /// None makes the next listing a full one.
    pub listed_all_s: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    pub bytes: u64,
    pub state: SegmentState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentState {
    Listed,
    /// It is damaged, or the next file does not continue it.
    Unmergeable,
    /// It lies within a merged file, which is not proved to have its events. It stays, for `reckon backup verify` to name.
    Stray,
    /// A merged file with all its events has been read back.
    Replaced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Base {
    pub bytes: u64,
    pub time: Time,
    pub state: BaseState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BaseState {
    Listed,
    /// It is damaged, or was written after some resources had been pruned, whose later history an expiry would then lose too.
    Unsuitable,
    /// It has been read back, and equals the history before it.
    Verified,
}

impl Inventory {
    /// Replaces the event files from revision `from` on. A proof does not outlive a listing, because its files may have changed.
    pub fn record_listing(
        &mut self,
        now_s: u64,
        from: u64,
        segments: impl IntoIterator<Item = (SegmentName, u64)>,
    ) {
        if from == 0 {
            *self = Self::default();
            self.listed_all_s = Some(now_s);
        }
        if from != self.listed_from {
            self.listed_from = from;
            self.listed_from_since_s = now_s;
        }
        self.forget_proofs();
        let before = self.segments.split_off(&SegmentName::of_first(from));
        for (name, bytes) in segments {
            let known = before.get(&name).filter(|it| it.bytes == bytes);
            let state = known.map_or(SegmentState::Listed, |it| it.state);
            self.segments.insert(name, Segment { bytes, state });
        }
    }

    /// For when a deletion has failed, and must be proved again before the next attempt.
    pub fn forget_proofs(&mut self) {
        for (_, segment) in self
            .segments
            .range_mut(SegmentName::of_first(self.listed_from)..)
        {
            if segment.state == SegmentState::Replaced {
                segment.state = SegmentState::Listed;
            }
        }
        for base in self.bases.values_mut() {
            if base.state == BaseState::Verified {
                base.state = BaseState::Listed;
            }
        }
    }

    pub fn set_state(&mut self, name: SegmentName, state: SegmentState) {
        if let Some(segment) = self.segments.get_mut(&name) {
            segment.state = state;
        }
    }

    pub fn record_merge(&mut self, merged: SegmentName, bytes: u64) {
        let state = SegmentState::Listed;
        self.segments.insert(merged, Segment { bytes, state });
    }

    pub fn record_deletion(&mut self, files: &[SegmentName]) {
        for name in files {
            self.segments.remove(name);
        }
    }

    pub fn record_expiry(&mut self, base: u64) {
        self.expired = self.expired.max(base);
        self.bases = self.bases.split_off(&base);
        self.segments.retain(|name, _| name.reaches() > base);
    }

    /// The files of the last listing, without the newest: writers append after that one, and release 0.1 must find it by its short name.
    pub(crate) fn mergeable(&self) -> impl Iterator<Item = (&SegmentName, &Segment)> + Clone {
        let mut recent = self
            .segments
            .range(SegmentName::of_first(self.listed_from)..);
        recent.next_back();
        recent
    }
}
