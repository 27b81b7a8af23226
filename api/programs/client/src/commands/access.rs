//! `reckon access`: a user's rights at a moment, each with who granted it and when. Without a user, `holders` answers.

mod holders;

use super::event_text::{actor, key};
use super::resource::escape;
use super::unseen;
use crate::connection::Connection;
use crate::{input, output};
use anyhow::Result;
use protocol::{ActorKind, Change, Grant, LogEvent, Received, Rights};
use std::process::ExitCode;

const SHOWN_RULES: usize = 8;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon access alice
  reckon access alice --group developers --at yesterday
  reckon access system:serviceaccount:shop:operator -n shop
  reckon access --since 2026-10-01 --until 2027-01-01     who was an administrator
  reckon access --can 'get,list,watch secrets' -n shop --since 3mo --csv

Without a user, it lists who held a role or a right, who granted it, and when it ended. The groups of service accounts, and of certificates from 'reckon kubeconfig', are known. Name any other with --group. To see what the \
user has accessed, run 'reckon history -A --access --user NAME'.")]
pub struct Args {
    /// The user's name [default: list the holders of a role or a right]
    #[arg(value_name = "USER", conflicts_with_all = ["role", "can", "since", "until"])]
    name: Option<String>,

    #[command(flatten)]
    holders: holders::Args,

    /// A group that the user is in; may be repeated
    #[arg(long, requires = "name")]
    group: Vec<String>,

    /// Only the rights that apply in this namespace [default: all]
    #[arg(short, long)]
    namespace: Option<String>,

    /// Show every rule, and the default bindings that all users have; the same as -o wide
    #[arg(long, conflicts_with = "output")]
    wide: bool,

    /// Write CSV; the same as -o csv
    #[arg(long, conflicts_with_all = ["output", "wide"])]
    csv: bool,

    /// The revision or time (10m, yesterday, 2026-11-21T08:00:00Z) [default: now]
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true, conflicts_with_all = ["since", "until"])]
    at: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    client.require_supported_release().await?;
    let Some(name) = &args.name else {
        return holders::run(&client, &args).await;
    };
    let at = match args.at.as_deref().unwrap_or("now") {
        // A revision would leave out the records that the request itself has the servers write.
        "now" => String::new(),
        at => input::time::for_reading(at, Some(&client)).await?,
    };
    let mut path = format!(
        "/reckon/v1/rights?user={}&at={}&namespace={}",
        escape(name),
        escape(&at),
        escape(args.namespace.as_deref().unwrap_or_default())
    );
    path.extend(
        args.group
            .iter()
            .map(|group| format!("&group={}", escape(group))),
    );
    let rights: Received<Rights> = client.read(&path).await?;
    if args.csv {
        output::write(&csv(&rights)?)?;
        rights
            .notes
            .iter()
            .for_each(|it| output::eprint_line(&output::escape(it)));
        unseen::print_with_coverage(Some(&rights.coverage), &rights.unseen);
        return Ok(ExitCode::SUCCESS);
    }
    output::print(args.connection.output, &rights, || {
        let (defaults, own): (Vec<&Grant>, _) = rights
            .items
            .iter()
            .partition(|grant| !args.wide && is_default(grant));
        let mut lines = vec![
            format!(
                "{} at revision {}, in the groups {}",
                name,
                rights.revision,
                rights.groups.join(", ")
            ),
            String::new(),
        ];
        lines.extend(
            own.iter().flat_map(|grant| {
                describe(grant, if args.wide { usize::MAX } else { SHOWN_RULES })
            }),
        );
        lines.extend(revocations_and_credentials(&rights));
        lines.extend((!defaults.is_empty()).then(|| {
            format!(
                "{} default bindings, which every user has, are not shown (see --wide).",
                defaults.len()
            )
        }));
        lines
            .iter()
            .chain(&rights.notes)
            .map(|line| output::escape(line) + "\n")
            .collect()
    })?;
    unseen::print_with_coverage(Some(&rights.coverage), &rights.unseen);
    Ok(ExitCode::SUCCESS)
}

fn revocations_and_credentials(rights: &Rights) -> Vec<String> {
    let mut lines = Vec::from_iter(rights.revocations.iter().map(|it| {
        let reason = Some(&it.reason).filter(|it| !it.is_empty());
        let reason = reason.map_or_default(|it| format!(": {it}"));
        format!(
            "{} was revoked at {} by {}{reason}",
            it.target, it.time, it.by
        )
    }));
    if !rights.issued.is_empty() {
        lines.push(
            "Credentials that this user issued, which a revocation of the user does not end:"
                .to_owned(),
        );
    }
    let issued = rights.issued.iter();
    lines.extend(issued.map(|it| format!("    at {}: {}", it.event.when(), credential(it))));
    lines.extend((!lines.is_empty()).then(String::new));
    lines
}

fn credential(issued: &Change) -> String {
    let detail = issued.access.as_ref().map_or("", |it| &it.detail);
    match &issued.key {
        Some(object) => format!("{}: {detail}", key(object)),
        None => detail.to_owned(),
    }
}

fn csv(rights: &Rights) -> Result<String> {
    let header = ["type", "subject", "binding", "role", "time", "by", "detail"];
    let grants = rights.items.iter().map(|grant| {
        let granted = grant.granted.as_ref();
        let sort = match (&grant.binding, &grant.revoked) {
            (Some(_), _) => "binding",
            (None, Some(_)) => "revoked certificate",
            (None, None) => "certificate",
        };
        [
            sort.to_owned(),
            grant.subject.clone(),
            grant.binding.as_ref().map_or_default(key),
            grant.role.as_ref().map_or_default(key),
            granted.map_or_default(LogEvent::when),
            granted.map_or_default(|it| it.actor.name.clone()),
            grant.rules.join("; "),
        ]
    });
    let revocations = rights.revocations.iter().map(|it| {
        [
            "revocation",
            &it.target,
            "",
            "",
            &it.time,
            &it.by,
            &it.reason,
        ]
        .map(str::to_owned)
    });
    let issued = rights.issued.iter().map(|it| {
        [
            "issued",
            "",
            "",
            "",
            &it.event.when(),
            &it.event.actor.name,
            &credential(it),
        ]
        .map(str::to_owned)
    });
    output::csv(header, grants.chain(revocations).chain(issued))
}

fn is_default(grant: &Grant) -> bool {
    let mut events = grant.granted.iter().chain(&grant.rules_changed);
    grant.subject == "Group \"system:authenticated\""
        && grant.granted.is_some()
        && events.all(|event| event.actor.kind == ActorKind::Server)
}

fn describe(grant: &Grant, shown_rules: usize) -> Vec<String> {
    let by = |event: &LogEvent| {
        format!(
            "at {} (revision {}): {}",
            event.when(),
            event.revision,
            actor(&event.actor)
        )
    };
    let mut lines = match grant.binding.as_ref().zip(grant.role.as_ref()) {
        Some((binding, role)) => {
            let scope = if binding.namespace.is_empty() {
                "the whole cluster".to_owned()
            } else {
                format!("namespace {}", binding.namespace)
            };
            vec![
                format!("{} in {scope}, as {}", role.name, grant.subject),
                format!("    through {}", key(binding)),
            ]
        }
        None => vec![grant.subject.clone()],
    };
    lines.push(format!(
        "    granted {}",
        grant
            .granted
            .as_ref()
            .map_or("before the retained history".to_owned(), by)
    ));
    let revoked = grant.revoked.as_ref();
    lines.extend(revoked.map(|it| format!("    REVOKED at {} by {}", it.time, it.by)));
    lines.extend(
        grant
            .rules_changed
            .as_ref()
            .map(|event| format!("    rules changed {}", by(event))),
    );
    lines.extend(
        grant
            .rules
            .iter()
            .take(shown_rules)
            .map(|rule| format!("    may {rule}")),
    );
    lines.extend((grant.rules.len() > shown_rules).then(|| {
        format!(
            "    and {} more rules (see --wide)",
            grant.rules.len() - shown_rules
        )
    }));
    lines.push(String::new());
    lines
}
