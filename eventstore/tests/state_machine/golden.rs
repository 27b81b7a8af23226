//! Pins the bytes of format 1, because existing logs, histories and snapshots must stay readable.
//!
//! Each type has a file, with one line per value: its name, a space and its bytes. `RECKON_REWRITE_GOLDEN=1` rewrites the files.
//! Check the diff: a changed line breaks the format, and needs a new format number instead. A new line is a new variant, which
//! belongs at the end of its enum.

use crate::builders::*;
use eventstore::*;
use serde::{Serialize, de::DeserializeOwned};
use std::assert_matches;
use std::fmt::{Debug, Write};
use uuid::Uuid;

fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(file: &str, values: Vec<(&str, T)>) {
    let path = format!(
        "{}/tests/golden/{file}-{}",
        env!("CARGO_MANIFEST_DIR"),
        codec_format()
    );
    let mut lines = String::new();
    for (name, value) in &values {
        lines.push_str(name);
        lines.push(' ');
        for byte in encode(value) {
            write!(lines, "{byte:02x}").unwrap();
        }
        lines.push('\n');
    }
    if std::env::var_os("RECKON_REWRITE_GOLDEN").is_some() {
        std::fs::write(&path, &lines).unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(lines, golden, "{path}");
    for ((name, value), line) in values.iter().zip(golden.lines()) {
        let hex = line.split_once(' ').unwrap().1;
        let bytes: Vec<u8> = (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
            .collect();
        assert_eq!(decode::<T>(&bytes).unwrap(), *value, "{name}");
        assert_eq!(decode_shared::<T>(&bytes.into()).unwrap(), *value, "{name}");
    }
}

/// The format version, which is the second byte of every encoded value.
fn codec_format() -> u8 {
    encode(&())[1]
}

fn commands() -> Vec<(&'static str, Command)> {
    let a = map("a");
    vec![
        (
            "found",
            Command::Bootstrap {
                cluster: CLUSTER,
                level: 1,
            },
        ),
        (
            "objects",
            Command::Objects(vec![put(&a, "1"), delete(&a, "2", 30), remove(&a)]),
        ),
        ("round", Command::Round(round())),
        (
            "open-session",
            Command::OpenSession {
                node: "n1".into(),
                server: "server-1".into(),
            },
        ),
        (
            "lose-session",
            Command::LoseSession {
                node: "n1".into(),
                epoch: 300,
            },
        ),
        ("raise-level", Command::RaiseVersion { level: 2 }),
        ("prune", Command::Prune(horizons())),
        (
            "hold",
            Command::Hold {
                name: "audit".into(),
                revision: 300,
            },
        ),
        (
            "release",
            Command::Release {
                name: "audit".into(),
            },
        ),
        (
            "restored",
            Command::Restored {
                cluster: Uuid::from_u128(7),
                gap: 1_000_000,
                at: 300,
            },
        ),
        (
            "digested-round",
            Command::DigestedRound(round(), round_digest()),
        ),
        (
            "create-with-uid",
            Command::Objects(vec![Change {
                key: a.clone(),
                what: Mutation::Create {
                    body: body(&a, "1"),
                    uid: Uuid::from_u128(7),
                },
            }]),
        ),
    ]
}

fn round() -> Round {
    Round {
        world: 7,
        clock: START,
        decided: vec![("deployment".into(), map("a"))],
        logic: 3,
    }
}

fn round_digest() -> RoundDigest {
    RoundDigest {
        all: Digest([7; 32]),
        decisions: vec![DecisionRecord {
            woken_by: 300,
            digest: 70_000,
        }],
    }
}

fn horizons() -> Horizons {
    Horizons {
        all: 300,
        resources: vec![("events".into(), 70_000)],
    }
}

fn actors() -> Vec<(&'static str, Actor)> {
    let impersonated = Actor::User {
        user: "bob".into(),
        groups: vec![],
        impersonator: Some("ann".into()),
        client: "helm".into(),
        address: "[::1]:1".into(),
    };
    vec![
        ("by-user", user()),
        ("by-impersonator", impersonated),
        (
            "by-reconciler",
            Actor::Reconciler {
                name: "scheduler".into(),
                term: 70_000,
            },
        ),
        (
            "by-agent",
            Actor::Agent {
                node: "n1".into(),
                epoch: 9,
            },
        ),
        ("by-server", server()),
    ]
}

fn intents() -> Vec<(&'static str, Intent)> {
    vec![
        ("to-create", Intent::Create),
        ("to-update", Intent::Update),
        (
            "to-patch",
            Intent::Patch {
                kind: "merge".into(),
            },
        ),
        (
            "to-apply",
            Intent::Apply {
                manager: "kubectl".into(),
                force: true,
            },
        ),
        (
            "to-delete",
            Intent::Delete {
                grace_s: Some(30),
                propagation: "Background".into(),
            },
        ),
        ("to-delete-collection", Intent::DeleteCollection),
        ("to-status", Intent::Status),
        ("to-scale", Intent::Scale { from: 3, to: 10 }),
        (
            "to-bind",
            Intent::Bind {
                node: "n1".into(),
                reason: "most room".into(),
            },
        ),
        (
            "to-evict",
            Intent::Evict {
                reason: "taint".into(),
            },
        ),
        (
            "to-taint",
            Intent::Taint {
                reason: "session lost".into(),
            },
        ),
        (
            "to-collect",
            Intent::Collect {
                owner: "apps/deployments/default/web".into(),
            },
        ),
        (
            "to-remove",
            Intent::Remove {
                reason: "finalized".into(),
            },
        ),
        (
            "to-reconcile",
            Intent::Reconcile {
                what: "roll out revision 3".into(),
            },
        ),
        ("to-session", Intent::Session),
        ("to-round", Intent::Round),
        ("to-found", Intent::Bootstrap),
        ("to-prune", Intent::Prune),
        ("to-hold", Intent::Hold),
        ("to-release", Intent::Release),
        ("to-restore", Intent::Restore { at: 300 }),
    ]
}

fn expected() -> [(&'static str, Expected); 4] {
    [
        ("absent", Expected::Absent),
        ("revision", Expected::Revision(300)),
        ("uid", Expected::Uid(CLUSTER)),
        ("living", Expected::NotTerminating),
    ]
}

fn proposals() -> Vec<(&'static str, Proposal)> {
    let nothing = || proposal(2, Command::Objects(vec![]));
    let mut all = Vec::new();
    all.extend(commands().into_iter().map(|(name, command)| {
        (
            name,
            Proposal {
                command,
                ..nothing()
            },
        )
    }));
    all.extend(
        actors()
            .into_iter()
            .map(|(name, actor)| (name, Proposal { actor, ..nothing() })),
    );
    all.extend(intents().into_iter().map(|(name, intent)| {
        (
            name,
            Proposal {
                intent,
                ..nothing()
            },
        )
    }));
    all.extend(expected().map(|(name, is)| (name, expecting(nothing(), &map("a"), is))));
    let cause = Cause::new(7, 6);
    all.push((
        "caused",
        Proposal {
            cause,
            first_sent: 70_000,
            id: ProposalId {
                attempt: 3,
                ..id(2)
            },
            ..nothing()
        },
    ));
    let author = eventstore::Mirrored {
        certainty: eventstore::Certainty::Exact,
        is_component: true,
        user: "bob".into(),
        groups: vec!["dev".into()],
        impersonator: Some("ann".into()),
        client: "helm".into(),
        address: "::1".into(),
        source_version: "41".into(),
    };
    let what = Mutation::Copy {
        body: body(&map("a"), "1"),
        uid: Uuid::from_u128(7),
        created: START,
        deletion: Some(eventstore::Deletion {
            at: START,
            grace_s: 3,
        }),
    };
    let copy = proposal(
        2,
        Command::Objects(vec![Change {
            key: map("a"),
            what,
        }]),
    );
    all.push((
        "mirrored",
        Proposal {
            actor: Actor::Mirrored(author.into()),
            intent: Intent::Listed { is_first: true },
            ..copy
        },
    ));
    all
}

fn envelopes() -> Vec<(&'static str, Envelope)> {
    let mut log = Log::bootstrapped();
    log.propose(with_actor(
        proposal(
            90,
            Command::OpenSession {
                node: "n1".into(),
                server: "server-1".into(),
            },
        ),
        server(),
    ));
    let lost = Command::LoseSession {
        node: "n1".into(),
        epoch: 2,
    };
    let objects = commands().remove(1).1;
    let round = commands().remove(2).1;
    let mut envelopes = Vec::new();
    let mut fresh = Log {
        state: State::default(),
        term: 1,
        clock: START,
    };
    envelopes.push((
        "founded",
        fresh.apply(vec![bootstrap()]).events[0].0.envelope.clone(),
    ));
    for (number, (name, command)) in [
        ("objects", objects),
        ("round", round),
        ("session-lost", lost),
        ("session-opened", commands().remove(3).1),
    ]
    .into_iter()
    .enumerate()
    {
        let applied = log.apply(vec![proposal(100 + number as u128, command)]);
        envelopes.push((name, applied.events[0].0.envelope.clone()));
    }
    for (name, happened) in [
        ("level-raised", EventKind::VersionRaised { level: 2 }),
        ("pruned", EventKind::Pruned(horizons())),
        (
            "held",
            EventKind::Held {
                name: "audit".into(),
                revision: 300,
            },
        ),
        (
            "released",
            EventKind::Released {
                name: "audit".into(),
                revision: 300,
            },
        ),
        (
            "restored",
            EventKind::Restored {
                before: Uuid::from_u128(7),
                digest: Digest([7; 32]),
                cluster: Uuid::from_u128(8),
                gap: 1_000_000,
                at: 300,
            },
        ),
        (
            "digested-round",
            EventKind::DigestedRound(self::round(), round_digest()),
        ),
    ] {
        let envelope = envelopes[0].1.clone();
        envelopes.push((
            name,
            Envelope {
                happened,
                ..envelope
            },
        ));
    }
    envelopes
}

fn records() -> Vec<(&'static str, OutcomeRecord)> {
    let a = map("a");
    let rejections = [
        (
            "expectation",
            Rejection::Expectation {
                key: a.clone(),
                expected: Expected::Revision(7),
                current: Some(8),
            },
        ),
        (
            "expectation-absent",
            Rejection::Expectation {
                key: a,
                expected: Expected::NotTerminating,
                current: None,
            },
        ),
        ("too-old", Rejection::TooOld { first_sent: 7 }),
        (
            "other-term",
            Rejection::OtherTerm {
                decided: 1,
                applied: 2,
            },
        ),
        (
            "fenced",
            Rejection::Fenced {
                node: "n1".into(),
                epoch: 7,
            },
        ),
        (
            "not-now",
            Rejection::NotNow("the cluster is founded already".into()),
        ),
    ];
    let keep = |outcome| OutcomeRecord {
        sequence: 70_000,
        index: 300,
        id: id(7),
        outcome,
    };
    let mut records = vec![("accepted", keep(Outcome::Accepted { first: 7, last: 9 }))];
    records.extend(
        rejections.map(|(name, rejection)| (name, keep(Outcome::Rejected(Box::new(rejection))))),
    );
    records
}

#[test]
fn proposal_format() {
    check("proposal", proposals());
}

#[test]
fn entry_format() {
    let entry = Entry {
        clock: START,
        proposals: proposals()
            .into_iter()
            .take(2)
            .map(|(_, proposal)| proposal)
            .collect(),
    };
    // The leader builds an entry from already encoded proposals.
    let encoded: Vec<Vec<u8>> = entry.proposals.iter().map(encode).collect();
    assert_eq!(Entry::join(START, &encoded), encode(&entry));
    check(
        "entry",
        vec![
            (
                "empty",
                Entry {
                    clock: Time::from_ms(-1),
                    proposals: vec![],
                },
            ),
            ("two", entry),
        ],
    );
}

#[test]
fn envelope_format() {
    check("envelope", envelopes());
}

#[test]
fn outcome_record_format() {
    check("kept", records());
}

/// The expected digests were computed independently. If they change, no existing history verifies.
#[test]
fn digests() {
    let body = body(&map("a"), "1");
    let salt = Salt([7; 16]).of_change(2);
    for (what, digest, want) in [
        (
            "chain",
            Digest::default().chain(b"envelope"),
            "8666eaed13780111",
        ),
        ("body", Digest::of_body(salt, &body), "4345a73d05fd3c8d"),
        ("parts", Digest::of(&[b"ab", b"c"]), "601d5476e2ccfe2c"),
    ] {
        assert_eq!(&digest.to_string()[..16], want, "{what}");
    }
    assert_ne!(Digest::of(&[b"ab", b"c"]), Digest::of(&[b"a", b"bc"]));
}

#[test]
fn invalid_encodings_are_errors() {
    let good = encode(&id(7));
    let mut longer = good.clone();
    longer.push(0);
    let mut newer = good.clone();
    newer[1] = 2;
    for (bytes, want) in [
        (&b""[..], "empty"),
        (&[0xd7], "empty"),
        (b"{}", "invalid magic byte 0x7b"),
        (
            &newer,
            "format 2 is newer than this binary supports (1): upgrade this server",
        ),
        (&longer, "1 trailing bytes after the value"),
    ] {
        assert_eq!(decode::<ProposalId>(bytes).unwrap_err().to_string(), want);
    }
    assert_matches!(
        decode::<ProposalId>(&good[..good.len() - 1]),
        Err(CodecError::Decode(_))
    );
    // A length above the limit is refused before any allocation.
    let claims = [&good[..2], &[253, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 0]].concat();
    assert_matches!(decode::<Vec<u8>>(&claims), Err(CodecError::Decode(_)));
}

#[test]
fn only_decode_shared_borrows_bodies() {
    for (head, tail) in [("head", "tail"), ("", "tail"), ("head", ""), ("", "")] {
        let body = Body {
            head: head.into(),
            tail: tail.into(),
        };
        let bytes = bytes::Bytes::from(encode(&body));
        let shared: Body = decode_shared(&bytes).unwrap();
        let copied: Body = decode(&bytes).unwrap();
        assert_eq!((&shared, &copied), (&body, &body));
        assert_eq!(bytes.is_unique(), body.is_empty(), "{body:?}");
        drop(shared);
        assert!(bytes.is_unique(), "{body:?}");
        assert!(decode_shared::<Body>(&bytes.slice(..bytes.len() - 1)).is_err());
        assert!(bytes.is_unique(), "{body:?}, after an error");
    }
}
