//! Proposals that are repeated, too old, or whose outcome cannot be read.

use crate::harness::{MAPS, Server, server};
use apiserver::response::propose_error;
use eventstore::{Actor, Cause, Event, Intent, Proposal, ProposalId, Rejection};
use eventstore::{Command, Entry, Horizons, Outcomes};
use replica::{Draft, ProposeError, Replica, current_database};
use serde_json::json;
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(10)
}

fn horizon(all: u64) -> Draft {
    let horizons = Horizons {
        all,
        resources: Vec::new(),
    };
    Draft {
        intent: Intent::Prune,
        expectations: Vec::new(),
        command: Command::Prune(horizons),
    }
}

/// A repetition is told of the first event, from disk; where that can't be read, it was done all the same.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_done_and_can_not_be_read_is_unknown_and_its_id_tells() {
    let server = server().await;
    let replica = server.replica();
    let actor = || Actor::Server {
        name: "test".into(),
    };
    let mut request = replica.request(actor(), Cause::default());
    let id = request.audit_id;
    let first = replica.propose(&mut request, horizon(2), soon()).await;
    let first = first.unwrap().revision();
    let again = replica.propose(&mut request, horizon(2), soon()).await;
    assert_eq!(again.unwrap().revision(), first);

    let made = json!({"metadata": {"name": "after"}});
    assert_eq!(server.json("POST", MAPS, made).await.0, 201);
    let mut other = replica.request(actor(), Cause::default());
    let moved = horizon(replica.view().revision);
    replica.propose(&mut other, moved, soon()).await.unwrap();
    assert!(replica.store().horizon() > first);
    let again = replica.propose(&mut request, horizon(2), soon()).await;
    check_unknown_and_told(&server, again, id, first).await;
}

fn hold(name: &str) -> Draft {
    let (name, revision) = (name.into(), 1);
    Draft {
        intent: Intent::Hold,
        expectations: Vec::new(),
        command: Command::Hold { name, revision },
    }
}

/// So many proposals, none of which does anything, that no outcome from before is kept.
async fn forget_outcomes(replica: &Replica) {
    let (term, _) = replica.node().term_and_leader().unwrap();
    for _ in 0..=Outcomes::MAX_RETAINED / Entry::MAX_PROPOSALS {
        let first_sent = replica.store().position().index;
        let proposal = |_| Proposal {
            id: ProposalId {
                uuid: replica.ids().uuid(),
                attempt: 0,
            },
            actor: Actor::Server {
                name: "test".into(),
            },
            cause: Cause::default(),
            intent: Intent::Release,
            first_sent,
            salt: replica.ids().salt(),
            expectations: Vec::new(),
            command: Command::Release {
                name: "nobody".into(),
            },
        };
        let proposals = (0..Entry::MAX_PROPOSALS).map(proposal).collect();
        replica.queue().append_all(proposals, term).await.unwrap();
    }
}

/// A server that was far behind as a request came, or still is as it proposes, does what was never sent; what was, it may have done.
#[tokio::test(flavor = "multi_thread")]
async fn only_what_may_have_been_done_is_too_old() {
    let server = server().await;
    let replica = server.replica();
    let request = || {
        let name = "test".into();
        replica.request(Actor::Server { name }, Cause::default())
    };
    // Which try, whether it was never sent; which one is done.
    let rows = [
        (0, true, Some(0)),
        (1, true, Some(2)),
        (0, false, None),
        (1, false, None),
    ];
    let requests = rows.map(|_| request());
    forget_outcomes(replica).await;
    for ((attempt, is_new, done), mut request) in rows.into_iter().zip(requests) {
        (request.attempt, request.is_new) = (attempt, is_new);
        let draft = hold(&format!("{attempt} {is_new}"));
        let proposed = replica.propose(&mut request, draft, soon()).await;
        let told = match proposed {
            Ok(event) => Some(event.envelope.id.attempt),
            Err(ProposeError::Rejected(Rejection::TooOld { .. })) => None,
            Err(error) => panic!("{error:?}"),
        };
        assert_eq!(told, done, "try {attempt}, never sent: {is_new}");
    }
    let retention = replica.view().retention;
    let holds: Vec<&str> = retention.holds().map(|(name, _)| &**name).collect();
    assert_eq!(holds, ["0 true", "1 true"]);
}

/// The same where the event is still kept, and the disk has lost it.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_done_and_is_damaged_is_unknown_and_its_id_tells() {
    let server = server().await;
    let replica = server.replica();
    let name = "test".into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let id = request.audit_id;
    let first = replica.propose(&mut request, horizon(2), soon()).await;
    let first = first.unwrap().revision();
    replica.store().flush().unwrap();
    garble(&server);
    let read = replica.store().event_at(first).unwrap_err().to_string();
    assert!(read.contains("corrupt"), "{read}");

    let again = replica.propose(&mut request, horizon(2), soon()).await;
    check_unknown_and_told(&server, again, id, first).await;
}

/// Flips a bit in every 16 bytes of each table. The indexes are in memory already, so only the data blocks are read again.
fn garble(server: &Server) {
    let database = current_database(&*server.replica().seams().directory).unwrap();
    let files = fs::read_dir(server.data_dir().join(database)).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    for path in paths.filter(|path| path.extension().is_some_and(|kind| kind == "sst")) {
        let mut content = fs::read(&path).unwrap();
        content.iter_mut().step_by(16).for_each(|byte| *byte ^= 4);
        fs::write(&path, content).unwrap();
    }
}

/// A caller is not told that nothing was done, and asking by the id, as it is told to, gives what came of it.
async fn check_unknown_and_told(
    server: &Server,
    again: Result<Arc<Event>, ProposeError>,
    id: Uuid,
    revision: u64,
) {
    let error = again.unwrap_err();
    assert!(
        matches!(error, ProposeError::Unknown(asked) if asked == id),
        "{error:?}"
    );
    let path = format!("/reckon/v1/history?id={id}");
    let answer = propose_error(error);
    let not_known = "the outcome of this request is unknown: it may have been applied";
    assert_eq!((answer.code, answer.reason), (504, "Timeout"));
    assert!(
        answer.message.contains(not_known) && answer.message.contains(&path),
        "{}",
        answer.message
    );
    let (code, told) = server.get(&path).await;
    assert_eq!(
        (code, &told["outcome"], &told["revision"]),
        (200, &json!("accepted"), &json!(revision)),
        "{told}"
    );
}
