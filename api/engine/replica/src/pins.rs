//! Pins keep compaction from passing the revision that a backup is reading.
//!
//! Each read renews its pin on the leader, which alone moves horizons. Pins are in memory and expire, so an abandoned backup holds nothing
//! for long. To keep history permanently there are holds.

use crate::Replica;
use bytes::Bytes;
use eventstore_disk::ReadError;
use eventstore_disk::backup::{BaseHead, Continue, SegmentHead};
use seams::{Refusal, RefusalCode};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};

/// The peer RPC that pins history from a revision on: eight bytes, little endian.
pub const METHOD_PIN: &str = "pin";

/// A pin's lifetime. It must cover uploading one page to an object store, which happens before the next read renews the pin.
const PIN_TTL: Duration = Duration::from_secs(60);
/// Beyond this limit the highest revisions are dropped, because a horizon reaches them last.
const PINS_MAX: usize = 1_024;
/// The leader answers only after any horizon change in flight is applied.
const RPC_TIMEOUT: Duration = Duration::from_secs(12);

/// The pinned revisions, each with its expiry time.
#[derive(Default)]
pub struct Expiries {
    readers: BTreeMap<u64, Instant>,
    /// The archiver has a single pin, which moves. A trail of pins would keep a minute of writes, which may exceed the size bound.
    archiver: Option<(u64, Instant, Reads)>,
}

/// What the archiver is about to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reads {
    Base,
    Events,
}

#[derive(Default)]
pub struct Pins(Mutex<Expiries>);

impl Pins {
    /// Compaction holds this lock until its new horizon is applied, so a later pin is either already before the horizon or respected.
    pub async fn lock(&self) -> MutexGuard<'_, Expiries> {
        self.0.lock().await
    }

    async fn put(&self, revision: u64) {
        let mut expiries = self.lock().await;
        let (pins, now) = (&mut expiries.readers, Instant::now());
        pins.retain(|_, until| *until > now);
        pins.insert(revision, now + PIN_TTL);
        while pins.len() > PINS_MAX {
            pins.pop_last();
        }
    }

    /// Moves the pin of this server's archiver.
    pub async fn move_archiver(&self, revision: u64, reads: Reads) {
        self.lock().await.archiver = Some((revision, Instant::now() + PIN_TTL, reads));
    }
}

/// The oldest revision with an unexpired pin. No horizon may advance past it.
pub fn floor(pins: &Expiries) -> Option<u64> {
    oldest(pins, |_| true)
}

/// The same for the horizon of renewals. The archive's events need none, so a failing archive does not keep them.
pub fn floor_of_renewals(pins: &Expiries) -> Option<u64> {
    oldest(pins, |reads| reads == Reads::Base)
}

fn oldest(pins: &Expiries, counts: impl Fn(Reads) -> bool) -> Option<u64> {
    let now = Instant::now();
    let archiver = pins.archiver.filter(|(.., reads)| counts(*reads));
    let readers = pins.readers.iter().map(|(at, until)| (*at, *until));
    let all = readers.chain(archiver.map(|(at, until, _)| (at, until)));
    all.filter(|(_, until)| *until > now)
        .map(|(at, _)| at)
        .min()
}

/// Pins and reads a page of a base from this server's store; the first page if `from` is `None`.
pub async fn base_page(
    replica: &Replica,
    from: Option<Continue>,
) -> Result<Option<(BaseHead, Vec<u8>)>, ReadError> {
    pin_base(replica, from.as_ref()).await;
    seams::blocking(|| replica.store().base_page(from))
}

/// Pins a base's revision. Call it before reading each page.
pub async fn pin_base(replica: &Replica, from: Option<&Continue>) {
    pin(replica, base_revision(replica, from)).await;
}

/// The revision of the base that a page belongs to.
pub fn base_revision(replica: &Replica, from: Option<&Continue>) -> u64 {
    from.map_or_else(|| replica.store().horizon(), |from| from.revision)
}

/// Pins a revision and reads the segment after it from this server's store.
pub async fn segment_after(
    replica: &Replica,
    after: u64,
    max_bytes: usize,
) -> Result<Option<(SegmentHead, Vec<u8>)>, ReadError> {
    pin(replica, after).await;
    replica.store().segment_after(after, max_bytes)
}

/// Pins a revision on the leader, as a best effort. Without a leader no horizon moves anyway. If the call fails, the
/// backup's reads fail once the revision is pruned.
pub async fn pin(replica: &Replica, revision: u64) {
    let Some((_, leader)) = replica.node().term_and_leader() else {
        return;
    };
    if leader.id == replica.node().id() {
        drop(timeout(RPC_TIMEOUT, replica.pins().put(revision)).await);
        return;
    }
    let body = Bytes::copy_from_slice(&revision.to_le_bytes());
    let call = replica.node().call(&leader, METHOD_PIN, body, RPC_TIMEOUT);
    if let Err(error) = call.await {
        tracing::debug!(%error, revision, "failed to pin a revision on the leader for a backup");
    }
}

/// The leader's handler of the pin RPC.
pub async fn answer(replica: &Replica, body: &[u8]) -> Result<Bytes, Refusal> {
    let no_revision = |_| Refusal::new(RefusalCode::Invalid, "expected a revision of eight bytes");
    let revision = u64::from_le_bytes(body.try_into().map_err(no_revision)?);
    replica.pins().put(revision).await;
    Ok(Bytes::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pin_expires_unless_renewed() {
        let pins = Pins::default();
        let floor = async |pins: &Pins| floor(&*pins.lock().await);
        assert_eq!(floor(&pins).await, None);
        pins.put(10).await;
        tokio::time::advance(PIN_TTL / 2).await;
        pins.put(7).await;
        pins.put(20).await;
        assert_eq!(floor(&pins).await, Some(7));
        pins.put(10).await;
        tokio::time::advance(PIN_TTL / 2).await;
        pins.put(10).await;
        assert_eq!(floor(&pins).await, Some(7));
        tokio::time::advance(PIN_TTL / 2).await;
        assert_eq!(floor(&pins).await, Some(10));
        tokio::time::advance(PIN_TTL / 2).await;
        assert_eq!(floor(&pins).await, None);
        for revision in 0..2 * PINS_MAX as u64 {
            pins.put(revision).await;
        }
        assert_eq!(floor(&pins).await, Some(0));
        assert_eq!(pins.lock().await.readers.len(), PINS_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn archivers_pin_moves_and_keeps_renewals_only_for_a_base() {
        let pins = Pins::default();
        pins.put(50).await;
        for (revision, reads, expected) in [
            (10, Reads::Base, (10, 10)),
            (20, Reads::Events, (20, 50)),
            (90, Reads::Events, (50, 50)),
        ] {
            pins.move_archiver(revision, reads).await;
            let held = pins.lock().await;
            assert_eq!(floor(&held).zip(floor_of_renewals(&held)), Some(expected));
        }
        tokio::time::advance(PIN_TTL).await;
        assert_eq!(floor(&*pins.lock().await), None);
    }
}
