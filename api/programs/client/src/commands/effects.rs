//! `reckon effects`: prints the tree of changes that one event caused. The server finds them.

use std::process::ExitCode;

use anyhow::Result;
use eventstore::Time;
use protocol::{Cut, Effect, Effects, Received};

use super::event_text::{actor, intent, key};
use crate::connection::Connection;
use crate::output::{self, escape};

/// Deeper effects are not indented further, and show their parent instead.
const MAX_INDENTED_DEPTH: usize = 12;
/// Objects that are named for one event.
const SHOWN_OBJECTS: usize = 3;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon history deployment/web
  reckon effects 1203
  reckon effects 1203 --limit 5000 -o json

Each change is listed below the one that woke its controller or agent. 'reckon why' follows the same links backwards.")]
pub struct Args {
    /// The revision of a change, as 'reckon history' prints it
    revision: u64,
    /// Show at most this many effects, the earliest ones (up to 10000)
    #[arg(long, value_name = "N", default_value_t = 200)]
    limit: u64,
    /// A namespace whose history you may read, if you may not read every namespace's [default: the namespace of the kubeconfig context]
    #[arg(short, long)]
    namespace: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let (revision, limit) = (args.revision, args.limit);
    let namespace = args.namespace.as_ref().or(client.namespace.as_ref());
    let namespace = super::resource::escape(namespace.map_or("", String::as_str));
    let path =
        format!("/reckon/v1/effects?revision={revision}&limit={limit}&namespace={namespace}");
    let answer: Received<Effects> = client.read(&path).await?;
    output::print(args.connection.output, &answer, || text(&answer))?;
    super::unseen::print(&answer.unseen);
    Ok(ExitCode::SUCCESS)
}

fn text(answer: &Effects) -> String {
    let Some((root, effects)) = answer.items.split_first() else {
        return String::new();
    };
    let mut text = format!(
        "{} at {}: {}\n",
        root.event.revision,
        root.event.when(),
        action(root)
    );
    let ms = |item: &Effect| Time::parse(&item.event.time).map_or(0, Time::ms);
    for (item, branch) in effects.iter().zip(branches(effects)) {
        let after = (ms(item) - ms(root)) as f64 / 1000.0;
        text += &format!(
            "{branch}{} +{after:.3}s {}\n",
            item.event.revision,
            action(item)
        );
    }
    let (count, searched) = (effects.len(), answer.searched_to);
    text + &match answer.cut {
        None if count == 0 => "\nIt has caused no change.\n".to_owned(),
        None => String::new(),
        Some(Cut::Limit) => format!(
            "\nCut after {count} effects: there are more after revision {searched}. Raise --limit, or start from one of these.\n"
        ),
        Some(_) => format!(
            "\nCut at revision {searched} of {}: later history was not searched. Start from one of these effects to go on.\n",
            answer.revision
        ),
    }
}

/// The tree's lines before each effect. They are built from the end, where it is known which depths have a later sibling.
fn branches(effects: &[Effect]) -> Vec<String> {
    let mut has_later = Vec::new();
    let mut branches = Vec::from_iter(effects.iter().rev().map(|item| {
        let depth = item.depth.max(1);
        let shown = depth.min(MAX_INDENTED_DEPTH + 1);
        has_later.resize(shown, false);
        let trunk = has_later[..shown - 1].iter();
        let trunk = String::from_iter(trunk.map(|later| if *later { "│  " } else { "   " }));
        let has_later_sibling = std::mem::replace(&mut has_later[shown - 1], true);
        if depth > MAX_INDENTED_DEPTH {
            format!("{trunk}{} → ", item.parent.unwrap_or_default())
        } else if has_later_sibling {
            trunk + "├─ "
        } else {
            trunk + "└─ "
        }
    }));
    branches.reverse();
    branches
}

/// `reconciler default-scheduler: Bind to a (updated pods/shop/web-1, and 1 more)`
fn action(item: &Effect) -> String {
    let changes = item.changes.iter();
    // The Events that accompany a change repeat its intent.
    let (events, mut named): (Vec<_>, Vec<_>) =
        changes.partition(|change| change.key.resource == "events");
    let mut count = item.change_count;
    if named.is_empty() {
        named = events;
    } else {
        count = count.saturating_sub(events.len());
    }
    let named = named.into_iter().take(SHOWN_OBJECTS);
    let mut parts = Vec::from_iter(
        named.map(|one| format!("{} {}", escape(one.change.as_str()), key(&one.key))),
    );
    match count.saturating_sub(parts.len()) {
        0 if parts.is_empty() => parts.push(escape(&item.event.happened)),
        0 => {}
        more => parts.push(format!("and {more} more")),
    }
    format!(
        "{}: {} ({})",
        actor(&item.event.actor),
        intent(&item.event),
        parts.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::message;
    use serde_json::{Value, json};

    fn item(revision: u64, depth: u64) -> Value {
        let change =
            |resource| json!({"change": "created", "key": {"resource": resource, "name": "a"}});
        json!({
            "revision": revision, "depth": depth, "parent": revision - 1, "time": format!("2026-11-21T09:00:{revision:02}Z"),
            "actor": {"kind": "user", "name": "eve"}, "intentText": "x\u{1b}", "changes": [change("pods"), change("events")], "changeCount": 2,
        })
    }

    #[test]
    fn effects_are_drawn_as_a_tree_that_says_when_it_is_cut() {
        let items = [item(1, 0), item(2, 1), item(4, 2), item(3, 1), item(5, 2)];
        let expected = r"1 at 2026-11-21T09:00:01Z: eve: x\x1b (created pods/a)
├─ 2 +1.000s eve: x\x1b (created pods/a)
│  └─ 4 +3.000s eve: x\x1b (created pods/a)
└─ 3 +2.000s eve: x\x1b (created pods/a)
   └─ 5 +4.000s eve: x\x1b (created pods/a)
";
        assert_eq!(text(&message(json!({"items": items}))), expected);
        for (cut, notice) in [
            (
                "limit",
                "\nCut after 4 effects: there are more after revision 7.",
            ),
            ("search", "\nCut at revision 7 of 9: later history"),
        ] {
            let answer = json!({"items": items, "cut": cut, "searchedTo": 7, "revision": 9});
            let text = text(&message(answer));
            assert!(text.starts_with(&format!("{expected}{notice}")), "{text}");
        }
    }

    #[test]
    fn a_long_chain_is_not_indented_without_end() {
        let chain = Vec::from_iter((1..50).map(|depth| message(item(depth + 1, depth))));
        let indent = "   ".repeat(MAX_INDENTED_DEPTH);
        assert_eq!(branches(&chain).pop(), Some(format!("{indent}49 → ")));
    }
}
