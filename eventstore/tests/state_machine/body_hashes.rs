//! Apply gives each body the salt and the hash that the format defines, whatever its length and its place in the entry.

use crate::builders::*;
use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use eventstore::*;
use proptest::collection::vec;
use proptest::prelude::*;

/// The lengths of a body's head and tail, in bytes. `None` removes the object instead.
type Lengths = Option<(usize, usize)>;

fn noise(seed: usize, len: usize) -> Bytes {
    (0..len).map(|at| ((at + seed) * 131 % 251) as u8).collect()
}

fn proposal_of(number: usize, lengths: &[Lengths]) -> Proposal {
    let key = map(&number.to_string());
    let change = |(index, lengths): (usize, &Lengths)| Change {
        key: key.clone(),
        what: lengths.map_or(Mutation::Remove, |(head, tail)| Mutation::Put {
            body: Body {
                head: noise(number + index, head),
                tail: noise(number * 7 + index, tail),
            },
            delete_grace_s: None,
        }),
    };
    let changes = lengths.iter().enumerate().map(change).collect();
    objects(number as u128 + 10, changes)
}

/// Applies all proposals in one entry, mixed with a duplicate and a command without objects. Removals of absent objects are
/// rejected. Returns the number of bodies checked.
fn check(asked: &[Vec<Lengths>]) -> usize {
    let numbered = asked.iter().enumerate();
    let mut proposals: Vec<_> = numbered.map(|(at, one)| proposal_of(at, one)).collect();
    proposals.insert(1, proposals[0].clone());
    proposals.insert(1, proposal(2, Command::RaiseVersion { level: 2 }));
    let applied = Log::bootstrapped().apply(proposals.clone());
    let mut compared = 0;
    for (event, _) in &applied.events {
        let proposal = &proposals[event.envelope.slot as usize];
        let Command::Objects(changes) = &proposal.command else {
            continue;
        };
        for (index, (change, folded)) in (0_u32..).zip(changes.iter().zip(&event.objects)) {
            let Mutation::Put { body, .. } = &change.what else {
                continue;
            };
            let object = folded.after.as_ref().unwrap();
            let salt = &Digest::of(&[&proposal.salt.0, &index.to_be_bytes()]).0[..16];
            let hash = digest(&SHA256, &[salt, &body.head[..], &body.tail[..]].concat());
            let (slot, lengths) = (event.envelope.slot, (body.head.len(), body.tail.len()));
            assert_eq!(object.salt.0, salt, "{slot}.{index}");
            assert_eq!(object.hash.0, hash.as_ref(), "{slot}.{index}: {lengths:?}");
            compared += 1;
        }
    }
    compared
}

/// SHA-256 padding needs an extra block once the last block has 56 bytes.
#[test]
fn every_length_around_the_ends_of_blocks() {
    for head in [0, 1, 47, 48, 49, 112] {
        let each = |tail| vec![Some((head, tail))];
        let differing: Vec<_> = (0..300).map(each).collect();
        assert_eq!(check(&differing), 300);
        for tail in 0..200 {
            assert_eq!(check(&vec![each(tail); 17]), 17);
        }
    }
}

#[test]
fn one_long_body_among_short_ones() {
    let mut asked = vec![vec![Some((40, 900))]; 70];
    asked[33] = vec![Some((40, 1 << 20))];
    assert_eq!(check(&asked), 70);
}

proptest! {
    #[test]
    fn any_entry(asked in vec(vec(prop::option::weighted(0.9, (0..200_usize, 0..3_000_usize)), 1..5), 1..60)) {
        // A removal needs a put right before it, or its proposal is rejected.
        let accepted = |one: &&Vec<Lengths>| one[0].is_some() && one.windows(2).all(|two| two != [None, None]);
        let puts = asked.iter().filter(accepted).flatten().flatten().count();
        assert_eq!(check(&asked), puts);
    }
}
