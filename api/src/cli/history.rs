//! `reckon history`: lists the changes of an object, or the outcome of one request.

use std::process::ExitCode;

use anyhow::{Result, bail};
use http::StatusCode;
use serde_json::{Value, json};

use super::Connection;
use super::resource::{Target, escape};
use crate::client::RequestError;
use crate::output::{self, table};

/// Changes that a server is asked for at once: some have large differences.
const PAGE: usize = 100;
/// Changes that are listed where nobody says how many: they come newest first and are printed newest last, and are held until then.
const MOST: usize = 10_000;
/// Changes shown of one event before the rest is counted: a rollout's status touches a dozen fields.
const SHOWN_CHANGES: usize = 3;
/// Characters of a value in the table.
const SHOWN_VALUE: usize = 40;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon history deployment/web
  reckon history pod/web-1 -n shop --limit 20
  reckon history deployments.apps/web -o json
  reckon history node/agent-1

Changes are listed oldest first. A deleted object keeps its history. By default only the newest 10,000 changes are listed: use --limit \
to change that number, and --before to page through older changes.")]
pub struct Args {
    /// The object, named as in kubectl, such as deployment/web
    #[arg(value_name = "KIND/NAME", required_unless_present = "id")]
    object: Option<String>,
    /// The object's namespace [default: the namespace of the kubeconfig context, or 'default']
    #[arg(short, long)]
    namespace: Option<String>,
    /// Show the outcome of one request, by the Audit-Id header of the request or its response
    #[arg(long, value_name = "AUDIT-ID", conflicts_with_all = ["object", "limit", "before"])]
    id: Option<String>,
    /// List only the newest N changes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// List only changes older than the event at this revision
    #[arg(long, value_name = "REVISION")]
    before: Option<u64>,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    if let Some(id) = &args.id {
        let outcome = client
            .get(&format!("/reckon/v1/history?id={}", escape(id)))
            .await?;
        output::print(args.connection.output, &outcome, || outcome_text(&outcome))?;
        return Ok(ExitCode::SUCCESS);
    }
    let Some(object) = &args.object else {
        bail!("specify an object as KIND/NAME, or a request with --id")
    };
    let target = Target::resolve(&client, object, args.namespace.as_deref()).await?;
    let page = async |size: usize, before: Option<u64>| {
        let mut path = format!("/reckon/v1/history?{}&limit={size}", target.query());
        if let Some(before) = before {
            path.push_str(&format!("&before={before}"));
        }
        client.get(&path).await
    };
    let most = args.limit.map_or(MOST, |limit| limit as usize);
    let (items, older) = newest(most, args.before, page).await?;
    if items.is_empty() {
        bail!("no history found for {target}");
    }
    let value = json!({ "items": items, "before": older });
    output::print(args.connection.output, &value, || text(&items))?;
    if let (None, Some(older)) = (args.limit, older) {
        output::eprint_line(&format!(
            "Showing the newest {most} changes; use '--before {older}' to list older ones."
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// An object's newest changes, oldest first: of events before a revision, if one is given. And before which revision there may be more.
/// `page` gives so many, newest first, that are before one by their own revisions: an event may have several, as one that marks and removes.
async fn newest(
    most: usize,
    before: Option<u64>,
    mut page: impl AsyncFnMut(usize, Option<u64>) -> Result<Value, RequestError>,
) -> Result<(Vec<Value>, Option<u64>), RequestError> {
    let revision = |item: &Value| item["revision"].as_u64().unwrap_or_default();
    let mut items: Vec<Value> = Vec::new();
    let mut from = before;
    let older = loop {
        let size = PAGE.min(most - items.len());
        let mut answer = match page(size, from).await {
            // History begins at the horizon, right behind which the last page ended.
            Err(RequestError::Rejected { code, .. })
                if code == StatusCode::GONE && from != before =>
            {
                break None;
            }
            answer => answer?,
        };
        let Some(Value::Array(found)) = answer.get_mut("items").map(Value::take) else {
            break None;
        };
        let is_last = found.len() < size;
        from = found
            .last()
            .and_then(|item| item["changeRevision"].as_u64());
        let found = found.into_iter();
        items.extend(found.filter(|item| before.is_none_or(|before| revision(item) < before)));
        if is_last {
            break None;
        }
        if items.len() >= most {
            // That event whole: another of its changes may be among what is older.
            break items.last().map(|oldest| revision(oldest) + 1);
        }
    };
    items.reverse();
    Ok((items, older))
}

/// What became of one request.
fn outcome_text(outcome: &Value) -> String {
    let revisions = outcome["revisions"]
        .as_array()
        .map_or(&[][..], Vec::as_slice);
    let all: Vec<String> = revisions.iter().map(Value::to_string).collect();
    // A restore may have taken several events.
    match (outcome["why"].as_str(), &all[..]) {
        (Some(why), []) => format!("rejected: {why}\n"),
        (Some(why), some) => format!(
            "partly accepted as revision {}, then rejected: {why}\n",
            some.join(", ")
        ),
        (None, [] | [_]) => format!("accepted as revision {}\n", outcome["revision"]),
        (None, many) => format!("accepted as revisions {}\n", many.join(", ")),
    }
}

/// One line an event.
pub fn text(items: &[Value]) -> String {
    let rows = items
        .iter()
        .map(|item| {
            vec![
                item["revision"].to_string(),
                time(item),
                actor(&item["actor"]),
                intent(item),
                changes(item),
            ]
        })
        .collect();
    table(&["REVISION", "TIME", "ACTOR", "INTENT", "CHANGE"], rows)
}

/// To the second; the whole is in `-o json`.
pub fn time(item: &Value) -> String {
    let time = item["time"].as_str().unwrap_or("-");
    match time.split_once('.') {
        Some((seconds, _)) => format!("{seconds}Z"),
        None => time.to_string(),
    }
}

/// `admin by kubectl`, `reconciler deployment`, `agent agent-1`.
pub fn actor(actor: &Value) -> String {
    let text = |field: &str| actor[field].as_str().unwrap_or_default();
    let name = text("name");
    match (text("kind"), text("client")) {
        ("user", "") => name.to_string(),
        // `kubectl/v1.32.4 (linux/amd64) kubernetes/…`: the program is what comes first.
        ("user", client) => format!(
            "{name} by {}",
            client.split(['/', ' ']).next().unwrap_or(client)
        ),
        (kind, _) => format!("{kind} {name}"),
    }
}

pub fn intent(item: &Value) -> String {
    item["intentText"]
        .as_str()
        .or(item["intent"].as_str())
        .unwrap_or("-")
        .to_string()
}

/// `created`, `deleted`, or the fields that changed.
pub fn changes(item: &Value) -> String {
    let change = item["change"].as_str().unwrap_or("updated");
    let diff = item["diff"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    if change != "updated" || diff.is_empty() {
        return change.to_string();
    }
    let mut shown: Vec<String> = diff.iter().take(SHOWN_CHANGES).map(field).collect();
    if diff.len() > SHOWN_CHANGES {
        shown.push(format!("and {} more", diff.len() - SHOWN_CHANGES));
    }
    shown.join("; ")
}

/// `spec.replicas: 3 → 10`
fn field(change: &Value) -> String {
    let value = |value: &Value| {
        let text = match value {
            Value::Null => "(none)".to_string(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        match text.char_indices().nth(SHOWN_VALUE) {
            Some((at, _)) => format!("{}…", &text[..at]),
            None => text,
        }
    };
    format!(
        "{}: {} → {}",
        change["path"].as_str().unwrap_or("?"),
        value(&change["from"]),
        value(&change["to"])
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_listed_however_many_pages_they_take() {
        // How many there are, each in an event of its own but for the last two; how many are asked for, and before which revision; which
        // are listed, and before which revision there may be more.
        for (count, most, before, expected, older) in [
            (3, MOST, None, 1..=3, None),
            (200, MOST, None, 1..=200, None),
            (250, MOST, None, 1..=250, None),
            (250, 100, None, 151..=250, Some(152)),
            (250, 120, None, 131..=250, Some(132)),
            (250, 5, Some(101), 96..=100, Some(97)),
            (250, 5, Some(250), 244..=248, Some(245)),
            (250, MOST, Some(250), 1..=248, None),
        ] {
            let change = |number: u64| {
                let event = if number + 1 == count { count } else { number };
                json!({"revision": event, "changeRevision": number})
            };
            let listed = futures::executor::block_on(newest(most, before, async |size, from| {
                let older = 1..from.unwrap_or(count + 1);
                page_of(older.rev().take(size).map(change).collect())
            }));
            let (items, more) = listed.unwrap();
            let numbers: Vec<u64> = items
                .iter()
                .map(|item| item["changeRevision"].as_u64().unwrap())
                .collect();
            assert_eq!(numbers, expected.collect::<Vec<_>>());
            assert_eq!(more, older, "{count}, {most}, {before:?}");
        }
        let nothing = newest(MOST, None, async |_, _| page_of(Vec::new()));
        let refused = futures::executor::block_on(nothing).unwrap_err();
        assert!(refused.to_string().contains("the horizon"), "{refused}");
    }

    /// As of a server whose history does not begin with the first event.
    fn page_of(items: Vec<Value>) -> Result<Value, RequestError> {
        if !items.is_empty() {
            return Ok(json!({ "items": items }));
        }
        Err(RequestError::Rejected {
            code: StatusCode::GONE,
            reason: "Expired".to_string(),
            message: "whatever happened to it lies before the horizon".to_string(),
        })
    }

    #[test]
    fn an_event_in_words() {
        let check = |item: Value, expected: [&str; 4]| {
            assert_eq!(
                [
                    time(&item),
                    actor(&item["actor"]),
                    intent(&item),
                    changes(&item)
                ],
                expected,
                "{item}"
            );
        };
        check(
            json!({ "time": "2026-11-21T09:12:03.123Z", "actor": { "kind": "user", "name": "admin", "client": "kubectl/v1.32.4 (linux/amd64)" },
                "intent": "Scale", "intentText": "Scale 3 → 10", "change": "updated", "diff": [{ "path": "spec.replicas", "from": 3, "to": 10 }] }),
            [
                "2026-11-21T09:12:03Z",
                "admin by kubectl",
                "Scale 3 → 10",
                "spec.replicas: 3 → 10",
            ],
        );
        check(
            json!({ "time": "2026-11-21T09:12:03Z", "actor": { "kind": "reconciler", "name": "deployment" }, "intent": "Create", "change": "created" }),
            [
                "2026-11-21T09:12:03Z",
                "reconciler deployment",
                "Create",
                "created",
            ],
        );
        let many: Vec<Value> = (0..5)
            .map(|n| json!({ "path": format!("f{n}"), "to": "x" }))
            .collect();
        check(
            json!({ "actor": { "kind": "user", "name": "eve" }, "change": "updated", "diff": many }),
            [
                "-",
                "eve",
                "-",
                "f0: (none) → x; f1: (none) → x; f2: (none) → x; and 2 more",
            ],
        );
        let long = json!({ "actor": { "kind": "agent", "name": "agent-1" }, "change": "updated", "diff": [{ "path": "p", "from": "a".repeat(50), "to": null }] });
        check(
            long,
            [
                "-",
                "agent agent-1",
                "-",
                &format!("p: {}… → (none)", "a".repeat(40)),
            ],
        );
    }
}
