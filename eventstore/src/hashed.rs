//! The salts and hashes of an entry's bodies, made together.
//!
//! One SHA-256 can't be made faster by wide registers, for each round needs the one before; several side by side can, one in each lane
//! (Gueron and Krasnov, "Simultaneous Hashing of Multiple Messages", 2012). Every server hashes every body, so apply does that for a whole
//! entry before it looks at a proposal. The hashes are the same however they are made, and so nothing here may change what apply does.

use crate::{Body, Digest, Proposal, Salt, What};
use std::cmp::Reverse;
use tape_sha256::{Message, hash_messages, lane_width};

/// Fewer bodies are hashed one by one.
const BODIES_MIN: usize = 4;

/// A body's salt, and what the chain covers it by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hashed {
    pub salt: Salt,
    pub hash: Digest,
}

impl Hashed {
    pub fn of(salt: Salt, body: &Body) -> Self {
        let hash = Digest::of_body(salt, body);
        Self { salt, hash }
    }
}

/// What is hashed of an entry's bodies ahead of apply: those that fill the lanes. The others are hashed if their proposal is accepted.
#[derive(Default)]
pub(crate) struct Ahead {
    /// For each change of the entry, in order.
    changes: Vec<Option<Hashed>>,
    /// Where those of each proposal begin.
    begins: Vec<usize>,
}

/// A change that has a body.
struct Put<'a> {
    /// Among the entry's changes.
    place: usize,
    salt_message: [u8; 36],
    body: &'a Body,
}

impl Ahead {
    pub fn of(proposals: &[Proposal]) -> Self {
        if has_sha_instructions() {
            return Self::default();
        }
        Self::in_lanes(proposals)
    }

    fn in_lanes(proposals: &[Proposal]) -> Self {
        let count: usize = proposals.iter().map(|one| one.act.changes().len()).sum();
        if count < BODIES_MIN || !has_lanes() {
            return Self::default();
        }
        let mut begins = Vec::with_capacity(proposals.len());
        let mut puts = Vec::with_capacity(count);
        let mut place = 0;
        for proposal in proposals {
            begins.push(place);
            for (index, change) in proposal.act.changes().iter().enumerate() {
                if let What::Put { body, .. } = &change.what {
                    let salt_message = proposal.salt.message_of_change(index as u32);
                    puts.push(Put {
                        place,
                        salt_message,
                        body,
                    });
                }
                place += 1;
            }
        }
        let lanes = lane_width();
        puts.sort_by_key(|put| Reverse(put.body.len()));
        let mut changes = vec![None; count];
        for pass in puts.chunks(lanes).filter(|pass| pays(pass, lanes)) {
            for (put, hashed) in pass.iter().zip(together(pass)) {
                changes[put.place] = Some(hashed);
            }
        }
        Self { changes, begins }
    }

    /// Of the changes of the entry's proposal with this number, and maybe of later ones behind them.
    pub fn of_slot(&self, slot: usize) -> &[Option<Hashed>] {
        self.begins.get(slot).map_or(&[], |at| &self.changes[*at..])
    }
}

/// Whether the library may be called: it is built for AVX2, and does not ask.
fn has_lanes() -> bool {
    #[cfg(target_arch = "x86_64")]
    return is_x86_feature_detected!("avx2");
    #[cfg(not(target_arch = "x86_64"))]
    false
}

/// With them bodies are hashed one by one: lanes were measured only on a processor without.
fn has_sha_instructions() -> bool {
    #[cfg(target_arch = "x86_64")]
    return is_x86_feature_detected!("sha");
    #[cfg(not(target_arch = "x86_64"))]
    false
}

/// A pass takes as long as its longest body, which is the first, does in all lanes: half of that has to be of use.
fn pays(pass: &[Put<'_>], lanes: usize) -> bool {
    let bytes: usize = pass.iter().map(|put| put.body.len()).sum();
    pass.len() >= BODIES_MIN && 2 * bytes >= pass[0].body.len() * lanes
}

fn together(pass: &[Put<'_>]) -> impl Iterator<Item = Hashed> {
    let salts = hashes(pass.iter().map(|put| Message::new(&put.salt_message)));
    let salts: Vec<Salt> = salts.into_iter().map(Salt::from_hash).collect();
    // Of a message's parts the library reads only the second where it lies, and copies the others block by block: so that is the tail.
    let head = |(put, salt): (&Put<'_>, &Salt)| [&salt.0[..], &put.body.head].concat();
    let heads: Vec<_> = pass.iter().zip(&salts).map(head).collect();
    let bodies = pass.iter().zip(&heads);
    let bodies = hashes(bodies.map(|(put, head)| Message::prefixed(head, &put.body.tail)));
    let hashed = salts.into_iter().zip(bodies.into_iter().map(Digest));
    hashed.map(|(salt, hash)| Hashed { salt, hash })
}

fn hashes<'a>(messages: impl Iterator<Item = Message<'a>>) -> Vec<[u8; 32]> {
    let messages: Vec<_> = messages.collect();
    let mut hashes = vec![[0; 32]; messages.len()];
    hash_messages(&messages, &mut hashes);
    hashes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Act, Actor, Cause, Change, Intent, Key, ProposalId};

    /// Also where apply would not ask for them, as on a processor with SHA instructions.
    #[test]
    fn lanes_give_what_each_body_gives_alone() {
        let body = |len: usize| Body {
            head: vec![1; len % 70].into(),
            tail: (0..len).map(|at| at as u8).collect(),
        };
        let change = |what| Change {
            key: Key::new("configmaps", "default", "a"),
            what,
        };
        let proposal = |number: usize| Proposal {
            id: ProposalId {
                uuid: uuid::Uuid::nil(),
                attempt: 0,
            },
            actor: Actor::Server { name: "a".into() },
            cause: Cause::default(),
            intent: Intent::Update,
            first_sent: 0,
            salt: Salt([number as u8; 16]),
            expectations: Vec::new(),
            act: Act::Objects(vec![
                change(What::Remove),
                change(What::Put {
                    body: body(200 + number),
                    delete_grace_s: None,
                }),
            ]),
        };
        let proposals: Vec<_> = (0..200).map(proposal).collect();
        let ahead = Ahead::in_lanes(&proposals);
        if !has_lanes() {
            assert_eq!(ahead.of_slot(0), []);
            return;
        }
        for (slot, proposal) in proposals.iter().enumerate() {
            let alone = Hashed::of(proposal.salt.of_change(1), &body(200 + slot));
            assert_eq!(ahead.of_slot(slot)[..2], [None, Some(alone)], "{slot}");
        }
    }

    #[test]
    fn a_pass_is_made_where_half_of_it_is_of_use() {
        // lengths of the bodies, lanes; whether they are hashed together
        for (lengths, lanes, expected) in [
            (&[100, 100, 100][..], 4, false),
            (&[100, 100, 100, 100], 4, true),
            (&[100, 100, 100, 100], 8, true),
            (&[100, 100, 100, 99], 8, false),
            (&[9_000, 100, 100, 100, 100, 100, 100, 100], 8, false),
            (&[0, 0, 0, 0], 8, true),
        ] {
            let body = |len: &usize| Body {
                head: bytes::Bytes::new(),
                tail: vec![0; *len].into(),
            };
            let bodies: Vec<_> = lengths.iter().map(body).collect();
            let put = |body| Put {
                place: 0,
                salt_message: [0; 36],
                body,
            };
            let pass: Vec<_> = bodies.iter().map(put).collect();
            assert_eq!(pays(&pass, lanes), expected, "{lengths:?}, {lanes} lanes");
        }
    }
}
