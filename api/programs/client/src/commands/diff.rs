//! `reckon diff`: how objects differ between two moments.

mod object;
mod render;
mod scope;

use std::process::ExitCode;

use anyhow::{Result, bail};

use crate::connection::Connection;
use crate::input::{self, time};
use crate::rest::RequestError;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon diff deployment/web --since 1042 --until 1100
  reckon diff deployment web --since 10m
  reckon diff pod/web-1 -n shop --since 1042 --until 1100 --show-managed-fields
  reckon diff -n shop --since yesterday --until today    a namespace
  reckon diff deployments -A --since 1h               one kind in all namespaces
  reckon diff -A --since 10m --summary                the cluster

For more than one object, only desired state is compared unless --show-observed is given.

If an object did not exist at one of the two moments, that side is empty. The exit code is 0 whether or not there is a difference.")]
pub struct Args {
    /// The object, named as in kubectl, such as deployment/web, or only a kind [default: all objects]
    #[arg(value_name = "KIND[/NAME]")]
    object: Option<String>,
    /// The object's name, if the first argument is only a kind
    name: Option<String>,
    /// The namespace [default: the namespace of the kubeconfig context, or 'default']
    #[arg(short, long)]
    namespace: Option<String>,
    /// Compare the whole cluster
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    all_namespaces: bool,
    /// The revision or time (10m, yesterday, 2026-11-21T08:00:00Z) to compare from
    #[arg(
        long = "since",
        value_name = "REVISION|TIME",
        allow_hyphen_values = true
    )]
    pub from: String,
    /// The revision or time to compare to [default: now]
    #[arg(
        long = "until",
        value_name = "REVISION|TIME",
        allow_hyphen_values = true
    )]
    pub to: Option<String>,
    /// List the objects that differ, without their diffs
    #[arg(long, conflicts_with = "output")]
    summary: bool,
    /// Also compare status, and observed kinds such as Nodes, Events and Leases
    #[arg(long)]
    show_observed: bool,
    /// Include metadata.managedFields
    #[arg(long)]
    show_managed_fields: bool,
    /// Print the values of Secrets instead of masking them
    #[arg(long)]
    show_secrets: bool,
    #[command(flatten)]
    pub connection: Connection,
}

/// `--since` and `--until` as the server takes them.
pub struct Moments {
    from: String,
    to: Option<String>,
}

pub async fn run(mut args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let moments = Moments {
        from: time::for_reading(&args.from, Some(&client)).await?,
        to: match &args.to {
            Some(to) => Some(time::for_reading(to, Some(&client)).await?),
            None => None,
        },
    };
    let word = args
        .object
        .as_deref()
        .map(|first| input::object::join(first, args.name.as_deref()));
    let word = match word {
        Some(word) => Some(super::resource::kind_or_object(&client, word?).await?),
        None => None,
    };
    match word.as_deref() {
        Some(object) if object.contains('/') => {
            if args.all_namespaces || args.summary {
                bail!(
                    "--all-namespaces and --summary apply to a kind, a namespace or the cluster, not to one object"
                );
            }
            match object::run(&client, &args, object, &moments).await {
                // The server can show an object to an auditor, and a Secret with its values masked.
                Err(error) if is_forbidden(&error) => {
                    let (kind, namespace, name) = input::object::split(object)?;
                    args.namespace = namespace.map(str::to_owned).or(args.namespace);
                    scope::run(&client, &args, (Some(&kind), name), &moments).await?;
                }
                result => result?,
            }
        }
        kind => scope::run(&client, &args, (kind, ""), &moments).await?,
    }
    Ok(ExitCode::SUCCESS)
}

fn is_forbidden(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(RequestError::Rejected { code, .. }) if *code == 403)
}
