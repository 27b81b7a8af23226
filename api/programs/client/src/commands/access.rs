//! `reckon access`: a user's rights at a moment, each with who granted it and when.

use super::event_text::{actor, key};
use super::resource::escape;
use crate::connection::Connection;
use crate::{input, output};
use anyhow::Result;
use protocol::{ActorKind, Grant, LogEvent, Received, Rights};
use std::process::ExitCode;

const SHOWN_RULES: usize = 8;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon access alice
  reckon access alice --group developers --at yesterday
  reckon access system:serviceaccount:shop:operator -n shop

The groups of service accounts, and of certificates from 'reckon kubeconfig', are known. Name any other with --group. To see what the \
user has accessed, run 'reckon history -A --access --user NAME'.")]
pub struct Args {
    /// The user's name
    #[arg(value_name = "USER")]
    name: String,

    /// A group that the user is in; may be repeated
    #[arg(long)]
    group: Vec<String>,

    /// Only the rights that apply in this namespace [default: all]
    #[arg(short, long)]
    namespace: Option<String>,

    /// Show every rule, and the default bindings that all users have; the same as -o wide
    #[arg(long, conflicts_with = "output")]
    wide: bool,

    /// The revision or time (10m, yesterday, 2026-11-21T08:00:00Z) [default: now]
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true)]
    at: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let at = input::time::for_reading(args.at.as_deref().unwrap_or("now"), Some(&client)).await?;
    let mut path = format!(
        "/reckon/v1/rights?user={}&at={}&namespace={}",
        escape(&args.name),
        escape(&at),
        escape(args.namespace.as_deref().unwrap_or_default())
    );
    path.extend(
        args.group
            .iter()
            .map(|group| format!("&group={}", escape(group))),
    );
    let Some(rights) = client.read_optional::<Received<Rights>>(&path).await? else {
        anyhow::bail!("this server cannot list rights; upgrade it")
    };
    output::print(args.connection.output, &rights, || {
        let (defaults, own): (Vec<&Grant>, _) = rights
            .items
            .iter()
            .partition(|grant| !args.wide && is_default(grant));
        let mut lines = vec![
            format!(
                "{} at revision {}, in the groups {}",
                args.name,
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
    Ok(ExitCode::SUCCESS)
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
