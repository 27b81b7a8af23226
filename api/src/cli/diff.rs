//! `reckon diff`: how objects differ between two moments.

mod object;
mod render;

use std::process::ExitCode;

use anyhow::Result;

use super::Connection;
use crate::input::{self, time};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon diff deployment/web --from 1042 --to 1100
  reckon diff deployment web --from 10m
  reckon diff pod/web-1 -n shop --from 1042 --to 1100 --show-managed-fields

If an object did not exist at one of the two moments, that side is empty. The exit code is 0 whether or not there is a difference.")]
pub struct Args {
    /// The object, named as in kubectl, such as deployment/web
    #[arg(value_name = "KIND/NAME")]
    object: String,
    /// The object's name, if the first argument is only a kind
    name: Option<String>,
    /// The namespace [default: the namespace of the kubeconfig context, or 'default']
    #[arg(short, long)]
    namespace: Option<String>,
    /// The revision or time (10m, yesterday, 2026-11-21T08:00:00Z) to compare from
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true)]
    from: String,
    /// The revision or time to compare to [default: now]
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true)]
    to: Option<String>,
    /// Include metadata.managedFields
    #[arg(long)]
    show_managed_fields: bool,
    /// Print the values of Secrets instead of masking them
    #[arg(long)]
    show_secrets: bool,
    #[command(flatten)]
    connection: Connection,
}

/// `--from` and `--to` as the server takes them.
pub struct Moments {
    from: String,
    to: Option<String>,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let moments = Moments {
        from: time::for_reading(&args.from, Some(&client)).await?,
        to: match &args.to {
            Some(to) => Some(time::for_reading(to, Some(&client)).await?),
            None => None,
        },
    };
    let object = input::object::join(&args.object, args.name.as_deref())?;
    object::run(&client, &args, &object, &moments).await?;
    Ok(ExitCode::SUCCESS)
}
