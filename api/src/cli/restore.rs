//! `reckon restore`: returns objects of a running cluster to a past state by writing new events, or creates a new cluster from a backup.

use std::process::ExitCode;

use anyhow::{Result, bail};
use serde_json::{Value, json};

use super::history::changes;
use super::resource::Target;
use super::{Connection, shutdown_signal};
use crate::client::Client;
use crate::exit_code::INTERRUPTED;
use crate::{input, output};

mod from_backup;
mod live;

#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("destination").args(["data_dir", "dry_run"]).multiple(true)))]
#[command(after_help = "\
Examples:
  reckon restore configmap/a --at 120 --dry-run
  reckon restore configmap/a --at 120
  reckon restore --namespace shop --at 2026-11-21T08:00:00Z
  reckon restore --all-namespaces --at 1042  all desired state in the cluster
  reckon restore --from s3://backups/reckon --at 2026-11-21T08:00:00Z --data-dir ./new
  reckon restore --from s3://backups/reckon --keep-workloads --data-dir /var/lib/reckon

Without an object, -n or -A, the whole cluster is restored, unless the kubeconfig context sets a namespace; then -n or -A is required.

Objects that changed since that moment are reverted, deleted objects are recreated, and newer objects are deleted. Status, Nodes, \
Leases and Events are not restored, and objects owned by a controller are left to that controller. If the object that you named is \
skipped, the exit code is non-zero. A restore is an ordinary change: 'reckon history' shows who ran it, and restoring the revision \
before it undoes it.

A restore is one atomic event if it fits in 4 MiB and 900 changes. Otherwise it continues in further events with the same id, each \
referring to the previous one. Dependents of an owner that must be recreated also go into a later event, because the owner's new uid is \
known only then. Ctrl-C stops between two events and reports the progress; run the same command to resume.

With --from, the command creates the data directory of the first server of a new cluster. That cluster has the old cluster's whole \
history or, if the backup has gaps, the contiguous range that contains the moment (see 'reckon backup list'). It starts from the \
desired state at that moment, without controller-owned or finished pods, Nodes, Leases or status; --keep-workloads keeps the Nodes and \
pods. The old cluster's agents rejoin it. Its revisions continue above any that the old cluster may have issued (--revision-gap); \
clients at a skipped revision must relist. Start it with 'reckon server --init --data-dir DIR' and join the other servers, or, on one \
machine, with 'reckon up --data-dir DIR'.")]
pub struct Args {
    /// The object to restore [default: all objects in the namespace, or in the cluster]
    #[arg(value_name = "KIND/NAME")]
    object: Option<String>,
    /// The object's name, if the first argument is only a kind
    name: Option<String>,
    /// The namespace to restore or, with KIND/NAME, the object's namespace
    #[arg(short, long)]
    namespace: Option<String>,
    /// Restore the whole cluster, regardless of the namespace of the kubeconfig context
    #[arg(short = 'A', long, conflicts_with_all = ["object", "namespace"])]
    all_namespaces: bool,
    /// The revision or time to restore to, such as 1042, 10m or 2026-11-21T08:00+01:00. A time of day needs an offset [default with
    /// --from: the end of the backup]
    #[arg(
        long,
        value_name = "REVISION|TIME",
        allow_hyphen_values = true,
        required_unless_present = "from"
    )]
    at: Option<String>,
    #[command(flatten)]
    backup: from_backup::Flags,
    /// Show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    if let Some(url) = &args.backup.from {
        let (at, format) = (args.moment(None).await?, args.connection.output);
        return from_backup::run(url, &args.backup, at, args.dry_run, format).await;
    }
    let client = args.connection.client()?;
    let mut asked = json!({ "at": args.moment(Some(&client)).await?, "dryRun": args.dry_run });
    match &args.object {
        Some(object) => {
            let object = input::object::join(object, args.name.as_deref())?;
            let target = Target::resolve(&client, &object, args.namespace.as_deref()).await?;
            target.name_in(&mut asked);
        }
        None => asked["namespace"] = json!(args.whole_namespace(client.namespace.as_deref())?),
    }
    let mut restore = live::Restore::new(asked);
    let stop = shutdown_signal()?;
    let answer = tokio::select! {
        answer = restore.run(&client) => Some(answer?),
        () = stop => None,
    };
    let Some(answer) = answer else {
        output::eprint_line(&format!("Interrupted: {}.", restore.so_far()));
        return Ok(ExitCode::from(INTERRUPTED));
    };
    output::print(args.connection.output, &answer, || text(&answer))?;
    Ok(match args.object.is_some() && is_undone(&answer) {
        true => ExitCode::FAILURE,
        false => ExitCode::SUCCESS,
    })
}

impl Args {
    /// `--at` as a revision or an RFC 3339 time.
    async fn moment(&self, client: Option<&Client>) -> Result<Option<String>> {
        match &self.at {
            Some(at) => input::time::for_writing(at, client).await.map(Some),
            None => Ok(None),
        }
    }

    /// What to restore where no object is named; None: the cluster. Whoever has chosen a namespace for all commands does not expect this
    /// one to go beyond it, and to delete what is new there.
    fn whole_namespace(&self, of_context: Option<&str>) -> Result<Option<&str>> {
        match (self.namespace.as_deref(), of_context) {
            (None, Some(namespace)) if !self.all_namespaces => bail!(
                "the kubeconfig context sets the namespace {namespace}: use '-n {namespace}' to restore that namespace, or \
                 '--all-namespaces' to restore the whole cluster"
            ),
            (asked, _) => Ok(asked),
        }
    }
}

/// What was asked for is left as it is, for a reason that is told.
fn is_undone(answer: &Value) -> bool {
    let has = |field: &str| answer[field].as_array().is_some_and(|all| !all.is_empty());
    answer["dryRun"] != true && !has("items") && has("left")
}

fn text(answer: &Value) -> String {
    let mut text = String::new();
    let items = answer["items"].as_array().map_or(&[][..], Vec::as_slice);
    for item in items {
        let verb = match (item["change"].as_str(), answer["dryRun"] == true) {
            (Some("created"), false) => "recreated",
            (Some("created"), true) => "would be recreated",
            (Some("deleted"), false) => "deleted",
            (Some("deleted"), true) => "would be deleted",
            (_, false) => "reverted",
            (_, true) => "would be reverted",
        };
        text.push_str(&format!("{} {verb}", key(&item["key"])));
        if answer["dryRun"] == true {
            text.push_str(&whole(item));
        } else if item["change"] == "updated" {
            text.push_str(&format!(": {}", changes(item)));
        }
        text.push('\n');
    }
    let left = answer["left"].as_array().map_or(&[][..], Vec::as_slice);
    for left in left {
        let part = |field: &str| left[field].as_str().unwrap_or_default();
        text.push_str(&format!("{} skipped: {}\n", part("key"), part("why")));
    }
    if items.is_empty() && left.is_empty() {
        text.push_str(&format!(
            "Nothing to restore: no changes since revision {}.\n",
            answer["at"]
        ));
    } else if !items.is_empty() && answer["dryRun"] != true {
        let revisions: Vec<String> = answer["revisions"]
            .as_array()
            .into_iter()
            .flatten()
            .map(Value::to_string)
            .collect();
        text.push_str(&format!(
            "Restored to revision {}; written as revision {}.\n",
            answer["at"],
            revisions.join(", ")
        ));
    }
    text
}

/// Every field that would change: one behind the colon, more of them below it.
fn whole(item: &Value) -> String {
    if item["diffLeftOut"] == true {
        return " (diff omitted because of its size: use --dry-run on this object alone to see it)"
            .to_owned();
    }
    let lines = item["diff"].as_array().map_or(&[][..], Vec::as_slice);
    let lines: Vec<String> = lines
        .iter()
        .map(|line| {
            let path = line["path"].as_str().unwrap_or_default();
            let value = |value: &Value| value.as_str().map_or(value.to_string(), str::to_owned);
            match (&line["from"], &line["to"], item["change"] == "updated") {
                (Value::Null, to, false) => format!("+ {path}: {}", value(to)),
                (from, Value::Null, false) => format!("- {path}: {}", value(from)),
                (Value::Null, to, true) => format!("{path}: (none) → {}", value(to)),
                (from, Value::Null, true) => format!("{path}: {} → (none)", value(from)),
                (from, to, _) => format!("{path}: {} → {}", value(from), value(to)),
            }
        })
        .collect();
    match (&lines[..], item["change"] == "updated") {
        ([], _) => String::new(),
        ([one], true) => format!(": {one}"),
        (many, _) => format!(":\n  {}", many.join("\n  ")),
    }
}

fn key(key: &Value) -> String {
    let parts =
        ["resource", "namespace", "name"].map(|part| key[part].as_str().unwrap_or_default());
    parts
        .into_iter()
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_in_words() {
        let key = |name: &str| json!({"resource": "configmaps", "namespace": "shop", "name": name});
        let long = "x".repeat(100);
        let many: Vec<Value> = (0..5)
            .map(|n| json!({"path": format!("data.f{n}"), "from": n, "to": null}))
            .collect();
        let answer = json!({"at": 120, "dryRun": true, "revisions": [], "left": [{"key": "configmaps/shop/e", "why": "its owner is not there"}], "items": [
            {"key": key("a"), "change": "updated", "diff": [{"path": "data.colour", "from": "blue", "to": "red"}]},
            {"key": key("b"), "change": "updated", "diff": many},
            {"key": key("c"), "change": "created", "diff": [
                {"path": "kind", "from": null, "to": "ConfigMap"}, {"path": "data", "from": null, "to": {"text": long}},
            ]},
            {"key": key("d"), "change": "deleted", "diff": [{"path": "data", "from": {"a": "1"}, "to": null}]},
            {"key": key("f"), "change": "created", "diff": [], "diffLeftOut": true},
        ]});
        let expected = format!(
            "configmaps/shop/a would be reverted: data.colour: blue → red\nconfigmaps/shop/b would be reverted:\n  data.f0: 0 → \
             (none)\n  data.f1: 1 → (none)\n  data.f2: 2 → (none)\n  data.f3: 3 → (none)\n  data.f4: 4 → (none)\nconfigmaps/shop/c \
             would be recreated:\n  + kind: ConfigMap\n  + data: {{\"text\":\"{long}\"}}\nconfigmaps/shop/d would be deleted:\n  - \
             data: {{\"a\":\"1\"}}\nconfigmaps/shop/f would be recreated (diff omitted because of its size: use --dry-run on this \
             object alone to see it)\nconfigmaps/shop/e skipped: its owner is not there\n"
        );
        assert_eq!(text(&answer), expected);
    }

    #[test]
    fn what_is_restored_whole() {
        #[derive(clap::Parser)]
        struct Restore {
            #[command(flatten)]
            args: Args,
        }
        // Flags; the context's namespace; the namespace that is restored, `*` for all, or a part of why none is.
        for (flags, of_context, expected) in [
            ("--at 1", None, Ok("*")),
            ("--at 1 -A", None, Ok("*")),
            ("--at 1 -n shop", None, Ok("shop")),
            ("--at 1 -n shop", Some("other"), Ok("shop")),
            ("--at 1 --all-namespaces", Some("shop"), Ok("*")),
            (
                "--at 1",
                Some("shop"),
                Err("'-n shop' to restore that namespace"),
            ),
            ("--at 1 --dry-run", Some("shop"), Err("'--all-namespaces'")),
            ("--at 1 -A -n shop", None, Err("cannot be used with")),
            ("--at 1 -A cm/a", None, Err("cannot be used with")),
            ("--from file:///b", None, Err("--data-dir")),
            ("--from file:///b --dry-run", None, Ok("*")),
            ("--at 1 --keep-workloads", None, Err("--from")),
            (
                "-A --from file:///b --data-dir d",
                None,
                Err("cannot be used with"),
            ),
        ] {
            let words = ["restore"].into_iter().chain(flags.split(' '));
            let parsed = <Restore as clap::Parser>::try_parse_from(words);
            let whole = parsed.map_err(|error| error.to_string()).and_then(|it| {
                let whole = it.args.whole_namespace(of_context);
                let whole = whole.map(|namespace| namespace.unwrap_or("*").to_owned());
                whole.map_err(|error| error.to_string())
            });
            match (whole, expected) {
                (Ok(found), Ok(expected)) => assert_eq!(found, expected, "{flags}"),
                (Err(found), Err(part)) => assert!(found.contains(part), "{flags}: {found}"),
                (found, expected) => panic!("{flags}: {found:?}, expected {expected:?}"),
            }
        }
    }

    #[test]
    fn only_what_is_as_it_was_needs_no_restore() {
        let left = json!({"key": "pods/shop/web-1", "why": "it is its controller's"});
        for (left, expected, undone) in [
            (
                json!([]),
                "Nothing to restore: no changes since revision 120.\n",
                false,
            ),
            (
                json!([left]),
                "pods/shop/web-1 skipped: it is its controller's\n",
                true,
            ),
        ] {
            for dry_run in [true, false] {
                let answer = json!({"at": 120, "dryRun": dry_run, "revisions": [], "items": [], "left": left});
                assert_eq!(text(&answer), expected, "{answer}");
                assert_eq!(is_undone(&answer), undone && !dry_run, "{answer}");
            }
        }
    }
}
