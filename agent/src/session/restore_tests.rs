//! Which clusters an agent accepts after a restore from a backup.

use super::*;

/// A cluster's id, its ancestors, and when it was restored.
type Cluster = (&'static str, &'static [&'static str], i64);

const A: &str = "aaaaaaaa-0000-4000-8000-000000000001";
/// A, after a recovery from one server's disk.
const A_RECOVERED: &str = "aaaaaaaa-0000-4000-8000-000000000002";
const ORIGINAL: Cluster = (A, &[], 0);
const RESTORED: Cluster = ("b", &[A], 100);
const RESTORED_AGAIN: Cluster = ("c", &[A], 200);
const GRANDCHILD: Cluster = ("d", &[A, "b"], 300);

fn receive(session: &mut Session, kind: Kind) -> Result<Option<Command>, Refusal> {
    session.receive(proto::ServerMessage { kind: Some(kind) })
}

fn welcome((id, ancestors, restored_ms): Cluster, revision: u64) -> Kind {
    Kind::Welcome(proto::Welcome {
        epoch: revision,
        cluster_id: id.into(),
        revision,
        lineage: Some(proto::Lineage {
            ancestors: ancestors.iter().map(|id| (*id).to_owned()).collect(),
            restored_ms,
        }),
        ..Default::default()
    })
}

#[test]
fn agent_moves_only_to_a_cluster_that_replaces_its_own() {
    // The agent's cluster, at revision 500; the server's cluster and revision; whether the agent accepts it.
    let rows: [(Cluster, Cluster, u64, bool); 12] = [
        (ORIGINAL, RESTORED, 900, true),
        (ORIGINAL, RESTORED, 20, true),
        (ORIGINAL, GRANDCHILD, 20, true),
        ((A_RECOVERED, &[], 0), RESTORED, 20, true),
        (RESTORED, GRANDCHILD, 20, true),
        (RESTORED, RESTORED_AGAIN, 20, true),
        (RESTORED, RESTORED, 20, false),
        (RESTORED, ORIGINAL, 900, false),
        (RESTORED_AGAIN, RESTORED, 900, false),
        (GRANDCHILD, RESTORED, 900, false),
        (ORIGINAL, ("x", &[], 0), 900, false),
        (RESTORED, ("y", &["x"], 400), 900, false),
    ];
    for (ours, theirs, revision, accepts) in rows {
        let mut session = Session::new(Seen::default());
        receive(&mut session, welcome(ours, 500)).unwrap();
        // As after a restart of the agent.
        let saved = serde_json::to_vec(session.seen()).unwrap();
        let mut session = Session::new(serde_json::from_slice(&saved).unwrap());
        let answer = receive(&mut session, welcome(theirs, revision));
        assert_eq!(answer.is_ok(), accepts, "{ours:?} {theirs:?}: {answer:?}");
        let seen = session.seen();
        let expected = if accepts {
            (theirs.0, revision)
        } else {
            (ours.0, 500)
        };
        assert_eq!((seen.cluster_id.as_str(), seen.revision), expected);
    }
}

#[test]
fn session_file_without_a_lineage_is_read() {
    let seen: Seen = serde_json::from_str(r#"{"cluster_id":"c","epoch":5,"revision":9}"#).unwrap();
    assert_eq!((seen.cluster_id.as_str(), seen.revision), ("c", 9));
}

#[test]
fn removal_of_a_lost_pod_does_not_hide_the_restored_pod_of_that_name() {
    let mut session = Session::new(Seen::default());
    receive(&mut session, welcome(RESTORED, 50)).unwrap();
    let removed = proto::PodRemoved {
        namespace: "d".into(),
        name: "a".into(),
        uid: "lost".into(),
        revision: 50,
    };
    receive(&mut session, Kind::PodRemoved(removed)).unwrap();
    let assigned = proto::PodAssigned {
        tag: 0,
        pod: br#"{"metadata":{"namespace":"d","name":"a","uid":"restored"}}"#.to_vec(),
        revision: 8,
    };
    let command = receive(&mut session, Kind::PodAssigned(assigned));
    assert!(
        matches!(command, Ok(Some(Command::Assign { revision: 8, .. }))),
        "{command:?}"
    );
}
