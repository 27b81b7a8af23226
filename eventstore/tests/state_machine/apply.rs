//! Table tests of apply: given earlier proposals, the outcome of one more.

use crate::builders::*;
use eventstore::*;
use std::assert_matches;

/// The outcome as text.
fn describe(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Accepted { first, last } => format!("accepted {first}..={last}"),
        Outcome::Rejected(rejection) => rejection.to_string(),
    }
}

/// Bootstraps (revision 1), applies each `given` proposal in its own entry, and checks the outcome of `asked`.
fn check(name: &str, given: Vec<Proposal>, asked: Proposal, want: &str) {
    let mut log = Log::bootstrapped();
    for proposal in given {
        let outcome = log.propose(proposal);
        assert!(
            matches!(outcome, Outcome::Accepted { .. }),
            "{name}: given: {}",
            describe(&outcome)
        );
    }
    let before = log.state.view().clone();
    let applied = log.apply(vec![asked]);
    let after = log.state.view();
    assert_eq!(describe(&applied.outcomes[0].1), want, "{name}");
    let accepted = want.starts_with("accepted");
    assert_eq!(
        applied.events.len(),
        usize::from(accepted),
        "{name}: only an accepted proposal has an event"
    );
    if accepted {
        assert_eq!(
            after.digest,
            before.digest.chain(&applied.events[0].1),
            "{name}"
        );
    } else {
        assert_eq!(
            (after.revision, after.digest),
            (before.revision, before.digest),
            "{name}"
        );
        assert!(
            after.objects().eq(before.objects()) && after.sessions().eq(before.sessions()),
            "{name}: nothing changed"
        );
        let last_changes = |view: &View| {
            view.resources()
                .map(|each| (each.clone(), view.last_change(each)))
                .collect::<Vec<_>>()
        };
        assert_eq!(last_changes(after), last_changes(&before), "{name}");
    }
}

#[test]
fn expectations() {
    let (a, b) = (map("a"), map("b"));
    let made = || vec![objects(2, vec![put(&a, "1")])];
    let deleting = || {
        vec![
            objects(2, vec![put(&a, "1")]),
            objects(3, vec![delete(&a, "1", 30)]),
        ]
    };
    let uid = {
        let mut log = Log::bootstrapped();
        log.propose(made().remove(0));
        log.state.view().get(&a).unwrap().uid()
    };
    let ask = |is| expecting(objects(9, vec![put(&b, "2")]), &a, is);
    check(
        "expected absent, is absent",
        vec![],
        ask(Expected::Absent),
        "accepted 2..=2",
    );
    check(
        "expected absent, exists",
        made(),
        ask(Expected::Absent),
        "expected configmaps/default/a to be absent, but it is at revision 2",
    );
    check(
        "at its revision",
        made(),
        ask(Expected::Revision(2)),
        "accepted 3..=3",
    );
    check(
        "at another revision",
        made(),
        ask(Expected::Revision(1)),
        "expected configmaps/default/a to be at revision 1, but it is at revision 2",
    );
    check(
        "at a revision, and absent",
        vec![],
        ask(Expected::Revision(1)),
        "expected configmaps/default/a to be at revision 1, but it does not exist",
    );
    check(
        "with its uid",
        made(),
        ask(Expected::Uid(uid)),
        "accepted 3..=3",
    );
    check(
        "with another uid",
        made(),
        ask(Expected::Uid(CLUSTER)),
        &format!(
            "expected configmaps/default/a to be present with uid {CLUSTER}, but it is at revision 2"
        ),
    );
    check(
        "not terminating",
        made(),
        ask(Expected::NotTerminating),
        "accepted 3..=3",
    );
    check(
        "expected not terminating, is terminating",
        deleting(),
        ask(Expected::NotTerminating),
        "expected configmaps/default/a to be present and not terminating, but it is at revision 3",
    );
    check(
        "expected not terminating, is absent",
        vec![],
        ask(Expected::NotTerminating),
        "expected configmaps/default/a to be present and not terminating, but it does not exist",
    );
    check(
        "the second of two",
        made(),
        expecting(ask(Expected::NotTerminating), &b, Expected::NotTerminating),
        "expected configmaps/default/b to be present and not terminating, but it does not exist",
    );
    let claim = Key::new("~cluster-ips", "", "10.0.0.1");
    let service = |number| {
        expecting(
            objects(number, vec![put(&map("s"), ""), put(&claim, "")]),
            &claim,
            Expected::Absent,
        )
    };
    check("a claim", vec![], service(2), "accepted 2..=3");
    check(
        "a claim that is taken",
        vec![service(2)],
        service(3),
        "expected ~cluster-ips/10.0.0.1 to be absent, but it is at revision 3",
    );
}

#[test]
fn commands() {
    let (a, b) = (map("a"), map("b"));
    check(
        "several changes",
        vec![],
        objects(2, vec![put(&a, "1"), put(&b, "1"), put(&a, "2")]),
        "accepted 2..=4",
    );
    check(
        "no change still has a revision",
        vec![],
        objects(2, vec![]),
        "accepted 2..=2",
    );
    check(
        "removing",
        vec![objects(2, vec![put(&a, "1")])],
        objects(3, vec![remove(&a)]),
        "accepted 3..=3",
    );
    check(
        "removing what is absent",
        vec![],
        objects(2, vec![remove(&a)]),
        "configmaps/default/a is not there",
    );
    check(
        "all or nothing",
        vec![objects(2, vec![put(&a, "1")])],
        objects(3, vec![put(&a, "2"), put(&b, "2"), remove(&a), remove(&a)]),
        "configmaps/default/a is not there",
    );
    check(
        "a key with a NUL",
        vec![],
        objects(2, vec![put(&map("a\0b"), "")]),
        "configmaps/default/a\0b is no key",
    );
    check(
        "second bootstrap",
        vec![],
        Proposal {
            id: id(2),
            ..bootstrap()
        },
        "the cluster is founded already",
    );
    let raise =
        |number, level| with_actor(proposal(number, Command::RaiseVersion { level }), server());
    check(
        "raising to the current level",
        vec![],
        raise(2, 1),
        "the log is at that level already",
    );
    let hold = |number| {
        let command = Command::Hold {
            name: "audit".into(),
            revision: 1,
        };
        Proposal {
            intent: Intent::Hold,
            ..proposal(number, command)
        }
    };
    check(
        "a command that needs a higher level",
        vec![],
        hold(2),
        "the log is at level 1, this takes level 2: every server must be upgraded first",
    );
    check(
        "the same command at that level",
        vec![raise(2, 2)],
        hold(3),
        "accepted 3..=3",
    );
    check(
        "an intent that needs a higher level",
        vec![],
        Proposal {
            intent: Intent::Restore { at: 1 },
            ..objects(2, vec![put(&map("a"), "1")])
        },
        "the log is at level 1, this takes level 2: every server must be upgraded first",
    );
    let open = |number| {
        with_actor(
            proposal(
                number,
                Command::OpenSession {
                    node: "n".into(),
                    server: "s".into(),
                },
            ),
            server(),
        )
    };
    let lose = |number, epoch| {
        with_actor(
            proposal(
                number,
                Command::LoseSession {
                    node: "n".into(),
                    epoch,
                },
            ),
            server(),
        )
    };
    check("opening a session", vec![], open(2), "accepted 2..=2");
    check("opening it anew", vec![open(2)], open(3), "accepted 3..=3");
    check("losing it", vec![open(2)], lose(3, 2), "accepted 3..=3");
    check(
        "losing an older one",
        vec![open(2), open(3)],
        lose(4, 2),
        "that session is not open",
    );
    check(
        "losing it twice",
        vec![open(2), lose(3, 2)],
        lose(4, 2),
        "that session is not open",
    );
    check(
        "losing none",
        vec![],
        lose(2, 2),
        "that session is not open",
    );
    let round = Round {
        world: 1,
        clock: START,
        decided: vec![("deployment".into(), a)],
        logic: 1,
    };
    check(
        "a round",
        vec![],
        with_actor(
            proposal(2, Command::Round(round)),
            Actor::Reconciler {
                name: "round".into(),
                term: 1,
            },
        ),
        "accepted 2..=2",
    );
}

#[test]
fn a_round_with_a_digest_needs_level_4() {
    let mut log = Log::bootstrapped();
    let digested = |number| {
        let round = Round {
            world: 1,
            clock: START,
            decided: vec![],
            logic: 1,
        };
        proposal(
            number,
            Command::DigestedRound(round, RoundDigest::default()),
        )
    };
    log.propose(proposal(2, Command::RaiseVersion { level: 3 }));
    assert!(log.apply(vec![digested(3)]).events.is_empty());
    log.propose(proposal(4, Command::RaiseVersion { level: 4 }));
    let (event, _) = log.apply(vec![digested(5)]).events.remove(0);
    assert_matches!(event.envelope.happened.round(), Some((_, Some(_))));
    assert_eq!(log.state.view().round, event.revision());
}

#[test]
fn a_chosen_uid_needs_level_5_and_never_replaces_another() {
    let mut log = Log::bootstrapped();
    let key = Key::new("things", "", "a");
    let create = |number| {
        let what = Mutation::Create {
            body: body(&key, "value"),
            uid: uuid::Uuid::from_u128(number),
        };
        let key = key.clone();
        objects(number, vec![Change { key, what }])
    };
    log.propose(proposal(2, Command::RaiseVersion { level: 4 }));
    assert!(log.apply(vec![create(3)]).events.is_empty());
    log.propose(proposal(4, Command::RaiseVersion { level: 5 }));
    for number in [5, 6] {
        assert_eq!(log.apply(vec![create(number)]).events.len(), 1);
        assert_eq!(log.state.view().get(&key).unwrap().uid().as_u128(), 5);
    }
}

#[test]
fn a_copy_needs_level_7_and_keeps_its_stamps() {
    let mut log = Log::bootstrapped();
    let (key, uid, created) = (
        Key::new("things", "", "a"),
        uuid::Uuid::from_u128(9),
        eventstore::Time::from_s(5),
    );
    let deletion = Some(eventstore::Deletion {
        at: created,
        grace_s: 3,
    });
    let what = Mutation::Copy {
        body: body(&key, "value"),
        uid,
        created,
        deletion,
    };
    let copy = |number| {
        objects(
            number,
            vec![Change {
                key: key.clone(),
                what: what.clone(),
            }],
        )
    };
    let mut mirrored = objects(4, Vec::new());
    mirrored.actor = eventstore::Actor::Mirrored(Box::default());
    log.propose(proposal(2, Command::RaiseVersion { level: 6 }));
    assert!(log.apply(vec![copy(3), mirrored]).events.is_empty());
    log.propose(proposal(5, Command::RaiseVersion { level: 7 }));
    log.apply(vec![copy(6)]);
    let revision = log.state.view().revision;
    assert_eq!(
        log.state.view().get(&key).unwrap().stamps,
        eventstore::Stamps {
            uid,
            revision,
            created,
            deletion
        }
    );
}

#[test]
fn this_round_placeholder_becomes_the_round_revision() {
    let mut log = Log::bootstrapped();
    let round = |number| {
        let command = Command::Round(Round {
            world: 1,
            clock: START,
            decided: vec![],
            logic: 1,
        });
        with_actor(
            proposal(number, command),
            Actor::Reconciler {
                name: "round".into(),
                term: 1,
            },
        )
    };
    let decided = |number, round| Proposal {
        cause: Cause::new(1, round),
        ..with_actor(
            objects(number, vec![put(&map("a"), "1")]),
            Actor::Reconciler {
                name: "x".into(),
                term: 1,
            },
        )
    };
    let this = Cause::THIS_ROUND;
    let applied = log.apply(vec![
        round(2),
        decided(3, this),
        decided(4, this),
        round(5),
        decided(6, this),
        decided(7, 2),
    ]);
    let rounds: Vec<_> = applied
        .events
        .iter()
        .map(|(event, _)| (event.revision(), event.envelope.cause.round))
        .collect();
    assert_eq!(rounds, [(2, 0), (3, 2), (4, 2), (5, 0), (6, 5), (7, 2)]);
}

#[test]
fn proposals_before_bootstrap_are_rejected() {
    let mut log = Log {
        state: State::default(),
        term: 1,
        clock: START,
    };
    let outcome = log.propose(objects(2, vec![put(&map("a"), "1")]));
    assert_eq!(describe(&outcome), "the cluster is not founded yet");
    assert_eq!(log.state.view().revision, 0);
}

#[test]
fn fences() {
    let a = map("a");
    let by = |number, actor| with_actor(objects(number, vec![put(&a, "1")]), actor);
    let reconciler = |term| Actor::Reconciler {
        name: "deployment".into(),
        term,
    };
    check(
        "a reconciler of this term",
        vec![],
        by(2, reconciler(1)),
        "accepted 2..=2",
    );
    check(
        "a reconciler of an earlier term",
        vec![],
        by(2, reconciler(0)),
        "the leader changed: decided in term 0, applied in term 1",
    );
    check(
        "a reconciler of a later term",
        vec![],
        by(2, reconciler(2)),
        "the leader changed: decided in term 2, applied in term 1",
    );
    let open = |number| {
        with_actor(
            proposal(
                number,
                Command::OpenSession {
                    node: "n".into(),
                    server: "s".into(),
                },
            ),
            server(),
        )
    };
    let lose = |number, epoch| {
        with_actor(
            proposal(
                number,
                Command::LoseSession {
                    node: "n".into(),
                    epoch,
                },
            ),
            server(),
        )
    };
    let agent = |epoch| Actor::Agent {
        node: "n".into(),
        epoch,
    };
    check(
        "an agent with its session",
        vec![open(2)],
        by(3, agent(2)),
        "accepted 3..=3",
    );
    check(
        "with a session superseded",
        vec![open(2), open(3)],
        by(4, agent(2)),
        "the session of node n with epoch 2 is not open",
    );
    check(
        "with a session lost",
        vec![open(2), lose(3, 2)],
        by(4, agent(2)),
        "the session of node n with epoch 2 is not open",
    );
    check(
        "with no session",
        vec![],
        by(2, agent(1)),
        "the session of node n with epoch 1 is not open",
    );
}

#[test]
fn duplicate_gets_the_original_outcome() {
    let a = map("a");
    let mut log = Log::bootstrapped();
    let create = expecting(objects(2, vec![put(&a, "1")]), &a, Expected::Absent);
    let first = log.propose(create.clone());
    assert_eq!(describe(&first), "accepted 2..=2");
    // The same id gets the same outcome: with different content, within one entry, and after a rejection.
    assert_eq!(log.propose(create.clone()), first);
    assert_eq!(log.propose(objects(2, vec![remove(&a)])), first);
    let refused = Proposal {
        id: id(3),
        ..create.clone()
    };
    let applied = log.apply(vec![refused.clone(), refused.clone()]);
    assert_eq!(applied.outcomes[0].1, applied.outcomes[1].1);
    assert_eq!((applied.retained.len(), applied.events.len()), (1, 0));
    log.propose(objects(4, vec![remove(&a)]));
    assert_eq!(
        log.propose(refused.clone()),
        applied.outcomes[0].1,
        "though it would be accepted now"
    );
    let raised = Proposal {
        id: ProposalId {
            attempt: 2,
            ..id(3)
        },
        ..refused
    };
    assert_eq!(
        describe(&log.propose(raised)),
        "accepted 4..=4",
        "another attempt is another proposal"
    );
}

/// No server sends one id with two values of `first_sent`. If one did, every server must treat them as two proposals, whatever it
/// has cached.
#[test]
fn outcome_before_first_sent_is_not_a_duplicate() {
    let sent = |first_sent| Proposal {
        first_sent,
        ..objects(2, vec![put(&map("a"), "1")])
    };
    let mut log = Log::bootstrapped();
    assert_eq!(describe(&log.propose(sent(1))), "accepted 2..=2");
    assert_eq!(describe(&log.propose(sent(1))), "accepted 2..=2");
    assert_eq!(describe(&log.propose(sent(3))), "accepted 3..=3");
    // Evict the bootstrap's outcome, and then the first of the two.
    for limit in [3, 2] {
        log.state.outcomes_mut().evict(limit, 1);
        assert_eq!(describe(&log.propose(sent(3))), "accepted 3..=3");
    }
}

#[test]
fn a_reconcilers_outcome_is_not_kept() {
    let mut log = Log::bootstrapped();
    let mine = with_actor(
        objects(2, vec![put(&map("a"), "1")]),
        Actor::Reconciler {
            name: "x".into(),
            term: 1,
        },
    );
    assert!(log.apply(vec![mine]).retained.is_empty());
    assert_eq!(log.state.outcome(id(2)), None);
}

#[test]
fn proposal_older_than_retained_outcomes_is_rejected() {
    let mut log = Log::bootstrapped();
    let many = |from: u128, count: u128| {
        (from..from + count)
            .map(|number| objects(number, vec![remove(&map("nothing"))]))
            .collect()
    };
    // With the bootstrap's outcome these reach the limit, so the next proposal expires the oldest.
    log.apply(many(1_000, Outcomes::MAX_RETAINED as u128 - 1));
    assert!(log.state.outcome(id(1)).is_some());
    let applied = log.apply(many(1_000_000, 2));
    assert_eq!(
        applied
            .expired
            .iter()
            .map(|expired| (expired.sequence, expired.index))
            .collect::<Vec<_>>(),
        [(1, 1), (2, 2)]
    );
    assert_eq!(log.state.outcome(id(1)), None);
    assert!(log.state.outcome(id(1_001)).is_some());
    let sent = |number, first_sent| Proposal {
        first_sent,
        ..objects(number, vec![put(&map("a"), "1")])
    };
    for (number, first_sent, want) in [
        (
            2_000_000,
            1,
            "outcome unknown: the proposal was first sent at log index 1, before the oldest retained outcome",
        ),
        (2_000_001, 2, "accepted 2..=2"),
        (2_000_002, 3, "accepted 3..=3"),
    ] {
        assert_eq!(
            describe(&log.propose(sent(number, first_sent))),
            want,
            "first sent at {first_sent}"
        );
        // Each proposal expires one more outcome.
    }
    let old = with_actor(
        sent(2_000_003, 0),
        Actor::Reconciler {
            name: "x".into(),
            term: 1,
        },
    );
    assert_eq!(
        describe(&log.propose(old)),
        "accepted 4..=4",
        "a reconciler's term is its fence"
    );
}

#[test]
fn a_shorter_grace_after_the_deadline_counts_from_level_3() {
    let a = map("a");
    // (level, seconds after a deletion with a grace of 30 s, grace asked for, grace recorded)
    for (level, later_s, asked, recorded) in [
        (1, 31, 0, 30),
        (2, 30, 0, 30),
        (2, 31, 0, 30),
        (2, 25, 10, 30),
        (3, 30, 0, 0),
        (3, 31, 0, 0),
        (3, 25, 10, 10),
        (3, 31, 30, 30),
        (3, 31, 60, 30),
        (3, 31, Deletion::WITHOUT_GRACE, 30),
    ] {
        // The deletion begins before the level is raised.
        let mut log = Log::bootstrapped();
        log.propose(objects(10, vec![delete(&a, "1", 30)]));
        let deletion = |log: &Log| log.state.view().get(&a).unwrap().stamps.deletion.unwrap();
        let at = deletion(&log).at;
        log.propose(proposal(11, Command::RaiseVersion { level }));
        assert_eq!(log.state.view().level, level);
        log.clock = log.clock.plus_ms(later_s * 1000);
        log.propose(objects(12, vec![delete(&a, "1", asked)]));
        let expected = Deletion {
            at,
            grace_s: recorded,
        };
        assert_eq!(
            deletion(&log),
            expected,
            "level {level}, {asked} after {later_s} s"
        );
    }
}

#[test]
fn stamps() {
    let a = map("a");
    let mut log = Log::bootstrapped();
    let mut seen = Vec::new();
    // (milliseconds later, change, revision, seconds since the start of creation and deletion, grace)
    for (number, (later_ms, change, revision, created_s, deletion)) in [
        (0, put(&a, "1"), 2, 0, None),
        (800, put(&a, "2"), 3, 0, None),
        (10_000, delete(&a, "2", 30), 4, 0, Some((41, 30))),
        (1_000, put(&a, "3"), 5, 0, Some((41, 30))),
        (1_000, delete(&a, "3", 60), 6, 0, Some((41, 30))),
        (1_000, delete(&a, "3", 5), 7, 0, Some((19, 5))),
        (1_000, delete(&a, "3", -7), 8, 0, Some((15, 0))),
        (1_000, delete(&a, "3", i64::MAX), 9, 0, Some((15, 0))),
    ]
    .into_iter()
    .enumerate()
    {
        log.clock = log.clock.plus_ms(later_ms);
        log.propose(objects(10 + number as u128, vec![change]));
        let stamps = log.state.view().get(&a).unwrap().stamps;
        let since = |time: Time| (time.ms() - Time::from_s(START.s()).ms()) / 1000;
        let got = (
            stamps.revision,
            since(stamps.created),
            stamps
                .deletion
                .map(|deletion| (since(deletion.at), deletion.grace_s)),
        );
        assert_eq!(got, (revision, created_s, deletion), "step {number}");
        seen.push(stamps.uid);
    }
    seen.dedup();
    assert_eq!(seen.len(), 1, "the uid never changes");
    // A deletion without a grace period is not changed by a later one that has one.
    let b = map("b");
    log.propose(objects(40, vec![put(&b, "1")]));
    for (id, grace_s) in [(41, Deletion::WITHOUT_GRACE), (42, 0)] {
        log.propose(objects(id, vec![delete(&b, "1", grace_s)]));
        let deleted = log.state.view().get(&b).unwrap().to_value();
        assert_eq!(
            deleted["metadata"]["deletionTimestamp"],
            deleted["metadata"]["creationTimestamp"]
        );
        assert!(deleted["metadata"]["deletionGracePeriodSeconds"].is_null());
    }
    // A recreated object gets a new uid and creation time, even within one proposal.
    log.propose(objects(50, vec![remove(&a), put(&a, "4")]));
    let again = log.state.view().get(&a).unwrap().clone();
    assert_ne!(again.uid(), seen[0]);
    assert_eq!(
        (
            again.revision(),
            again.stamps.created,
            again.stamps.deletion
        ),
        (14, Time::from_s(log.clock.s()), None)
    );
    assert_eq!(
        std::str::from_utf8(&again.bytes).unwrap(),
        format!(
            r#"{{"kind":"ConfigMap","apiVersion":"v1","metadata":{{"name":"a","namespace":"default","uid":"{}","resourceVersion":"14","creationTimestamp":"2026-11-21T08:46:16Z"}},"data":{{"value":"4"}}}}"#,
            again.uid()
        )
    );
}

#[test]
fn the_clock_never_goes_back() {
    let mut log = Log::bootstrapped();
    log.clock = log.clock.plus_ms(-5_000);
    let applied = log.apply(vec![objects(2, vec![put(&map("a"), "1")])]);
    assert_eq!(
        (log.state.view().clock, applied.events[0].0.envelope.time),
        (START, START)
    );
}

#[test]
fn envelope_records_actor_cause_and_previous_revisions() {
    let (a, b) = (map("a"), map("b"));
    let mut log = Log::bootstrapped();
    log.propose(objects(2, vec![put(&a, "1")]));
    let cause = Cause::new(2, 1);
    let intent = Intent::Scale { from: 1, to: 2 };
    let asked = Proposal {
        cause: cause.clone(),
        intent: intent.clone(),
        ..objects(3, vec![put(&a, "2"), put(&b, "1"), remove(&a)])
    };
    let applied = log.apply(vec![objects(2, vec![]), asked]);
    let event = &applied.events[0].0;
    let envelope = &event.envelope;
    assert_eq!(
        (envelope.first, envelope.last, envelope.slot, envelope.id),
        (3, 5, 1, id(3))
    );
    assert_eq!(
        (
            envelope.position,
            &envelope.actor,
            envelope.cause.clone(),
            &envelope.intent
        ),
        (Position { term: 1, index: 3 }, &user(), cause, &intent)
    );
    let EventKind::Objects(records) = &envelope.happened else {
        panic!("{envelope:?}")
    };
    let rows: Vec<_> = records
        .iter()
        .map(|record| {
            (
                &record.key,
                record.revision,
                record.before,
                record.hash.is_some(),
            )
        })
        .collect();
    assert_eq!(
        rows,
        [(&a, 3, 2, true), (&b, 4, 0, true), (&a, 5, 3, false)]
    );
    for (folded, record) in event.objects.iter().zip(records) {
        assert_eq!(
            folded.before.as_ref().map_or(0, |before| before.revision()),
            record.before
        );
        assert_eq!(folded.after.as_ref().map(|after| after.hash), record.hash);
    }
    assert_ne!(records[0].hash, records[1].hash);
    assert_eq!(decode::<Envelope>(&applied.events[0].1).unwrap(), *envelope);
}

#[test]
fn unsupported_level_is_detected_before_apply() {
    let log = Log::bootstrapped();
    let entry = |level| Entry {
        clock: START,
        proposals: vec![with_actor(
            proposal(2, Command::RaiseVersion { level }),
            server(),
        )],
    };
    assert_eq!(log.state.can_apply(&entry(MAX_SUPPORTED_VERSION)), Ok(()));
    assert_eq!(
        log.state.can_apply(&entry(MAX_SUPPORTED_VERSION + 1)),
        Err(UnsupportedVersion {
            level: MAX_SUPPORTED_VERSION + 1,
            supported: MAX_SUPPORTED_VERSION
        })
    );
}

#[test]
fn a_pruning_that_was_planned_under_another_policy_is_rejected() {
    let mut log = Log::bootstrapped();
    let policy = eventstore::RetentionPolicy::default();
    let prune = |number, planned: Option<&eventstore::RetentionPolicy>| {
        let horizons = eventstore::Horizons {
            all: 2,
            ..Default::default()
        };
        expecting(
            proposal(number, Command::Prune(horizons)),
            &map("policy"),
            Expected::Policy(planned.cloned().map(Box::new)),
        )
    };
    assert_eq!(prune(1, None).level(), eventstore::VERSION_OWNERSHIP);
    log.propose(proposal(
        101,
        Command::RaiseVersion {
            level: eventstore::VERSION_OWNERSHIP,
        },
    ));
    log.propose(proposal(
        102,
        Command::SetRetention {
            expected: None,
            policy: policy.clone(),
        },
    ));
    assert_matches!(
        log.propose(prune(103, None)),
        Outcome::Rejected(why) if matches!(*why, Rejection::Expectation { .. })
    );
    assert_matches!(
        log.propose(prune(104, Some(&policy))),
        Outcome::Accepted { .. }
    );
}
