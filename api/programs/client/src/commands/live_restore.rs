//! A restore or an undo on a running cluster: asks its questions, runs it, prints the result, waits for the service and sets the exit code.

use std::process::ExitCode;

use anyhow::Result;
use protocol::RestoreRequest;

use crate::exit_code::INTERRUPTED;
use crate::output::{self, Format};
use crate::rest::Client;
use crate::signal::shutdown_signal;

mod answers;
mod confirm;
mod lost_answer;
mod manifests;
mod source;
mod stream;
mod summary;
pub mod targets;
mod text;
mod wait;

/// That of `--wait` without a value.
const DEFAULT_WAIT_S: u64 = 300;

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
    #[command(flatten)]
    answers: answers::Flags,
    /// Roll the workloads whose pods still carry the change
    #[arg(long)]
    restart: bool,
    /// Wait at most this long for the service to be back, and exit with 1 if it is not [default: 5m]
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_missing_value = "5m", overrides_with = "wait", value_parser = crate::input::duration::seconds, conflicts_with_all = ["dry_run", "output", "apply_to"])]
    wait: Option<u64>,
    /// Bring deleted custom resources back without their last status
    #[arg(long)]
    without_status: bool,
    /// Fill each claim whose volume is gone from its newest ready VolumeSnapshot before the moment
    #[arg(long)]
    from_snapshots: bool,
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

/// `request` is the body for `POST /reckon/v1/restore`. A terminal asks before it changes anything outside the namespace `home`.
pub async fn run(
    client: &Client,
    mut request: RestoreRequest,
    flags: &Flags,
    home: Option<&str>,
    format: Option<Format>,
) -> Result<ExitCode> {
    client.require_supported_release().await?;
    if let Some(hint) = namespace_hint(&request) {
        output::eprint_line(&hint);
    }
    request.delete_volume_data = flags.delete_volume_data;
    request.restart = flags.restart;
    request.without_status = flags.without_status;
    request.from_snapshots = flags.from_snapshots;
    flags.answers.add_to(client, &mut request).await?;
    if let Some(kubeconfig) = &flags.apply_to {
        return source::run(client, request, kubeconfig, flags, home, format).await;
    }
    let must_ask = !flags.yes && !request.dry_run && crate::input::consent::is_interactive();
    let mut stop = std::pin::pin!(shutdown_signal()?);
    let mut dialogue = confirm::Dialogue::new(home);
    let (restore, mut answer) = loop {
        if must_ask {
            let (is_confirmed, code) = tokio::select! {
                answer = dialogue.confirm(client, &mut request) => (answer?, ExitCode::FAILURE),
                () = &mut stop => (false, ExitCode::from(INTERRUPTED)),
            };
            if !is_confirmed {
                output::eprint_line(dialogue.cancellation());
                return Ok(code);
            }
        }

        let mut restore = stream::Restore::new(request.clone());
        let answer = tokio::select! {
            answer = restore.run(client) => Some(answer?),
            () = &mut stop => None,
        };
        let Some(answer) = answer else {
            output::eprint_line(&format!("Interrupted: {}.", restore.so_far()));
            return Ok(ExitCode::from(INTERRUPTED));
        };
        if !dialogue.must_repeat(&request, &answer)? {
            break (restore, answer);
        }
    };

    let awaited = flags
        .wait
        .map(|limit_s| (limit_s, protocol::RestoreResult::clone(&answer)));
    if !flags.show_secrets {
        answer = super::secret_mask::masked(&answer)?;
    }
    if let Some(limit_s) = flags.wait {
        wait::add_to_commands(&mut answer, limit_s);
    }
    match answer
        .manifests
        .as_ref()
        .filter(|_| format.is_none() && !restore.request().dry_run)
    {
        Some(manifests) => manifests::print(&answer, manifests, flags.show_secrets)?,
        None => output::print(format, &answer, || {
            text::render(restore.request(), &answer, None)
        })?,
    }
    if let Some(failure) = text::failure(restore.request(), &answer) {
        output::eprint_line(&failure);
        return Ok(ExitCode::FAILURE);
    }
    let Some((limit_s, answer)) = awaited else {
        return Ok(ExitCode::SUCCESS);
    };
    tokio::select! {
        code = wait::run(client, restore.request(), &answer, limit_s) => code,
        () = stop => Ok(ExitCode::from(INTERRUPTED)),
    }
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
