//! A restore or an undo on a running cluster: asks before it deletes, runs the restore, prints the result and sets the exit code.

use std::process::ExitCode;

use anyhow::Result;
use kinds::mask;
use protocol::RestoreRequest;

use crate::exit_code::INTERRUPTED;
use crate::output::{self, Format};
use crate::rest::Client;
use crate::signal::shutdown_signal;

mod confirm;
mod manifests;
mod source;
mod stream;
mod summary;
pub mod targets;
mod text;

#[derive(Default, clap::Args)]
#[group(id = "live")]
pub struct Flags {
    /// Ask nothing: delete without confirmation, and leave what needs an answer (the command asks only on a terminal)
    #[arg(short, long)]
    yes: bool,
    /// Print the values of Secrets instead of masking them
    #[arg(long)]
    show_secrets: bool,
    /// Let the restore delete the data of volumes, through their reclaim policy. Without it, such volumes are retained
    #[arg(long)]
    delete_volume_data: bool,
    /// Leave this kind or object as it is; may be repeated
    #[arg(long, value_name = "KIND[/NAME]", value_delimiter = ',')]
    exclude: Vec<String>,
    /// Also revert declared live state, such as locks, and all that programs changed. This can give a database two primaries
    #[arg(long)]
    include_live_state: bool,
    /// Bring deleted custom resources back without their last status
    #[arg(long)]
    without_status: bool,
    /// Fill each claim whose volume is gone from its newest ready VolumeSnapshot before the moment
    #[arg(long)]
    from_snapshots: bool,
    /// Leave the changes of this program as they are; may be repeated
    #[arg(long, value_name = "NAME")]
    keep_user: Vec<String>,
    /// Revert the changes of this program too; may be repeated
    #[arg(long, value_name = "NAME")]
    revert_user: Vec<String>,
    /// Stop the pods of this claim, which was made again, and give it its earlier volume. Both volumes are retained; may be repeated
    #[arg(long, value_name = "[NAMESPACE/]NAME")]
    replace_claim: Vec<String>,
    /// Also delete newer objects whose deletion runs another program's finalizer, which may delete things outside the cluster
    #[arg(long)]
    run_finalizers: bool,
    /// On a mirror: make the changes in its source, as the user of this kubeconfig's current context
    #[arg(long, value_name = "KUBECONFIG")]
    apply_to: Option<std::path::PathBuf>,
}

impl Flags {
    pub fn without_questions() -> Self {
        Self {
            yes: true,
            ..Self::default()
        }
    }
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
    request.include_live_state = flags.include_live_state;
    request.without_status = flags.without_status;
    request.from_snapshots = flags.from_snapshots;
    request.keep_users.clone_from(&flags.keep_user);
    request.revert_users.clone_from(&flags.revert_user);
    request.replace_claims.clone_from(&flags.replace_claim);
    request.run_finalizers = flags.run_finalizers;
    for word in &flags.exclude {
        request.exclude.push(
            targets::resolve(client, word, request.namespace.as_deref())
                .await?
                .0,
        );
    }
    if let Some(kubeconfig) = &flags.apply_to {
        return source::run(client, request, kubeconfig, flags, format).await;
    }
    let must_ask = !flags.yes && !request.dry_run && confirm::is_interactive();
    let mut stop = std::pin::pin!(shutdown_signal()?);
    if must_ask {
        let (is_confirmed, code) = tokio::select! {
            answer = confirm::plan(client, &mut request) => (answer?, ExitCode::FAILURE),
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
    match answer
        .manifests
        .as_ref()
        .filter(|_| format.is_none() && !restore.request().dry_run)
    {
        Some(manifests) => manifests::print(&answer, manifests, flags.show_secrets)?,
        None => output::print(format, &answer, || text::render(restore.request(), &answer))?,
    }
    let Some(failure) = text::failure(restore.request(), &answer) else {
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
