//! What is refused, and that it leaves no event.

use crate::harness::{MAPS, map, server};
use serde_json::{Value, json};

/// method, path, content type, body, code, reason
type Row = (
    &'static str,
    String,
    &'static str,
    Vec<u8>,
    u16,
    &'static str,
);

#[tokio::test(flavor = "multi_thread")]
async fn bad_input_gets_its_status_and_leaves_no_event() {
    let server = server().await;
    let (code, made) = server.json("POST", MAPS, map("there", "1")).await;
    assert_eq!(code, 201, "{made}");
    let version = made["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .to_owned();
    let (code, _) = server
        .json(
            "PATCH",
            &format!("{MAPS}/there"),
            json!({"data": {"k": "2"}}),
        )
        .await;
    assert_eq!(code, 200);
    let (code, sealed) = server
        .json(
            "POST",
            MAPS,
            json!({"metadata": {"name": "sealed"}, "immutable": true, "data": {"a": "b"}}),
        )
        .await;
    assert_eq!(code, 201, "{sealed}");
    // Reconcilers may still be at work on the new cluster: what is asked below is whether these requests left anything.
    let mine = |value: &Value| {
        value["items"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|item| item["actor"]["kind"] == "user")
            .count()
    };
    let before = mine(&server.get("/reckon/v1/events?limit=1000").await.1);
    let there = format!("{MAPS}/there");
    let stale =
        json!({"metadata": {"name": "there", "resourceVersion": version}, "data": {"k": "3"}});
    let json_type = "application/json";
    let rows: Vec<Row> = vec![
        (
            "POST",
            MAPS.into(),
            json_type,
            b"{not json".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "POST",
            MAPS.into(),
            json_type,
            b"".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "POST",
            MAPS.into(),
            json_type,
            b"[]".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "POST",
            MAPS.into(),
            "application/yaml",
            b"a: [".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "POST",
            MAPS.into(),
            "text/plain",
            b"a: b".to_vec(),
            415,
            "UnsupportedMediaType",
        ),
        (
            "POST",
            MAPS.into(),
            json_type,
            br#"{"kind":"Secret","apiVersion":"v1","metadata":{"name":"x"}}"#.to_vec(),
            400,
            "BadRequest",
        ),
        (
            "POST",
            MAPS.into(),
            json_type,
            br#"{"metadata":{"name":"x"},"data":{"a":1}}"#.to_vec(),
            400,
            "BadRequest",
        ),
        (
            "POST",
            MAPS.into(),
            json_type,
            br#"{"metadata":{"name":"Upper"}}"#.to_vec(),
            422,
            "Invalid",
        ),
        (
            "POST",
            MAPS.into(),
            json_type,
            br#"{"metadata":{}}"#.to_vec(),
            422,
            "Invalid",
        ),
        (
            "POST",
            MAPS.into(),
            json_type,
            br#"{"metadata":{"name":"x","namespace":"other"}}"#.to_vec(),
            400,
            "BadRequest",
        ),
        (
            "POST",
            MAPS.into(),
            json_type,
            br#"{"metadata":{"name":"there"}}"#.to_vec(),
            409,
            "AlreadyExists",
        ),
        (
            "POST",
            MAPS.into(),
            json_type,
            vec![b'x'; apiserver::request::limits::BODY_BYTES_MAX + 1],
            413,
            "RequestEntityTooLarge",
        ),
        (
            "POST",
            "/api/v1/namespaces/absent/configmaps".into(),
            json_type,
            br#"{"metadata":{"name":"x"}}"#.to_vec(),
            404,
            "NotFound",
        ),
        (
            "POST",
            "/api/v1/namespaces/default/nonsense".into(),
            json_type,
            b"{}".to_vec(),
            404,
            "NotFound",
        ),
        (
            "POST",
            "/api/v1/configmaps".into(),
            json_type,
            br#"{"metadata":{"name":"x"}}"#.to_vec(),
            405,
            "MethodNotAllowed",
        ),
        (
            "POST",
            there.clone(),
            json_type,
            br#"{"metadata":{"name":"there"}}"#.to_vec(),
            405,
            "MethodNotAllowed",
        ),
        (
            "POST",
            format!("{MAPS}?fieldValidation=Strict"),
            json_type,
            br#"{"metadata":{"name":"x"},"dataa":{}}"#.to_vec(),
            400,
            "BadRequest",
        ),
        (
            "POST",
            format!("{MAPS}?fieldValidation=Harsh"),
            json_type,
            br#"{"metadata":{"name":"x"}}"#.to_vec(),
            422,
            "Invalid",
        ),
        (
            "POST",
            format!("{MAPS}?dryRun=Some"),
            json_type,
            br#"{"metadata":{"name":"x"}}"#.to_vec(),
            422,
            "Invalid",
        ),
        (
            "PUT",
            there.clone(),
            json_type,
            stale.to_string().into_bytes(),
            409,
            "Conflict",
        ),
        (
            "PUT",
            there.clone(),
            json_type,
            br#"{"metadata":{"name":"other"}}"#.to_vec(),
            400,
            "BadRequest",
        ),
        (
            "PUT",
            there.clone(),
            json_type,
            br#"{"metadata":{"name":"there","uid":"00000000-0000-0000-0000-000000000000"}}"#
                .to_vec(),
            409,
            "Conflict",
        ),
        (
            "PUT",
            format!("{MAPS}/absent"),
            json_type,
            br#"{"metadata":{"name":"absent"}}"#.to_vec(),
            404,
            "NotFound",
        ),
        (
            "PATCH",
            there.clone(),
            json_type,
            b"{}".to_vec(),
            415,
            "UnsupportedMediaType",
        ),
        (
            "PATCH",
            there.clone(),
            "application/merge-patch+json",
            b"{broken".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "PATCH",
            there.clone(),
            "application/json-patch+json",
            br#"[{"op":"test","path":"/data/k","value":"no"}]"#.to_vec(),
            422,
            "Invalid",
        ),
        (
            "PATCH",
            format!("{MAPS}/sealed"),
            "application/merge-patch+json",
            br#"{"data":{"a":"c"}}"#.to_vec(),
            422,
            "Invalid",
        ),
        (
            "DELETE",
            format!("{MAPS}/absent"),
            json_type,
            b"".to_vec(),
            404,
            "NotFound",
        ),
        (
            "DELETE",
            there.clone(),
            json_type,
            br#"{"preconditions":{"uid":"x"}}"#.to_vec(),
            409,
            "Conflict",
        ),
        (
            "DELETE",
            there.clone(),
            json_type,
            br#"{"propagationPolicy":"Sideways"}"#.to_vec(),
            422,
            "Invalid",
        ),
        (
            "DELETE",
            "/api/v1/namespaces/default".into(),
            json_type,
            b"".to_vec(),
            403,
            "Forbidden",
        ),
        (
            "GET",
            format!("{MAPS}?labelSelector=a===b"),
            "",
            b"".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "GET",
            format!("{MAPS}?fieldSelector=data.k=1"),
            "",
            b"".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "GET",
            format!("{MAPS}?limit=2&continue=garbage"),
            "",
            b"".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "GET",
            format!("{MAPS}?limit=x"),
            "",
            b"".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "GET",
            format!("{MAPS}?resourceVersion=x"),
            "",
            b"".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "GET",
            format!("{MAPS}/absent"),
            "",
            b"".to_vec(),
            404,
            "NotFound",
        ),
        (
            "GET",
            "/at/noon/api/v1/nodes".into(),
            "",
            b"".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "GET",
            "/at/2999-01-01T00:00:00Z/api/v1/nodes".into(),
            "",
            b"".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "GET",
            "/at/1999-01-01T00:00:00Z/api/v1/nodes".into(),
            "",
            b"".to_vec(),
            410,
            "Expired",
        ),
        (
            "GET",
            "/at/1/api/v1/nodes?watch=1".into(),
            "",
            b"".to_vec(),
            400,
            "BadRequest",
        ),
        (
            "DELETE",
            format!("/at/1{MAPS}/there"),
            json_type,
            b"".to_vec(),
            405,
            "MethodNotAllowed",
        ),
    ];
    for (method, path, content_type, body, code, reason) in rows {
        let shown = String::from_utf8_lossy(&body[..body.len().min(80)]).into_owned();
        let (found, status) = server.send(method, &path, content_type, body.into()).await;
        assert_eq!(
            (found, status["reason"].as_str().unwrap_or_default()),
            (code, reason),
            "{method} {path} {shown}: {status}"
        );
        assert_eq!(
            (status["kind"].as_str(), status["code"].as_u64()),
            (Some("Status"), Some(u64::from(code))),
            "{method} {path}"
        );
    }
    assert_eq!(
        mine(&server.get("/reckon/v1/events?limit=1000").await.1),
        before
    );
}
