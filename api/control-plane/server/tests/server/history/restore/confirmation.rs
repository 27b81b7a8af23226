//! A confirmed restore of several events writes only what its dry run had. The rules' script `confirmations` has the single events.

use http_body_util::{BodyExt, Full};

use super::*;
use crate::harness::MAPS;

const LINES: &str = "/reckon/v1/restore?lines=true";

/// The confirmed request of a restore that deletes `frozen`, waits for its finalizer, creates it again, and reverts `other`.
/// It also selects `plain`, which needs no write.
async fn confirmed_replacement(server: &Server) -> Value {
    let names = ["frozen", "plain", "other"];
    for name in names {
        put(server, MAPS, map(name, "old")).await;
    }
    let include = names.map(|name| json!({"resource": "configmaps", "name": name}));
    let asked = with(&moment(server).await, "include", json!(include));

    let frozen = json!({"immutable": true, "metadata": {"finalizers": ["example.com/hold"]}, "data": {"text": "new"}});
    patch(server, &format!("{MAPS}/frozen"), frozen).await;
    edit(server, "ann", "other").await;
    confirmed(server, &asked).await
}

async fn confirmed(server: &Server, asked: &Value) -> Value {
    let shown = restore(server, with(asked, "dryRun", json!(true))).await;
    with(asked, "confirmation", shown["confirmation"].clone())
}

/// Sets the text to the user's name.
async fn edit(server: &Server, user: &str, name: &str) {
    let request = format!("PATCH {MAPS}/{name}");
    write_as(server, user, &request, json!({"data": {"text": user}})).await;
}

async fn release(server: &Server) {
    let request = format!("PATCH {MAPS}/frozen");
    let change = json!({"metadata": {"finalizers": null}});
    write_as(server, "operator", &request, change).await;
}

async fn texts(server: &Server) -> Value {
    let mut texts = Vec::new();
    for name in ["frozen", "plain", "other"] {
        texts.push(field(server, &format!("{MAPS}/{name}"), "/data/text").await);
    }
    texts.into()
}

/// Reads a stream up to the first line that has this field.
async fn line_with(body: &mut apiserver::response::Body, name: &str) -> Value {
    while let Some(frame) = body.frame().await {
        let line = serde_json::from_slice::<Value>(frame.unwrap().data_ref().unwrap());
        if let Some(line) = line.ok().filter(|it| it.get(name).is_some()) {
            return line;
        }
    }
    panic!("no line has {name}");
}

#[track_caller]
fn assert_stopped_by_bob(result: &Value) {
    let found = notes(&result["unconfirmed"]);
    let is_bobs = matches!(&found[..], [only] if only.starts_with("configmaps/default/plain: bob changed it"));
    assert!(is_bobs && result["stopped"] == true, "{result}");
    assert_eq!(result["exitCode"], 1);
}

#[tokio::test(start_paused = true)]
async fn an_edit_that_only_a_later_event_would_meet_stops_the_first() {
    let server = server().await;
    let asked = confirmed_replacement(&server).await;
    edit(&server, "bob", "plain").await;

    let result = restore(&server, asked).await;
    assert_stopped_by_bob(&result);
    assert_eq!(result["revisions"], json!([]));
    assert_eq!(texts(&server).await, json!(["new", "bob", "ann"]));
}

#[tokio::test(start_paused = true)]
async fn an_edit_between_two_events_stays_and_a_replaced_object_still_returns() {
    for is_resumed in [false, true] {
        let server = server().await;
        let asked = confirmed_replacement(&server).await;
        let mut body = server.open_post(LINES, &asked).await;
        let waiting = line_with(&mut body, "waitingFor").await;
        edit(&server, "bob", "plain").await;

        let result = if is_resumed {
            drop(body);
            release(&server).await;
            restore(&server, with(&asked, "id", waiting["id"].clone())).await
        } else {
            release(&server).await;
            line_with(&mut body, "left").await
        };

        assert_stopped_by_bob(&result);
        assert_eq!(types::json::items(&result["revisions"]).len(), 3);
        assert_eq!(texts(&server).await, json!(["old", "bob", "old"]));
    }
}

#[tokio::test(start_paused = true)]
async fn others_work_lets_a_confirmed_restore_finish_and_its_audit_id_names_it() {
    let server = server().await;
    let asked = confirmed_replacement(&server).await;
    let audit_id = server.replica().ids().uuid().to_string();
    let request = http::Request::post("/reckon/v1/restore").header("audit-id", &audit_id);
    let request = request.body(Full::new(asked.to_string().into())).unwrap();

    let others = async {
        for number in 0..20 {
            put(&server, MAPS, map(&format!("unrelated-{number}"), "1")).await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        release(&server).await;
    };
    let ((_, _, result), ()) = tokio::join!(server.ask(request, crate::harness::caller()), others);
    assert_eq!(result["exitCode"], 0, "{result}");
    assert_eq!(texts(&server).await, json!(["old", "old", "old"]));

    let (_, outcome) = server
        .get(&format!("/reckon/v1/history?id={audit_id}"))
        .await;
    let undo = restore(&server, json!({"undo": {"id": audit_id}, "dryRun": true})).await;
    assert_eq!(outcome["revisions"], result["revisions"]);
    assert_eq!(undo["undone"], result["revisions"]);
}

#[tokio::test(start_paused = true)]
async fn an_answer_has_no_trace_of_a_masked_value_and_offers_no_command_with_a_token() {
    let (old, new, newest) = ("b2xkLW9uZQ==", "bmV3LW9uZQ==", "bmV3ZXN0");
    let server = server().await;
    let secret = |name: &str| json!({"metadata": {"name": name}, "data": {"k": old}});
    put(&server, SECRETS, secret("changed")).await;
    put(&server, SECRETS, secret("deleted")).await;
    let asked = with(&moment(&server).await, "dryRun", json!(true));
    delete(&server, &format!("{SECRETS}/deleted")).await;
    let change = |user, value| {
        let request = format!("PATCH {SECRETS}/changed");
        let server = &server;
        async move { write_as(server, user, &request, json!({"data": {"k": value}})).await }
    };
    let mistake = change("ann", new).await;
    let first = restore(&server, asked.clone()).await;
    change("bob", newest).await;

    let revision = types::json::text(&mistake["metadata"]["resourceVersion"]);
    let undo = json!({"undo": {"revision": revision.parse::<u64>().unwrap()}, "confirmation": first["confirmation"]});
    for (request, expected) in [(&asked, r#""to":"Secret""#), (&undo, "earlier version?")] {
        for query in ["maskSecrets=true", "maskSecrets=true&lines=true"] {
            let path = format!("/reckon/v1/restore?{query}");
            let body = server.open_post(&path, request).await.collect().await;
            let text = String::from_utf8(body.unwrap().to_bytes().into()).unwrap();

            let has_value = [old, new, newest].iter().any(|it| text.contains(it));
            assert!(text.contains(expected) && !has_value, "{text}");
            assert_eq!(text.contains("confirmation"), request == &asked, "{text}");
        }
    }

    let writes = |result: &Value| {
        let token = types::json::text(&result["confirmation"]);
        token.split_once('.').unwrap().1.to_owned()
    };
    let second = restore(&server, asked).await;
    assert!(second.to_string().contains(newest), "{second}");
    assert_eq!(writes(&first), writes(&second));
}
