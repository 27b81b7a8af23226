//! `reckon backup list`: the ranges of history that can be restored for each cluster, and the gaps between them.

use std::process::ExitCode;

use anyhow::Result;
use archive::{Chains, Moment, branches};
use serde_json::{Value, json};

use super::location::Location;
use super::{URLS, size};
use client::connection::Connection;
use client::output::{self, table};

#[derive(clap::Args)]
#[command(after_help = format!("\
Examples:
  reckon backup list
  reckon backup list --backup s3://backups/reckon

Each row is a contiguous range of history; any moment within it can be restored. A cluster has several rows if archiving stopped for \
longer than its history retention. The history between two rows is lost. A restore starts at the newest base before its moment; bases within a row are \
listed below the table.

{URLS}"))]
pub struct Args {
    /// The URL of the backups [default: the cluster's archive]
    #[arg(long = "backup", value_name = "URL")]
    from: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let Location { archive, .. } = Location::open(args.from.as_deref(), &args.connection).await?;
    let mut items = Vec::new();
    let (mut gaps, mut wrong, mut needless) = (Vec::new(), Vec::new(), Vec::new());
    let mut histories = Vec::new();
    for cluster in archive.clusters().await? {
        histories.extend(
            branches::all(&archive, cluster)
                .await?
                .into_iter()
                .map(|it| (cluster, it)),
        );
    }
    for (cluster, archive) in histories {
        let chains = match Chains::of(&archive, cluster).await {
            Ok(chains) => chains,
            Err(error) => {
                items.push(json!({ "cluster": cluster, "error": error.to_string() }));
                continue;
            }
        };
        items.extend(chains.all.iter().map(|chain| {
            let mut item = json!({
                "cluster": cluster, "first": chain.first(), "last": chain.last(), "begins": chain.begins().map(|begins| begins.milli()),
                "time": chain.time().milli(), "events": chain.events(), "files": chain.files().count(), "bytes": chain.bytes(),
            });
            let bases = chains.spare.iter().map(|base| (&base.head.beginning, &base.pages));
            let bases = bases.filter(|(at, _)| (chain.first()..=chain.last()).contains(&at.revision));
            let bases = bases.map(|(at, pages)| {
                let bytes: u64 = pages.iter().map(|page| page.bytes).sum();
                json!({ "revision": at.revision, "time": at.clock.milli(), "bytes": bytes })
            });
            let bases: Vec<Value> = bases.collect();
            if chain.base.as_ref().is_some_and(|base| base.revision() == chains.expired) {
                item["expiredBefore"] = chains.expired.into();
            }
            if let Some(branch) = archive.branch() {
                item["branch"] = branch.into();
            }
            if !bases.is_empty() {
                item["bases"] = bases.into();
            }
            item
        }));
        if let (true, Err(error)) = (chains.all.is_empty(), chains.holding(Moment::End)) {
            items.push(json!({ "cluster": cluster, "error": error.to_string() }));
            continue;
        }
        gaps.extend(
            chains
                .gaps()
                .into_iter()
                .map(|gap| json!({ "cluster": cluster, "first": gap.first, "last": gap.last })),
        );
        wrong.extend(chains.wrong.iter().map(ToString::to_string));
        needless.extend(chains.needless.iter().map(ToString::to_string));
    }
    let answer = json!({ "url": archive.url(), "items": items, "gaps": gaps, "wrong": wrong, "needless": needless });
    output::print(args.connection.output, &answer, || {
        text(archive.url(), &items, &gaps, &[wrong, needless].concat())
    })?;
    Ok(ExitCode::SUCCESS)
}

fn text(url: &str, items: &[Value], gaps: &[Value], defects: &[String]) -> String {
    let rows = items.iter().map(|item| {
        let number = |field: &str| item[field].to_string();
        let text = |field: &str| item[field].as_str().unwrap_or_default().to_owned();
        if item["error"].is_string() {
            return vec![text("cluster"), format!("unusable: {}", text("error"))];
        }
        vec![
            item["branch"].as_str().map_or(text("cluster"), |branch| {
                format!("{}#branch={branch}", text("cluster"))
            }),
            format!("{} to {}", number("first"), number("last")),
            item["begins"]
                .as_str()
                .unwrap_or("cluster creation")
                .to_owned(),
            text("time"),
            number("events"),
            number("files"),
            size(item["bytes"].as_u64().unwrap_or_default()),
        ]
    });
    let rows: Vec<_> = rows.collect();
    if rows.is_empty() {
        return format!("No backups found at {url}.\n");
    }
    let header = [
        "CLUSTER",
        "REVISIONS",
        "FROM",
        "TO",
        "EVENTS",
        "FILES",
        "SIZE",
    ];
    let gaps = gaps.iter().map(|gap| {
        let cluster = gap["cluster"].as_str().unwrap_or_default();
        let (first, last) = (&gap["first"], &gap["last"]);
        format!("Cluster {cluster}: revisions {first} to {last} are missing.\n")
    });

    let wrong = defects.iter().map(|wrong| output::escape(wrong) + "\n");
    let below: String = items
        .iter()
        .flat_map(base_lines)
        .chain(gaps)
        .chain(wrong)
        .collect();
    table(&header, rows) + &below
}

fn base_lines(item: &Value) -> impl Iterator<Item = String> {
    let cluster = item["cluster"].as_str().unwrap_or_default();
    let bases = item["bases"].as_array().into_iter().flatten();
    let expired = item["expiredBefore"].as_u64().map(|base| {
        format!("Cluster {cluster}: the history before the base at revision {base} has expired.\n")
    });
    expired.into_iter().chain(bases.map(move |base| {
        format!(
            "Cluster {cluster}: base at revision {} ({}), {}.\n",
            base["revision"],
            base["time"].as_str().unwrap_or_default(),
            size(base["bytes"].as_u64().unwrap_or_default())
        )
    }))
}
