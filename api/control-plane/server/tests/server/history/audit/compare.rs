//! `GET /reckon/v1/diff`.

use super::blame::write;
use crate::harness::{MAPS, Server, map, server};
use serde_json::{Value, json};

/// The items of all pages.
async fn items(server: &Server, query: &str) -> Vec<Value> {
    let (mut items, mut token) = (Vec::new(), String::new());
    loop {
        let (code, page) = server
            .get(&format!("/reckon/v1/diff?{query}&continue={token}"))
            .await;
        assert_eq!(code, 200, "{page}");
        items.extend(page["items"].as_array().unwrap().clone());
        match page["continue"].as_str() {
            Some(next) => token = next.to_owned(),
            None => return items,
        }
    }
}

/// `change name` for each item, except for the objects that controllers add to a new namespace.
async fn changes(server: &Server, query: &str) -> String {
    let items = items(server, query).await;
    let pairs = items
        .iter()
        .map(|item| [&item["change"], &item["key"]["name"]].map(|text| text.as_str().unwrap()));
    let pairs = pairs.filter(|[_, name]| !["default", "kube-root-ca.crt"].contains(name));
    pairs
        .map(|pair| pair.join(" "))
        .collect::<Vec<_>>()
        .join(", ")
}

#[tokio::test(flavor = "multi_thread")]
async fn each_scope_lists_the_net_changes() {
    let server = server().await;
    let secrets = "/api/v1/namespaces/default/secrets";
    let named = |name: &str| json!({"metadata": {"name": name}});
    for name in ["a", "b", "c", "reverted", "same"] {
        write(&server, "POST", MAPS, map(name, "1")).await;
    }
    let secret = json!({"metadata": {"name": "s"}, "data": {"p": "b2xk"}});
    let from = write(&server, "POST", secrets, secret).await;
    let set = |value: &str| json!({"data": {"k": value}});
    let mut to = 0;
    for (method, path, body) in [
        ("PATCH", format!("{MAPS}/a"), set("2")),
        ("DELETE", format!("{MAPS}/b"), json!({})),
        ("DELETE", format!("{MAPS}/c"), json!({})),
        ("POST", MAPS.to_owned(), map("c", "1")),
        ("POST", MAPS.to_owned(), map("d", "1")),
        ("PATCH", format!("{MAPS}/reverted"), set("2")),
        ("PATCH", format!("{MAPS}/reverted"), set("1")),
        (
            "PATCH",
            format!("{secrets}/s"),
            json!({"data": {"p": "bmV3"}}),
        ),
        ("POST", "/api/v1/namespaces".to_owned(), named("shop")),
        (
            "POST",
            "/api/v1/namespaces/shop/configmaps".to_owned(),
            named("e"),
        ),
        (
            "POST",
            "/apis/coordination.k8s.io/v1/namespaces/shop/leases".to_owned(),
            named("lease"),
        ),
    ] {
        to = write(&server, method, &path, body).await;
    }
    write(&server, "POST", MAPS, map("later", "1")).await;

    let range = format!("from={from}&to={to}");
    let maps = "updated a, deleted b, recreated c, created d";
    for (scope, expected) in [
        ("", format!("{maps}, created e, created shop, updated s")),
        ("namespace=default", format!("{maps}, updated s")),
        ("namespace=default&resource=cm", maps.to_owned()),
        ("namespace=shop", "created e, created shop".to_owned()),
        (
            "namespace=shop&observed=true",
            "created e, created lease, created shop".to_owned(),
        ),
        ("resource=leases", "created lease".to_owned()),
        ("name=e&form=none", "created e".to_owned()),
        (
            "resource=cm&name=e&allNamespaces=true",
            "created e".to_owned(),
        ),
    ] {
        for limit in [1, 100] {
            let query = format!("{range}&{scope}&limit={limit}");
            assert_eq!(changes(&server, &query).await, expected, "{query}");
        }
    }
    assert_eq!(
        changes(&server, &format!("from={to}")).await,
        "created later"
    );
    assert_eq!(
        changes(&server, &format!("from={to}&to={from}&namespace=shop")).await,
        "deleted e, deleted shop"
    );
    for (flag, expected) in [
        ("false", ["*** (before)", "*** (after)"]),
        ("true", ["b2xk", "bmV3"]),
    ] {
        let found = items(
            &server,
            &format!("{range}&resource=secrets&showSecrets={flag}"),
        )
        .await;
        let values = ["before", "after"].map(|side| found[0][side]["data"]["p"].as_str().unwrap());
        assert_eq!(values, expected);
    }
    for (query, expected, cause) in [
        ("", 400, "from is required"),
        ("from=soon", 400, "not a revision"),
        ("from=1&resource=widgets", 400, "unknown resource"),
        ("from=1&form=xml", 400, "form must be"),
        ("from=1&continue=x", 400, "invalid continue token"),
        ("from=1&namespace=typo", 404, "not found at either moment"),
    ] {
        let (code, status) = server.get(&format!("/reckon/v1/diff?{query}")).await;
        assert!(
            code == expected && status.to_string().contains(cause),
            "{query}: {status}"
        );
    }
}

/// The two sides are read in chunks that end at different names.
#[tokio::test(flavor = "multi_thread")]
async fn long_lists_are_merged_without_gaps() {
    let server = server().await;
    let create = |number: usize| write(&server, "POST", MAPS, map(&format!("m{number:03}"), ""));
    let mut from = 0;
    for batch in 0..11 {
        let numbers = batch * 50 + 10..batch * 50 + 60;
        let revisions = futures::future::join_all(numbers.map(create)).await;
        from = revisions.into_iter().max().unwrap();
    }
    for number in [1, 2, 3, 999] {
        create(number).await;
    }
    write(&server, "DELETE", &format!("{MAPS}/m507"), json!({})).await;
    assert_eq!(
        changes(&server, &format!("from={from}")).await,
        "created m001, created m002, created m003, deleted m507, created m999"
    );
}
