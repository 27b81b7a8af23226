//! `reckon retention`: shows and changes how much history the cluster keeps.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Result, bail};
use bytesize::ByteSize;
use clap::Subcommand;
use protocol::{Change, HistorySize, Received, RetentionChange, RetentionReport, RetentionRequest};

use super::member::server_message;
use super::search::Search;
use crate::connection::Connection;
use crate::input::consent::Consent;
use crate::input::size;
use crate::output::{self, table};
use crate::rest::Client;

const PATH: &str = "/reckon/v1/retention";

#[derive(clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  reckon retention
  reckon retention set --all 1y --dry-run
  reckon retention set --resource events=7d --resource certificates.cert-manager.io=30d
  reckon retention set --max-size 200Gi --namespace-budget off

A server's --history-retention and --ephemeral-history-retention replace their parts of the policy while that server leads."
)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Subcommand)]
enum Command {
    /// Change the policy of the whole cluster; pruned history is gone for good
    Set(Box<SetArgs>),
}

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon retention set --all 90d --dry-run
  reckon retention set --resource leases=1d
  reckon retention set --max-size off

A RETENTION is a duration (90d, 6mo), a number of revisions (1000revisions), or 'forever'. Settings that are not given stay as they are. \
The policy prunes nothing that a hold keeps or that the archive has not received. On a terminal, the command says what would be lost, and asks.")]
struct SetArgs {
    #[command(flatten)]
    settings: Settings,
    /// Only show the new policy, and what it would free
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Args)]
#[group(required = true, multiple = true)]
struct Settings {
    /// How long to keep all history
    #[arg(long, value_name = "RETENTION", value_parser = retention)]
    all: Option<String>,
    /// How long to keep the versions of a resource, named as for kubectl; 'forever' leaves it to --all. May be repeated
    #[arg(long, value_name = "NAME=RETENTION", value_parser = resource)]
    resource: Vec<(String, String)>,
    /// How long to keep the renewals of Leases that change nothing but the time
    #[arg(long, value_name = "RETENTION", value_parser = retention)]
    renewals: Option<String>,
    /// The size of history on each server beyond which it is pruned, or 'off'
    #[arg(long, value_name = "SIZE", value_parser = size_or_off)]
    max_size: Option<u64>,
    /// The history that clients may add to one namespace in an hour before they get HTTP 429, or 'off'
    #[arg(long, value_name = "SIZE", value_parser = size_or_off)]
    namespace_budget: Option<u64>,
    /// Start from the policy of a new cluster instead of the present one
    #[arg(long)]
    defaults: bool,
}

/// Checked here too, because a server of 0.6 takes a bare number for revisions.
fn retention(text: &str) -> Result<String, String> {
    protocol::retention_syntax::parse(text).map(|_| text.to_owned())
}

fn resource(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, keep)) if !name.is_empty() => Ok((name.to_owned(), retention(keep)?)),
        _ => Err("expected a resource and its retention, such as events=30d".to_owned()),
    }
}

/// `off` is sent as 0.
fn size_or_off(text: &str) -> Result<u64, String> {
    if text == "off" {
        return Ok(0);
    }
    match size::bytes(text)? {
        0 => Err("the size must not be 0: use 'off' for no limit".to_owned()),
        bytes => Ok(bytes),
    }
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let (format, answer) = match args.command {
        None => {
            let connection = args.connection;
            (connection.output, connection.client()?.read(PATH).await)
        }
        Some(Command::Set(set)) => {
            let asked = request(set.settings, set.dry_run)?;
            let client = set.connection.client()?;
            if set.consent.is_needed() && !set.dry_run {
                confirm(&client, &asked, &set.consent).await?;
            }
            (set.connection.output, client.post(PATH, &asked).await)
        }
    };
    let report: Received<RetentionReport> = answer.map_err(server_message)?;
    output::print(format, &report, || text(&report))?;
    for warning in &report.warnings {
        output::eprint_line(&format!("warning: {}", output::escape(warning)));
    }
    Ok(ExitCode::SUCCESS)
}

/// Asks if the policy prunes something at once.
async fn confirm(client: &Client, asked: &RetentionRequest, consent: &Consent) -> Result<()> {
    let trial = RetentionRequest {
        dry_run: true,
        ..asked.clone()
    };
    let report: Received<RetentionReport> =
        client.post(PATH, &trial).await.map_err(server_message)?;
    let Some(change) = &report.change else {
        return Ok(());
    };
    let mut losses = Vec::new();
    let resources = change
        .horizons
        .iter()
        .map(|(resource, to)| (resource.as_str(), *to));
    for (resource, horizon) in [("", change.horizon)].into_iter().chain(resources) {
        losses.extend(loss(client, resource, horizon).await);
    }
    if losses.is_empty() {
        Ok(())
    } else {
        consent.require(&losses.join(" ")).await
    }
}

/// What a new horizon prunes of a resource, or of all if that is empty. None if it prunes nothing.
async fn loss(client: &Client, resource: &str, horizon: u64) -> Option<String> {
    let mut search = Search::new(client);
    search.set("resource", resource);
    search.set("unfold", "true");
    search.set_range("before", &horizon.to_string());
    let what = match resource {
        "" => "all history".to_owned(),
        resource => format!("the old versions of {resource}"),
    };
    let from = match search.page::<Change>("oldest", 1, None).await {
        _ if horizon == 0 => return None,
        Ok(page) if page.items.is_empty() && page.token.is_none() && page.unseen.is_empty() => {
            return None;
        }
        Ok(page) => page
            .items
            .first()
            .map(|it| format!(" from {}", it.event.when())),
        Err(_) => None,
    };
    let to = Search::new(client).time_at(horizon).await;
    // A search that found the start finds no end only if nothing has changed since the horizon.
    let to = to.unwrap_or_else(|| match from {
        Some(_) => "now".to_owned(),
        None => format!("revision {horizon}"),
    });
    Some(format!(
        "This deletes {what}{} up to {to}.",
        from.unwrap_or_default()
    ))
}

fn request(settings: Settings, dry_run: bool) -> Result<RetentionRequest> {
    let mut resources = BTreeMap::new();
    for (name, keep) in settings.resource {
        if resources.insert(name.clone(), keep).is_some() {
            bail!("the resource {name} is given twice");
        }
    }
    Ok(RetentionRequest {
        defaults: settings.defaults,
        all: settings.all,
        resources,
        renewals: settings.renewals,
        max_bytes: settings.max_size,
        namespace_bytes_per_hour: settings.namespace_budget,
        dry_run,
    })
}

fn text(report: &RetentionReport) -> String {
    let row = |name: &str, keep: &str| vec![name.to_owned(), keep.to_owned()];
    let size = |bytes: Option<u64>, unit: &str| {
        bytes.map_or("off".to_owned(), |it| format!("{}{unit}", ByteSize(it)))
    };
    let mut rows = vec![row("all", &report.all)];
    let resources = report.resources.iter();
    rows.extend(resources.map(|(name, keep)| row(&format!("resource {name}"), keep)));
    let budget = size(report.namespace_bytes_per_hour, " an hour");
    rows.extend([
        row("renewals", &report.renewals),
        row("max size", &size(report.max_bytes, "")),
        row("namespace budget", &budget),
    ]);
    let note = match &report.change {
        Some(change) => Some(effect(change)),
        None => report.history.as_ref().map(outlook),
    };
    let unset = "The cluster has no policy. 'reckon retention set --defaults' gives it that of a new cluster.";
    let unset = (!report.recorded).then(|| unset.to_owned());
    let notes = note.into_iter().chain(unset);
    table(&["SETTING", "VALUE"], rows) + &String::from_iter(notes.map(|it| format!("\n{it}\n")))
}

fn effect(change: &RetentionChange) -> String {
    let (done, frees, keeps) = match change.revision {
        Some(revision) => (format!("Recorded at revision {revision}."), "frees", "is"),
        None => (
            "Dry run: nothing was changed.".to_owned(),
            "would free",
            "would be",
        ),
    };
    let freed = match change.freed_bytes {
        None => "an unknown amount of space".to_owned(),
        Some(0) => "no space now".to_owned(),
        Some(bytes) => format!("about {} on each server", ByteSize(bytes)),
    };
    let kept = kept_from(change.horizon, &change.horizons);
    let kept = kept.map(|kept| format!(" History {keeps} kept {kept}."));
    format!(
        "{done} The policy {frees} {freed}.{}",
        kept.unwrap_or_default()
    )
}

/// The horizons in words; `None` if nothing is pruned.
pub(super) fn kept_from(horizon: u64, resources: &BTreeMap<String, u64>) -> Option<String> {
    let own = resources.iter();
    let own = own.map(|(resource, at)| format!("for {resource} from revision {at}"));
    let all = (horizon > 0).then(|| format!("from revision {horizon}"));
    let reaches = Vec::from_iter(all.into_iter().chain(own));
    (!reaches.is_empty()).then(|| reaches.join(", "))
}

/// The size of history, its growth, and how far back it will reach.
pub(super) fn outlook(size: &HistorySize) -> String {
    let age = |age_s: u64| {
        kinds::age::human(i64::try_from(age_s.saturating_mul(1_000)).unwrap_or(i64::MAX))
    };
    let bound = size.max_bytes.map(|max| format!(" of {}", ByteSize(max)));
    let reach = match size.reach_s {
        Some(reach_s) => format!("will reach back about {}", age(reach_s)),
        None => "nothing limits it but the disk".to_owned(),
    };
    format!(
        "History takes about {}{} and grows by {} a day. It covers {}, and {reach}.",
        ByteSize(size.bytes),
        bound.unwrap_or_default(),
        ByteSize(size.growth_bytes_per_day),
        age(size.age_s)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::message;
    use serde_json::json;

    #[test]
    fn the_policy_and_its_effect_in_words() {
        let table = "\
SETTING            VALUE
all                5000revisions
resource events    30d
renewals           1h
max size           50.0 GiB
namespace budget   off
";
        let history = json!({"bytes": 3 << 20, "maxBytes": 50_u64 << 30, "growthBytesPerDay": 80 << 20, "ageS": 3_600, "reachS": 640 * 86_400});
        for (change, note) in [
            (
                json!(null),
                "History takes about 3.0 MiB of 50.0 GiB and grows by 80.0 MiB a day. It covers 60m, and will reach back about 640d.",
            ),
            (
                json!({"freedBytes": 1_536, "horizon": 7, "horizons": {"events": 9}}),
                "Dry run: nothing was changed. The policy would free about 1.5 KiB on each server. History would be kept from revision 7, \
                 for events from revision 9.",
            ),
            (
                json!({"revision": 12, "freedBytes": 0}),
                "Recorded at revision 12. The policy frees no space now.",
            ),
        ] {
            let report = json!({
                "recorded": true, "all": "5000revisions", "resources": {"events": "30d"}, "renewals": "1h", "maxBytes": 50_u64 << 30,
                "history": history, "change": change,
            });
            assert_eq!(text(&message(report)), format!("{table}\n{note}\n"));
        }
    }
}
