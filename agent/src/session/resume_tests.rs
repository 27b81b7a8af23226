//! What a session offers to resume with, and what it makes of a resumed snapshot.

use super::*;

fn receive(session: &mut Session, kind: Kind) -> Option<Command> {
    session
        .receive(proto::ServerMessage { kind: Some(kind) })
        .unwrap()
}

fn open(session: &mut Session, is_resumed: bool) {
    session.reopen();
    let welcome = proto::Welcome {
        epoch: session.seen().epoch + 1,
        cluster_id: "c".into(),
        is_resumed,
        ..Default::default()
    };
    receive(session, Kind::Welcome(welcome));
}

fn assign(session: &mut Session, name: &str, tag: u64) {
    let pod = serde_json::json!({"metadata": {"name": name, "uid": name}});
    let assigned = proto::PodAssigned {
        pod: pod.to_string().into_bytes(),
        revision: 0,
        tag,
    };
    receive(session, Kind::PodAssigned(assigned));
}

fn complete(session: &mut Session, unchanged_pods: Vec<u64>) -> Vec<String> {
    let end = proto::SnapshotEnd {
        revision: 0,
        unchanged_pods,
    };
    match receive(session, Kind::SnapshotEnd(end)) {
        Some(Command::Complete { uids }) => Vec::from_iter(uids),
        other => panic!("{other:?}"),
    }
}

fn held(session: &Session) -> Option<Vec<u64>> {
    Some(session.held(|key| key.name == "kept")?.tags)
}

#[test]
fn unchanged_pods_stay_and_unnamed_ones_go() {
    let session = &mut Session::new(Seen::default());
    open(session, false);
    assign(session, "a", 1);
    assign(session, "b", 2);
    for (name, tag) in [("kept", 3), ("dropped", 4)] {
        let object = proto::Object {
            name: name.into(),
            tag,
            ..Default::default()
        };
        receive(session, Kind::Object(object));
    }
    assert_eq!(held(session), None, "the first snapshot has not ended");
    complete(session, Vec::new());
    assert_eq!(held(session), Some(vec![1, 2, 3]));

    open(session, true);
    assign(session, "c", 5);
    assert_eq!(complete(session, vec![1]), ["a", "c"]);
    assert_eq!(held(session), Some(vec![1, 5, 3]));

    // A whole snapshot replaces everything, and a pod without a tag is not offered.
    open(session, false);
    assign(session, "a", 0);
    assert_eq!(held(session), None);
    assert_eq!(complete(session, Vec::new()), ["a"]);
    assert_eq!(held(session), Some(vec![3]));
}
