//! Revisions that are not the end of an event: those inside one, and those that a restore from a backup skipped.

use super::*;

/// Half an event is no part of a backup. Who asks for it is told, and this server's disk is not taken for damaged.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_goes_on_at_the_end_of_an_event() {
    let server = server().await;
    let store = server.replica().store();
    let events = store.recorded(1..=newest(&server).await, 1_000).unwrap();
    let mut events = events.iter().map(|event| &event.envelope);
    let long = events.find(|event| event.first < event.last).unwrap();
    let page = |revision| {
        format!(
            "base?continue=%7B%22revision%22:{revision},%22page%22:1,%22resource%22:%22%22,%22after%22:null%7D"
        )
    };
    for asked in [format!("events?after={}", long.first), page(long.first)] {
        let (code, answer) = server.get(&format!("/reckon/v1/backup/{asked}")).await;
        assert_eq!(code, 400, "{asked}: {answer}");
        let says = format!("inside an event, which ends at revision {}", long.last);
        assert!(answer.to_string().contains(&says), "{asked}: {answer}");
    }
    let (code, answer) = server.get(&format!("/reckon/v1/backup/{}", page(0))).await;
    assert_eq!((code, &answer["needed"]), (200, &json!(false)), "{answer}");
    assert_eq!(store.damages().first(), None);
}

/// What the old cluster gave out and its backup missed can't be watched from or read: whoever stands there lists anew.
#[tokio::test(start_paused = true)]
async fn revisions_that_were_passed_over_are_gone() {
    let server = server().await;
    let path = "/api/v1/namespaces/default/configmaps";
    put(&server, path, map("before", "1")).await;
    let actor = Actor::Server {
        name: "test".into(),
    };
    let mut request = server.replica().request(actor, Cause::default());
    let at = newest(&server).await;
    let draft = Draft {
        intent: Intent::Restore { at },
        expectations: Vec::new(),
        command: Command::Restored {
            cluster: uuid::Uuid::from_u128(99),
            gap: 1_000,
            at,
        },
    };
    // Times in between are of neither event.
    tokio::time::sleep(Duration::from_millis(100)).await;
    let deadline = tokio::time::Instant::now() + Duration::from_secs(10);
    let restored = server
        .replica()
        .propose(&mut request, draft, deadline)
        .await;
    let restored = restored.unwrap().envelope.clone();
    put(&server, path, map("behind", "1")).await;

    let ends = restored.first - 1;
    for (revision, is_gone) in [
        (ends, false),
        (ends + 1, true),
        (ends + 500, true),
        (restored.last - 1, true),
        (restored.last, false),
    ] {
        let watch = format!("{path}?watch=1&timeoutSeconds=1&resourceVersion={revision}");
        let (code, seen) = server.get(&watch).await;
        let seen = seen.to_string();
        assert_eq!(code, 200, "{seen}");
        assert_eq!(seen.contains("Expired"), is_gone, "{revision}: {seen}");
        assert_eq!(seen.contains("behind"), !is_gone, "{revision}: {seen}");
        let expected = if is_gone { 410 } else { 200 };
        for read in [
            format!("{path}?resourceVersion={revision}&resourceVersionMatch=Exact"),
            format!("/at/{revision}{path}"),
            format!("/at/{revision}{path}/before"),
        ] {
            let (code, answer) = server.get(&read).await;
            assert_eq!(code, expected, "{read}: {answer}");
        }
        // All that is newer does for this one.
        let (code, list) = server
            .get(&format!("{path}?resourceVersion={revision}"))
            .await;
        assert_eq!(code, 200, "{list}");
        assert!(list.to_string().contains("behind"), "{list}");
    }
    // What the old cluster did then, this one does not know.
    let known = server.replica().store().recorded_at(ends).unwrap().unwrap();
    let known = known.envelope.time;
    for (time, expected) in [(known, 200), (known.plus_ms(1), 410), (restored.time, 200)] {
        let read = format!("/at/{}{path}/before", time.milli());
        let (code, answer) = server.get(&read).await;
        assert_eq!(code, expected, "{read}: {answer}");
        let names = answer.to_string().contains(&format!("revision {ends}, "));
        assert_eq!(names, code == 410, "{answer}");
    }
    let (_, events) = server
        .get(&format!(
            "/reckon/v1/events?from={}&limit=1",
            restored.first
        ))
        .await;
    let happened = events["items"][0]["happened"].as_str().unwrap().to_owned();
    assert!(happened.contains("; 1000 revisions skipped"), "{happened}");
}
