//! Reads the last versions of a few objects from a backup without loading it, from the newest file back to the newest base.
//!
//! Damaged files are skipped, because an earlier moment of such a backup can still be recovered, and needs the keys of its end.

use super::chain::{read_page, read_segment};
use super::chains::MAX_SCANS;
use super::{Archive, ArchiveError, READS, StoredFile};
use eventstore::{Envelope, EventKind, Key, Object, Stamps, Time, decode};
use eventstore_disk::backup::Segment;
use futures::StreamExt;
use std::collections::BTreeMap;
use uuid::Uuid;

#[derive(Default)]
pub(super) struct Tail {
    /// None: it was removed.
    versions: BTreeMap<Key, Option<Object>>,
    /// The time and revision of the last event. None: no file can be read.
    pub end: Option<(Time, u64)>,
    /// The clusters that the `restored` events among those read continue.
    pub restored_from: Vec<Uuid>,
}

impl Tail {
    pub async fn read(
        archive: &Archive,
        cluster: Uuid,
        keys: &[Key],
    ) -> Result<Self, ArchiveError> {
        let mut scans = 1;
        loop {
            match Self::scan(archive, cluster, keys).await {
                // Segments were merged meanwhile.
                Err(error) if error.is_not_found() && scans < MAX_SCANS => scans += 1,
                result => return result,
            }
        }
    }

    pub fn get(&self, key: &Key) -> Option<&Object> {
        self.versions.get(key)?.as_ref()
    }

    async fn scan(archive: &Archive, cluster: Uuid, keys: &[Key]) -> Result<Self, ArchiveError> {
        let (mut contents, mut tail) = (archive.contents(cluster).await?, Self::default());
        while tail.versions.len() < keys.len() {
            let base = contents.bases.pop_last();
            let newer = contents.since(base.as_ref().map_or(0, |(revision, _)| *revision));
            contents
                .segments
                .retain(|name, _| !newer.segments.contains_key(name));
            let mut segments = Vec::from_iter(newer.segments);
            segments.sort_by_key(|(name, _)| name.reaches());
            let reads = Vec::from_iter(
                segments
                    .iter()
                    .rev()
                    .map(|(_, file)| read_segment(archive, file)),
            );
            let mut reads = futures::stream::iter(reads).buffered(READS);
            // A segment that ends before the base counts only if the base is unusable.
            let mut earlier = None;
            while tail.versions.len() < keys.len()
                && let Some(read) = reads.next().await
            {
                match read {
                    Ok(segment) if base.as_ref().is_some_and(|(at, _)| segment.head.last < *at) => {
                        earlier = Some(segment)
                    }
                    Ok(segment) => tail.add_segment(segment, keys),
                    Err(ArchiveError::File { .. }) => {}
                    Err(error) => return Err(error),
                }
                tokio::task::yield_now().await;
            }
            let Some((_, pages)) = base else { break };
            if tail.versions.len() == keys.len() || tail.add_base(archive, &pages, keys).await? {
                break;
            }
            if let Some(segment) = earlier {
                tail.add_segment(segment, keys);
            }
        }
        Ok(tail)
    }

    fn observe(&mut self, time: Time, revision: u64) {
        if self.end.is_none_or(|(_, last)| last < revision) {
            self.end = Some((time, revision));
        }
    }

    fn add_segment(&mut self, segment: Segment, keys: &[Key]) {
        self.observe(segment.head.time, segment.head.last);
        for event in segment.events.into_iter().rev() {
            let Ok(envelope) = decode::<Envelope>(&event.envelope) else {
                continue;
            };
            if let EventKind::Restored { before, .. } = envelope.happened {
                self.restored_from.push(before);
            }
            for (key, object) in versions(&envelope, event.bodies, |key| keys.contains(key)) {
                self.versions.entry(key).or_insert(object);
            }
        }
    }

    /// False: the base is incomplete or damaged, so earlier files are needed.
    async fn add_base(
        &mut self,
        archive: &Archive,
        pages: &BTreeMap<u32, StoredFile>,
        keys: &[Key],
    ) -> Result<bool, ArchiveError> {
        let mut is_whole = false;
        // Hidden objects sort last.
        for file in pages.values().rev() {
            let page = match read_page(archive, file).await {
                Err(ArchiveError::File { .. }) => return Ok(false),
                page => page?,
            };
            let head = page.head;
            is_whole |= head.next.is_none() && head.page as usize + 1 == pages.len();
            if !is_whole {
                break;
            }
            self.observe(head.beginning.clock, head.beginning.revision);
            for object in page.objects.into_iter().filter(|it| keys.contains(&it.key)) {
                self.versions
                    .entry(object.key.clone())
                    .or_insert(Some(object));
            }
            if self.versions.len() == keys.len() {
                break;
            }
        }
        Ok(is_whole)
    }
}

/// The versions of hidden objects that an event wrote. None is a removal.
pub(super) fn versions(
    event: &Envelope,
    bodies: eventstore::Bodies,
    is_wanted: impl Fn(&Key) -> bool,
) -> Vec<(Key, Option<Object>)> {
    let (mut bodies, mut found) = (bodies.into_iter(), Vec::new());
    for change in event.happened.changes() {
        let body = change.hash.and_then(|_| bodies.next().flatten());
        if !is_wanted(&change.key) {
            continue;
        }
        let stamps = Stamps {
            uid: change.uid,
            revision: change.revision,
            created: change.created,
            deletion: change.deletion,
        };
        let object =
            body.map(|(salt, body)| Object::stamp(change.key.clone(), &body, stamps, salt));
        if object.as_ref().map(|object| object.hash) == change.hash {
            found.push((change.key.clone(), object));
        }
    }
    found
}
