//! `--apply-to`: makes the writes that a mirror has planned in its source, first as a dry run.
//!
//! The source has no atomic change of several objects, so each write has its own guard, and a failure reports those before it.

mod patch;
mod volumes;
mod writer;

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use protocol::{RestoreRequest, SourcePlan};
use serde_json::json;

use super::{Flags, confirm, stream, text};
use crate::output::{self, Format, eprint_line, escape};
use crate::rest::{Client, transport};
use writer::Writer;

pub async fn run(
    mirror: &Client,
    mut request: RestoreRequest,
    kubeconfig: &Path,
    flags: &Flags,
    home: Option<&str>,
    format: Option<Format>,
) -> Result<ExitCode> {
    let mut config = crate::kubeconfig::read(&[kubeconfig.to_owned()])?;
    transport::apply_proxy_variables(&mut config);
    let source = Client::new(&config, None)?;
    let must_ask = !flags.yes && !request.dry_run && crate::input::consent::is_interactive();
    let mut answer = if must_ask {
        confirm::answered(mirror, &mut request).await?
    } else {
        stream::Restore::new(RestoreRequest {
            dry_run: true,
            ..request.clone()
        })
        .run(mirror)
        .await?
    };
    let plan = answer
        .manifests
        .as_mut()
        .map(|it| std::mem::take(&mut it.source));
    let mut plan =
        plan.context("--apply-to needs a mirror, and this server is none; nothing was changed")?;
    if !flags.show_secrets {
        answer = crate::commands::secret_mask::masked(&answer)?;
    }
    if answer.stopped {
        plan.steps.clear();
        answer.items = None;
    }
    ensure!(
        !must_ask || confirm::may_leave(&answer, home).await?,
        "cancelled: nothing was changed"
    );
    let server = &source.servers()[0];
    let new_writer = |is_dry_run| Writer::new(server, &plan, is_dry_run, flags.delete_volume_data);
    let mut writer = new_writer(true);
    check_identity(&writer, &plan, server.url()).await?;
    writer
        .run()
        .await
        .context("nothing was changed, because the dry run in the source failed")?;
    if must_ask && plan.steps.iter().any(|it| it.wanted.is_null()) {
        writer
            .done
            .iter()
            .for_each(|it| eprint_line(&escape(&format!("  {it}"))));
        ensure!(
            crate::input::consent::ask(&format!("Make these changes in {}?", server.url())).await?,
            "cancelled: nothing was changed"
        );
    }
    let mut outcome = Ok(());
    if !request.dry_run {
        writer = new_writer(false);
        outcome = tokio::select! {
        outcome = writer.run() => outcome,
        () = crate::signal::shutdown_signal()? => Err(anyhow::anyhow!("interrupted; the write in progress may still complete")),
        };
    }
    let rest = Vec::from_iter(
        plan.steps[writer.finished..]
            .iter()
            .map(|it| eventstore::Key::from(&it.key).to_string()),
    );
    let report = json!({"source": server.url(), "dryRun": request.dry_run, "done": writer.done, "notDone": rest, "left": answer.left, "conflicts": answer.conflicts});
    let failure = text::failure(&request, &answer);
    answer.dry_run = request.dry_run;
    if format.is_some() {
        text::remarks(&answer)
            .iter()
            .for_each(|line| eprint_line(line));
    }
    output::print(format, &report, || {
        // The source's own writes also show what was retained there, and where a failure stopped them.
        let result = outcome
            .is_ok()
            .then(|| text::render(&request, &answer, Some(server.url())));
        let title = if request.dry_run {
            "Dry run in"
        } else {
            "Changes made in"
        };
        let lines = writer
            .done
            .iter()
            .map(ToString::to_string)
            .chain(rest.iter().map(|it| format!("not finished: {it}")));
        format!(
            "{}{title} {}: {}\n{}",
            result.unwrap_or_default(),
            server.url(),
            writer.done.len(),
            String::from_iter(lines.map(|it| format!("  {}\n", escape(&it))))
        )
    })?;
    outcome.context("stopped after the listed changes; once the mirror has recorded them, run the command again for the rest")?;
    let failure = failure.inspect(|it| eprint_line(it));
    Ok(if failure.is_some() {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// By the first recorded uid that the user can read there, and without one by the URL.
async fn check_identity(writer: &Writer<'_>, plan: &SourcePlan, url: &str) -> Result<()> {
    let mut namespaces = Vec::from_iter(&plan.namespaces);
    namespaces.sort_by_key(|(name, _)| *name != "kube-system");
    let namespaces = namespaces
        .into_iter()
        .map(|(name, uid)| (format!("/api/v1/namespaces/{name}"), json!(uid)));
    let objects = plan
        .steps
        .iter()
        .filter(|it| !it.recorded.is_null())
        .map(|it| {
            (
                writer::path(&it.key, &it.recorded),
                it.recorded["metadata"]["uid"].clone(),
            )
        });
    for (path, uid) in namespaces.chain(objects) {
        let live = match writer.find(&path).await {
            Err(error) if error.code() == Some(403) => None,
            answer => answer?,
        };
        if let Some(live) = live {
            ensure!(
                live["metadata"]["uid"] == uid,
                "{url} is not the mirrored cluster, {}: {path} has another uid. Nothing was changed",
                plan.url
            );
            return Ok(());
        }
    }
    ensure!(
        url == plan.url || plan.steps.is_empty(),
        "nothing that you may read shows that {url} is the mirrored cluster, {}. Nothing was changed",
        plan.url
    );
    Ok(())
}
