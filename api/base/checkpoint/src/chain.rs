//! Recomputes the digest chain up to a checkpoint, from events that an untrusted server hands out.
//!
//! If history was pruned, the chain starts from a digest that the server claims. That is safe: no other start and no other events lead
//! to the signed digest. It only leaves the events before the start unproven.
//!
//! Revisions may have no event, because renewals of Leases expire. They are not in the chain, so any other missing event changes the digest.

use base64::{Engine, engine::general_purpose::STANDARD};
use eventstore::{Digest, Envelope, decode};
use protocol::{ChainPage, Checkpoint};

/// The events that are proven to be those that were there when the checkpoint was signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The first revision of the first of them. The last is the checkpoint's.
    pub first: u64,
    pub events: u64,
}

#[derive(Default)]
pub struct Recomputed {
    first: u64,
    /// The last revision so far; 0 before the first event.
    pub revision: u64,
    digest: Digest,
    events: u64,
    /// The first revision without an event.
    gap: Option<u64>,
}

impl Recomputed {
    /// Adds a page's events up to revision `to`. False if no further page is needed, or there is none.
    pub fn add(&mut self, page: &ChainPage, to: u64) -> Result<bool, String> {
        let bytes = |text: &str| STANDARD.decode(text).map_err(|error| error.to_string());
        if self.events == 0 {
            let before = bytes(&page.before)?.try_into();
            self.digest = Digest(before.map_err(|_| "a digest must have 32 bytes")?);
        }
        for event in &page.events {
            let encoded = bytes(event)?;
            let event: Envelope = decode(&encoded).map_err(|error| error.to_string())?;
            if self.events > 0 && self.revision < to && event.first > self.revision + 1 {
                self.gap.get_or_insert(self.revision + 1);
                self.revision = to.min(event.first - 1);
            }
            if event.last > to {
                return Ok(false);
            }
            if self.events == 0 {
                self.first = event.first;
            } else if event.first != self.revision + 1 || event.last < event.first {
                return Err(format!("revision {} is missing", self.revision + 1));
            }
            (self.revision, self.digest) = (event.last, event.chain(self.digest, &encoded));
            self.events += 1;
        }
        Ok(!page.events.is_empty() && self.revision < to)
    }

    pub fn prove(&self, checkpoint: &Checkpoint) -> Result<Proof, String> {
        let proof = Proof {
            first: self.first,
            events: self.events,
        };
        let checked = proof.check(checkpoint, self.revision, self.digest);
        checked.map_err(|why| match self.gap {
            Some(gap) => {
                format!("{why}; revision {gap} is missing, which only an expired renewal may be")
            }
            None => why,
        })
    }
}

impl Proof {
    /// `digest` was recomputed over the proof's events, which end at `revision`.
    pub fn check(self, signed: &Checkpoint, revision: u64, digest: Digest) -> Result<Self, String> {
        let wanted = signed.revision;
        if self.events == 0 {
            return Err(format!(
                "no event up to revision {wanted} is retained, so nothing can be proven; verify against a backup that has them"
            ));
        }
        if revision != wanted {
            return Err(format!(
                "no event ends at revision {wanted}: history was truncated, rewritten or restored from an earlier revision"
            ));
        }
        if digest.to_string() != signed.digest {
            return Err(format!(
                "history was rewritten, or is another cluster's: its digest at revision {wanted} is {digest}, and the checkpoint has {}",
                signed.digest
            ));
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{Actor, Cause, EventKind, Intent, Position, ProposalId, Time, encode};
    use serde_json::json;

    fn event(revision: u64, by: &str) -> Vec<u8> {
        let envelope = Envelope {
            first: revision,
            last: revision,
            position: Position::default(),
            slot: 0,
            time: Time::default(),
            id: ProposalId {
                uuid: uuid::Uuid::nil(),
                attempt: 0,
            },
            actor: Actor::Server { name: by.into() },
            cause: Cause::default(),
            intent: Intent::Prune,
            happened: EventKind::VersionRaised { level: 1 },
        };
        encode(&envelope).to_vec()
    }

    #[test]
    fn only_the_signed_history_is_proven() {
        let digest = |to| (1..=to).fold(Digest::default(), |it, at| it.chain(&event(at, "a")));
        let checkpoint = json!({
            "format": "", "cluster": uuid::Uuid::nil(), "revision": 3, "digest": digest(3).to_string(), "time": "", "algorithm": "",
            "signature": "", "certificates": [],
        });
        let checkpoint: Checkpoint = serde_json::from_value(checkpoint).unwrap();
        // The revision before the first event; each event's actor, or a space for none; the first proven revision or the error.
        for (start, actors, expected) in [
            (0, "aaa", Ok(1)),
            (0, "aaab", Ok(1)),
            (2, "aa", Ok(3)),
            (3, "a", Err("nothing can be proven")),
            (0, "aba", Err("was rewritten")),
            (1, "ba", Err("was rewritten")),
            (0, "a a", Err("revision 2 is missing")),
            (0, "aa", Err("truncated")),
        ] {
            let events = actors.chars().zip(start + 1..).filter(|(by, _)| *by != ' ');
            let page = ChainPage {
                before: STANDARD.encode(digest(start).0),
                events: Vec::from_iter(
                    events.map(|(by, at)| STANDARD.encode(event(at, &by.to_string()))),
                ),
            };
            let mut chain = Recomputed::default();
            match (
                chain.add(&page, 3).and_then(|_| chain.prove(&checkpoint)),
                expected,
            ) {
                (Ok(proof), Ok(first)) => assert_eq!(proof.first, first, "{actors}"),
                (Err(error), Err(part)) => assert!(error.contains(part), "{actors}: {error}"),
                (found, _) => panic!("{actors}: {found:?}"),
            }
        }
    }
}
