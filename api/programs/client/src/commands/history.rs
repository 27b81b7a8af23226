//! `reckon history`: lists the changes of an object, a kind, a namespace or the cluster, or the outcome of one request.

mod cursor;
mod links;
mod object;
mod table;

use std::process::ExitCode;

use anyhow::{Result, bail};
use eventstore::Time;
use protocol::{Change, ChangePage, Coverage, Folded, Received, RequestOutcome};
use serde_json::json;

use super::columns::CSV;
use super::resource::{Target, escape};
use super::search::{self, MAX_PAGE, Search};
use super::unseen;
use crate::connection::Connection;
use crate::output::{self, Format};
use crate::rest::Client;
use table::{Scope, Table};

/// Changes listed without `--limit`. They arrive newest first and are printed newest last, so all are held in memory.
const DEFAULT_LIMIT: usize = 10_000;
/// Past changes that `--follow` starts with, without `--since` and `--limit`.
const FOLLOW_BACKLOG: usize = 10;
const NO_SYNC: &str = "\
No changes found for this commit. Argo CD and Flux record only the head that they synced, and not each commit before it, so try the \
hash of a later commit. Only the syncs of managers that you may read are searched.";

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon history deployment/web
  reckon history deployments -n shop --field spec.replicas
  reckon history -n shop --verb delete --since yesterday --until today
  reckon history --user alice --since 2026-11-21T08:00:00Z --until 2026-11-21T12:00:00Z
  reckon history -A --since 10m --follow
  reckon history --commit 4f2a9c1
  reckon history secret/db --verb read
  reckon history deployment/web --backup s3://backups/reckon

Without -n or -A, the namespace is that of the kubeconfig context, or 'default', but --user, --credential and --commit search all \
namespaces. Changes are listed oldest first. A deleted object keeps its \
history. By default only the newest 10,000 changes are listed: use --limit to change that number, and --before to page through older changes.

With -o and one object but no filter, every change is listed.")]
pub struct Args {
    #[command(flatten)]
    pub search: search::Args,
    /// List only the newest N changes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// List only changes older than the event at this revision
    #[arg(long, value_name = "REVISION")]
    pub before: Option<u64>,
    /// Keep printing changes as they happen
    #[arg(short, long, conflicts_with_all = ["until", "before", "commit"])]
    pub follow: bool,
    /// With --follow: keep the position in this file, and resume from it without a gap
    #[arg(long, value_name = "FILE", requires = "follow")]
    cursor_file: Option<std::path::PathBuf>,
    /// List the routine changes of controllers and programs instead of counting them, and each change of a kubectl command or a Helm operation
    #[arg(long)]
    unfold: bool,

    /// Show every changed field with its whole values; the same as -o wide
    #[arg(long, conflicts_with = "output")]
    wide: bool,
    /// Write CSV, with one row for each change; the same as -o csv
    #[arg(long, conflicts_with_all = ["output", "wide", "follow", "id"])]
    csv: bool,
    /// Show the outcome of one request, by the Audit-Id header of the request or its response
    #[arg(long, value_name = "AUDIT-ID", conflicts_with_all = [
        "object", "all_namespaces", "since", "until", "user", "credential", "verb", "selector", "field", "commit", "limit", "before", "follow", "unfold",
    ])]
    pub id: Option<String>,
    #[command(flatten)]
    pub connection: Connection,
}

/// The newest changes of a search, oldest first.
#[derive(Default)]
struct Listing {
    items: Vec<Received<Change>>,
    folded: Folded,
    /// The `--before` that lists older changes, if there may be some.
    older: Option<u64>,
    /// The newest revision that was searched.
    revision: u64,
    horizon: u64,
    unseen: Vec<protocol::Unseen>,
    coverage: Option<Coverage>,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let (client, format) = (args.connection.client()?, args.connection.output);
    if let Some(id) = &args.id {
        let namespace = args.search.namespace.as_ref().or(client.namespace.as_ref());
        let namespace = escape(namespace.map_or("", String::as_str));
        let path = format!("/reckon/v1/history?id={}&namespace={namespace}", escape(id));
        let outcome: Received<RequestOutcome> = client.read(&path).await?;
        output::print(format, &outcome, || outcome_text(&outcome))?;
        return Ok(ExitCode::SUCCESS);
    }
    let namespace = client.namespace.as_deref().unwrap_or("default");
    let mut search = args.search.resolve(&client, Some(namespace)).await?;
    search.set("unfold", &args.unfold.to_string());
    // A follower must get each record once, so it selects by the time of writing.
    if !args.follow {
        search.set("happened", "true");
    }
    // JSON, YAML and CSV keep the rows that programs rely on.
    if format.is_none() && !args.csv && !args.unfold {
        search.set("summarize", "true");
    }
    if let Some(before) = args.before {
        search.set_range("before", &before.to_string());
    }
    let limit = match args.limit {
        Some(limit) => limit as usize,
        None if args.follow && args.search.since.is_none() => FOLLOW_BACKLOG,
        None => DEFAULT_LIMIT,
    };
    let is_plain = !args.search.has_filter() && !args.follow && !args.csv;
    if let Some(target) = search.object.as_ref().filter(|_| is_plain) {
        return object_history(&args, &client, &search, target, limit).await;
    }
    let mut table = Table::for_stdout(match (&search.object, &search.namespace) {
        (Some(_), _) => Scope::Object,
        (None, Some(_)) => Scope::Namespace,
        (None, None) => Scope::Cluster,
    })
    .wide(args.wide)
    .by_operation(!args.unfold);
    if args.follow {
        return follow(&args, &search, table, limit).await;
    }
    let listing = newest(&search, limit).await?;
    if args.search.commit.is_some() && listing.is_empty() {
        output::eprint_line(NO_SYNC);
    }
    if args.csv {
        let rows = listing.items.iter();
        let rows = rows.map(|item| CSV.map(|column| column.text(item)));
        output::write(&output::csv(CSV.map(|column| column.name), rows)?)?;
        let folded = table.folded(listing.folded);
        folded.lines().for_each(output::eprint_line);
        note_older(&args, &search, &listing, limit);
        return Ok(ExitCode::SUCCESS);
    }
    let value = json!({"items": listing.items, "before": listing.older, "folded": listing.folded});
    let value = unseen::with_coverage(value, listing.coverage.as_ref(), &listing.unseen);
    output::print(format, &search.scope.label(&value), || {
        table.rows(&listing.items) + &table.folded(listing.folded)
    })?;
    if format.is_none() && listing.is_empty() && args.search.commit.is_none() {
        let saw_all =
            listing.unseen.is_empty() && (listing.horizon == 0 || args.search.since.is_some());
        output::eprint_line(if saw_all {
            "No changes found."
        } else {
            "Nothing matches in the part of history that was seen."
        });
    }
    note_older(&args, &search, &listing, limit);
    Ok(ExitCode::SUCCESS)
}

/// The cursor moves only past what has been written out.
async fn follow(
    args: &Args,
    search: &Search<'_>,
    mut table: Table,
    limit: usize,
) -> Result<ExitCode> {
    let (format, mut folded) = (args.connection.output, Folded::default());
    let mut unseen = Vec::new();
    let mut cursor = cursor::Cursor::open(args.cursor_file.as_deref(), search).await?;
    if cursor.token().is_empty() {
        let listing = newest(search, limit).await?;
        note_older(args, search, &listing, limit);
        (folded, unseen) = (listing.folded, listing.unseen);
        print_followed(format, &mut table, &listing.items, &mut folded)?;
        cursor.advance(Some(format!(
            "{}-{}",
            listing.revision + 1,
            listing.revision
        )))?;
    } else if format.is_none() {
        output::eprint_line(&format!("Resuming the search {}.", search.scope));
        unseen::print(&search.unseen);
    }
    let start = cursor.token().to_owned();
    let mut show = |page: ChangePage<Received<Change>>| {
        folded.add(page.folded);
        let known = unseen.len();
        unseen::add(&mut unseen, page.unseen);
        unseen::print(&unseen[known..]);
        print_followed(format, &mut table, &page.items, &mut folded)?;
        cursor.advance(page.token)
    };
    search.follow(&start, &mut show).await?;
    Ok(ExitCode::SUCCESS)
}

/// One object without a filter, where an empty history is an error.
async fn object_history(
    args: &Args,
    client: &Client,
    search: &Search<'_>,
    target: &Target,
    limit: usize,
) -> Result<ExitCode> {
    let format = args.connection.output;
    // Programs rely on the content of `-o json`, which therefore takes only its coverage from a search.
    let mut listing = match format {
        Some(_) => coverage_only(search).await?,
        None => newest(search, limit).await?,
    };

    if listing.is_empty() {
        (listing.items, listing.older) = object::list(client, target, limit, args.before).await?;
        listing.limit_coverage_to_items();
        if !args.search.show_secrets {
            for item in &mut listing.items {
                *item = super::secret_mask::masked(item)?;
            }
        }
    }
    if listing.is_empty() {
        note_older(args, search, &listing, limit);
        bail!("no history found for {target}");
    }

    let value = json!({"items": listing.items, "before": listing.older});
    let value = unseen::with_coverage(value, listing.coverage.as_ref(), &listing.unseen);
    output::print(format, &search.scope.label(&value), || {
        let mut table = Table::for_stdout(Scope::Object).wide(args.wide);
        table.rows(&listing.items) + &table.folded(listing.folded)
    })?;
    note_older(args, search, &listing, limit);
    Ok(ExitCode::SUCCESS)
}

impl Listing {
    fn is_empty(&self) -> bool {
        self.items.is_empty() && self.folded == Folded::default()
    }

    /// A listing that ends at its limit has not searched the time before its oldest change.
    fn limit_coverage_to_items(&mut self) {
        let oldest = self.items.first().filter(|_| self.older.is_some());
        if let Some(time) = oldest.and_then(|item| Time::parse(&item.event.time)) {
            // An older change may have the same millisecond.
            let start = time.plus_ms(1).milli();
            self.coverage = self.coverage.take().map(|it| it.stopped_at(&start));
        }
    }
}

async fn coverage_only(search: &Search<'_>) -> Result<Listing> {
    let page: ChangePage = search.page("newest", 1, None).await?;
    Ok(Listing {
        unseen: page.unseen,
        coverage: page.coverage,
        ..Listing::default()
    })
}

async fn newest(search: &Search<'_>, limit: usize) -> Result<Listing> {
    let mut listing = Listing {
        unseen: search.unseen.clone(),
        ..Listing::default()
    };
    let mut token = None;
    loop {
        let size = MAX_PAGE.min(limit - listing.items.len());
        let page: ChangePage<Received<Change>> =
            search.page("newest", size, token.as_deref()).await?;
        listing.items.extend(page.items);
        listing.folded.add(page.folded);
        listing.revision = listing.revision.max(page.revision);
        listing.horizon = page.horizon;
        unseen::add(&mut listing.unseen, page.unseen);
        listing.coverage = listing.coverage.or(page.coverage);
        token = page.token;
        if token.is_none() || listing.items.len() >= limit {
            break;
        }
    }
    listing.items.reverse();
    // The oldest event is listed again, because it may have more changes.
    let oldest = listing.items.first().filter(|_| token.is_some());
    listing.older = oldest.map(|item| item.event.revision + 1);
    listing.limit_coverage_to_items();
    Ok(listing)
}

/// Says what was searched, and what the listing leaves out.
fn note_older(args: &Args, search: &Search<'_>, listing: &Listing, limit: usize) {
    unseen::print_with_scope(&search.scope, listing.coverage.as_ref(), &listing.unseen);
    if let Some(older) = listing.older
        && args.limit.is_none()
        && limit == DEFAULT_LIMIT
    {
        output::eprint_line(&format!(
            "Showing the newest {limit} changes; use '--before {older}' to list older ones."
        ));
    }
}

/// Prints changes as they come: as rows with the count of what was folded since the last ones, as JSON lines, or as YAML documents.
fn print_followed(
    format: Option<Format>,
    table: &mut Table,
    items: &[Received<Change>],
    folded: &mut Folded,
) -> Result<()> {
    if items.is_empty() {
        return Ok(());
    }
    let text = match format {
        None => table.rows(items) + &table.folded(std::mem::take(folded)),
        Some(Format::Json) => items.iter().map(protocol::to_line).collect(),
        Some(Format::Yaml) => {
            let document = |item| Ok(format!("---\n{}", output::yaml(item)?));
            items.iter().map(document).collect::<Result<String>>()?
        }
    };
    output::checked_line(text.trim_end_matches('\n'))
}

/// What became of one request.
fn outcome_text(outcome: &RequestOutcome) -> String {
    let all = Vec::from_iter(outcome.revisions.iter().map(u64::to_string));
    // A restore may have taken several events.
    match (&outcome.why, &all[..]) {
        (Some(why), []) => format!("rejected: {why}\n"),
        (Some(why), some) => format!(
            "partly accepted as revision {}, then rejected: {why}\n",
            some.join(", ")
        ),
        (None, [] | [_]) => format!("accepted as revision {}\n", output::cell(&outcome.revision)),
        (None, many) => format!("accepted as revisions {}\n", many.join(", ")),
    }
}

/// One object's changes as a table.
pub fn text(items: &[Received<Change>]) -> String {
    Table::for_stdout(Scope::Object).rows(items)
}
