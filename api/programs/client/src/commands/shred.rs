//! `reckon shred`: destroys the keys of a Secret's past versions, and says what that has reached.

use std::process::ExitCode;

use anyhow::{Result, bail};
use http::Method;
use protocol::{Received, Shredded};

use super::resource::{Target, escape};
use super::search::Search;
use crate::connection::Connection;
use crate::input::consent::Consent;
use crate::{input, output};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon shred secret/db-password -n shop

All past versions become unreadable for good, also those of a deleted Secret. The current version stays readable, so first change or \
delete a value that must go. No event is altered, and 'reckon verify' still succeeds.

A backup keeps the old keys until it is written to again. To reach copies of it, rotate the key and destroy the old one.

The exit code is 1 if a member has not erased the keys yet, or if versions from before 'reckon secrets enable' remain.")]
pub struct Args {
    /// The Secret
    #[arg(value_name = "secret/NAME")]
    object: String,
    /// The Secret's name, if the first argument is only the kind
    name: Option<String>,
    /// The Secret's namespace [default: that of the kubeconfig context]
    #[arg(short, long)]
    namespace: Option<String>,
    /// Shred even if the cluster's history has no such Secret any more, because a backup may have it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let object = input::object::join(&args.object, args.name.as_deref())?;
    let target = Target::resolve(&client, &object, args.namespace.as_deref()).await?;
    if target.resource() != "secrets" {
        bail!("only Secrets are encrypted, and so only they can be shredded");
    }
    if args.consent.is_needed() {
        let mut search = Search::new(&client);
        search.set("resource", "secrets");
        search.set("namespace", &target.namespace);
        search.set("name", &target.name);
        let from = search
            .time_at(0)
            .await
            .map(|time| format!(" from {time} until now"));
        let loss = format!(
            "This makes every past value of the Secret {}/{}{} unreadable.",
            target.namespace,
            target.name,
            from.unwrap_or_default()
        );
        args.consent.require(&loss).await?;
    }
    let path = format!(
        "/reckon/v1/shred?namespace={}&name={}&force={}",
        escape(&target.namespace),
        escape(&target.name),
        args.force
    );
    let answer: Received<Shredded> = client.ask(Method::POST, &path).await?;
    let unreached = unreached(&answer);
    output::print(args.connection.output, &answer, || {
        let current = if answer.exists {
            " Its current version stays readable."
        } else {
            ""
        };
        format!(
            "Shredded {} versions of the Secret {}/{} at revision {}.{current}\n{}A backup keeps the old keys until it is written to again.\n",
            answer.shredded_versions,
            answer.namespace,
            answer.name,
            answer.revision,
            unreached.concat(),
        )
    })?;
    Ok(if unreached.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// A line for each thing on the servers that is still readable.
fn unreached(answer: &Shredded) -> Vec<String> {
    let members = answer.members.iter();
    let members = members.filter(|member| !member.erased).map(|member| {
        format!(
            "{} still has the keys, and erases them when it catches up: {}\n",
            member.name,
            member.error.clone().flatten().unwrap_or_default()
        )
    });
    let count = Some(answer.unencrypted_versions).filter(|count| *count > 0);
    let unencrypted = count.map(|count| {
        format!("{count} versions from before encryption was enabled stay readable until retention removes them.\n")
    });
    members.chain(unencrypted).collect()
}
