//! The links from history to Argo CD and Flux, on fixed histories in which `tools` plays their controllers.

mod argo;
mod cost;
mod flux;
mod flux_repairs;
pub(crate) mod tools;
mod why;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use serde_json::Value;
use types::json::{items, text};

use crate::harness::{Server, caller_as};

async fn get(server: &Server, route: &str) -> Value {
    let (code, answer) = server.get(&format!("/reckon/v1/{route}")).await;
    assert_eq!(code, 200, "{route}: {answer}");
    answer
}

/// With a body, it is a POST.
async fn ask(server: &Server, user: (&str, &str), route: &str, body: Option<Value>) -> Value {
    let request = Request::builder()
        .method(if body.is_some() { "POST" } else { "GET" })
        .uri(format!("/reckon/v1/{route}"))
        .header("content-type", "application/json");
    let body = body.map_or_default(|it| it.to_string());
    let request = request.body(Full::new(Bytes::from(body))).unwrap();

    let (code, _, answer) = server.ask(request, caller_as(Some(user))).await;
    assert_eq!(code, 200, "{route}: {answer}");
    answer
}

/// The changes that a search finds, oldest first. Its pages are short, so that no link depends on another in its page.
async fn search(server: &Server, query: &str) -> Vec<Value> {
    let (mut found, mut token) = (Vec::new(), String::new());
    loop {
        let page = get(
            server,
            &format!("changes?order=oldest&limit=2&{query}&continue={token}"),
        )
        .await;
        found.extend_from_slice(items(&page["items"]));
        match page["continue"].as_str() {
            Some(next) => next.clone_into(&mut token),
            None => return found,
        }
    }
}

/// `created a: TEXT` for each change, or `created a` without a link. The ConfigMap that each namespace gets is left out.
fn lines(changes: &[Value]) -> Vec<String> {
    let line = |change: &Value| {
        let what = format!(
            "{} {}",
            text(&change["change"]),
            text(&change["key"]["name"])
        );
        match change["managed"]["text"].as_str() {
            Some(link) => format!("{what}: {link}"),
            None => what,
        }
    };
    let own = changes
        .iter()
        .filter(|it| it["key"]["name"] != "kube-root-ca.crt");
    own.map(line).collect()
}

/// The lines of a namespace's ConfigMaps.
async fn config_maps(server: &Server, namespace: &str) -> Vec<String> {
    lines(
        &search(
            server,
            &format!("resource=configmaps&namespace={namespace}"),
        )
        .await,
    )
}

/// `created a` for each change in a sync of this revision.
async fn of_commit(server: &Server, revision: &str) -> Vec<String> {
    let found = lines(&search(server, &format!("commit={revision}")).await);
    let what = |line: &String| line.split(':').next().unwrap().to_owned();
    found.iter().map(what).collect()
}

/// How a link names the commits between two hashes of `tools::commit`.
fn git_log(old: char, new: char, path: &str) -> String {
    let [old, new] = [old, new].map(|digit| digit.to_string().repeat(12));
    format!("`git log {old}..{new} -- {path}` of {}", tools::REPOSITORY)
}

/// The same for a manager's first sync.
fn first_git_log(new: char, path: &str) -> String {
    let new = new.to_string().repeat(12);
    format!("`git log {new} -- {path}` of {}", tools::REPOSITORY)
}
