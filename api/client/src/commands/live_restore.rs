//! A restore on a running cluster: asks before it deletes, runs the restore, prints the result and sets the exit code.

use std::process::ExitCode;

use anyhow::Result;
use kinds::mask;
use protocol::RestoreRequest;

use crate::exit_code::INTERRUPTED;
use crate::output::{self, Format};
use crate::rest::Client;
use crate::signal::shutdown_signal;

mod confirm;
mod stream;
mod text;

#[derive(clap::Args)]
#[group(id = "live")]
pub struct Flags {
    /// Do not ask before deleting objects (the command asks only on a terminal)
    #[arg(short, long)]
    yes: bool,
    /// Print the values of Secrets instead of masking them
    #[arg(long)]
    show_secrets: bool,
    /// Let the restore delete the data of volumes, through their reclaim policy. Without it, such volumes are retained
    #[arg(long, conflicts_with = "data_dir")]
    delete_volume_data: bool,
}

/// `request` is the body for `POST /reckon/v1/restore`.
pub async fn run(
    client: &Client,
    mut request: RestoreRequest,
    flags: &Flags,
    format: Option<Format>,
) -> Result<ExitCode> {
    if let Some(hint) = namespace_hint(&request) {
        output::eprint_line(&hint);
    }
    request.delete_volume_data = flags.delete_volume_data;
    let must_ask = !flags.yes && !request.dry_run && confirm::is_interactive();
    let mut stop = std::pin::pin!(shutdown_signal()?);
    if must_ask {
        let (is_confirmed, code) = tokio::select! {
            answer = confirm::deletions(client, &mut request) => (answer?, ExitCode::FAILURE),
            () = &mut stop => (false, ExitCode::from(INTERRUPTED)),
        };
        if !is_confirmed {
            output::eprint_line("Cancelled: nothing was changed.");
            return Ok(code);
        }
    }
    let mut restore = stream::Restore::new(request);
    let answer = tokio::select! {
        answer = restore.run(client) => Some(answer?),
        () = stop => None,
    };
    let Some(mut answer) = answer else {
        output::eprint_line(&format!("Interrupted: {}.", restore.so_far()));
        return Ok(ExitCode::from(INTERRUPTED));
    };
    if format.is_none() && !flags.show_secrets {
        for item in answer.items.iter_mut().flatten() {
            mask::change(Some(&item.key), Some(&mut item.diff));
        }
    }
    output::print(format, &answer, || text::render(&answer))?;
    let Some(failure) = text::failure(&answer) else {
        return Ok(ExitCode::SUCCESS);
    };
    output::eprint_line(&failure);
    Ok(ExitCode::FAILURE)
}

/// `restore ns/shop` is easily taken for `restore -n shop`.
fn namespace_hint(request: &RestoreRequest) -> Option<String> {
    let name = output::escape(request.name.as_ref()?);
    (request.resource.as_deref() == Some("namespaces")).then(|| {
        format!(
            "Note: this restores only the Namespace object. To restore the objects in it too, use 'reckon restore -n {name}'."
        )
    })
}
