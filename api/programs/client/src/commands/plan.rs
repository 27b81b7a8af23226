//! `reckon plan`: prints what a change would do, or which past changes a policy would have refused.

use super::event_text::{actor, key};
use super::resource::{Target, escape};
use crate::connection::Connection;
use crate::exit_code::{PLAN_HAS_PROBLEMS, PLAN_IS_INCOMPLETE};
use crate::rest::Client;
use crate::{input, output};
use anyhow::Result;
use protocol::{Consequence, Plan, PlanItem, PlanRequest, PlanTarget};
use std::path::PathBuf;
use std::process::ExitCode;

/// The pods that are named in a workload's row.
const SHOWN_PODS: usize = 3;
/// Of a check of the past.
const MAX_ITEMS: usize = 10_000;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon plan -f manifests/ -R
  reckon plan --delete namespace/shop
  reckon plan -k overlays/prod --at 2h
  reckon plan --drain node-1
  reckon plan --lose topology.kubernetes.io/zone=b
  reckon plan -f policy.yaml --since 30d

The server makes the change in a copy of the cluster, and lets its controllers run ahead. Nothing is written. The exit code is 4 if \
there is a problem, such as a refusal, a conflict with another field manager or a pod that stays pending, and 5 if the plan reached a bound.")]
#[command(group(clap::ArgGroup::new("change").args(["filenames", "kustomize", "delete", "drain", "lose"]).required(true).multiple(true)))]
pub struct Args {
    /// Apply this YAML or JSON file, directory, or - for standard input; may be repeated
    #[arg(short, long = "filename", value_name = "PATH")]
    filenames: Vec<PathBuf>,
    /// Build this kustomization directory with kubectl or kustomize, and apply the result
    #[arg(short, long, value_name = "DIRECTORY")]
    kustomize: Option<PathBuf>,

    /// Also read subdirectories
    #[arg(short = 'R', long)]
    recursive: bool,

    /// Take over fields that other managers own, instead of reporting the conflicts
    #[arg(long)]
    force_conflicts: bool,

    /// The manager that owns the applied fields
    #[arg(long, value_name = "NAME", default_value = "kubectl")]
    field_manager: String,

    /// Delete this object; may be repeated
    #[arg(long, value_name = "KIND/NAME")]
    delete: Vec<String>,

    /// Drain this node; may be repeated
    #[arg(long, value_name = "NODE")]
    drain: Vec<String>,

    /// Lose the nodes with these labels, or the one with this name
    #[arg(long, value_name = "SELECTOR")]
    lose: Option<String>,

    /// List the changes since this revision or time that the files' ValidatingAdmissionPolicies would have refused
    #[arg(long, value_name = "MOMENT", allow_hyphen_values = true, conflicts_with_all = ["delete", "drain", "lose"])]
    since: Option<String>,
    /// Start from the cluster as it was at this revision or time [default: now]
    #[arg(
        long,
        value_name = "MOMENT",
        allow_hyphen_values = true,
        conflicts_with = "since"
    )]
    at: Option<String>,

    /// Also exit with 4 if a new object needs something that a program which was not run may supply
    #[arg(long, conflicts_with = "since")]
    fail_on_unknown: bool,

    /// Accept that this object is missing, because something else will create it; may be repeated
    #[arg(long, value_name = "KIND/NAME", conflicts_with = "since")]
    assume: Vec<String>,

    /// The namespace [default: the context's, or 'default']
    #[arg(short, long)]
    namespace: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let mut request = request(&args, &client).await?;
    let namespace = args
        .namespace
        .as_deref()
        .or(client.namespace.as_deref())
        .unwrap_or("default");
    // A check of the past only reads the files' policies, so it does not matter who owns the stored ones.
    let force = args.force_conflicts || args.since.is_some();
    let path = format!(
        "/reckon/v1/plan?fieldValidation=Strict&force={force}&fieldManager={}&namespace={}",
        escape(&args.field_manager),
        escape(namespace)
    );
    let mut plan: Plan = client.query(&path, &request).await?;
    while let Some(next) = plan.next {
        request.since = Some(next.to_string());
        add_page(&mut plan, client.query(&path, &request).await?);
    }
    output::print(args.connection.output, &plan, || if args.since.is_some() { past(&plan) } else { future(&plan) } + &notes(&plan))?;
    let unknown = if args.fail_on_unknown {
        plan.counts.unknown
    } else {
        0
    };
    Ok(match (&plan.incomplete, plan.counts.problems + unknown) {
        (Some(_), _) => PLAN_IS_INCOMPLETE.into(),
        (None, 0) => ExitCode::SUCCESS,
        (None, _) => PLAN_HAS_PROBLEMS.into(),
    })
}

async fn request(args: &Args, client: &Client) -> Result<PlanRequest> {
    let node = |word: &String| {
        word.strip_prefix("node/")
            .or(word.strip_prefix("nodes/"))
            .unwrap_or(word)
            .to_owned()
    };
    let mut request = PlanRequest {
        drain: args.drain.iter().map(node).collect(),
        lose: args.lose.as_ref().map(node),
        ..PlanRequest::default()
    };
    for path in &args.filenames {
        super::apply::read(path, args.recursive, &mut request.files)?;
    }
    request.files.extend(
        args.kustomize
            .as_deref()
            .map(super::apply::kustomize)
            .transpose()?,
    );
    if let Some(at) = &args.at {
        request.at = Some(input::time::for_reading(at, Some(client)).await?);
    }
    request.delete = targets(client, &args.delete, args.namespace.as_deref()).await?;
    request.assume = targets(client, &args.assume, args.namespace.as_deref()).await?;
    if let Some(since) = &args.since {
        request.since = Some(input::time::for_reading(since, Some(client)).await?);
    }
    Ok(request)
}

async fn targets(
    client: &Client,
    words: &[String],
    namespace: Option<&str>,
) -> Result<Vec<PlanTarget>> {
    let mut targets = Vec::new();
    for word in words {
        let target = Target::resolve(client, word, namespace).await?;
        targets.push(PlanTarget {
            resource: target.resource(),
            namespace: target.namespace,
            name: target.name,
        });
    }
    Ok(targets)
}

fn add_page(plan: &mut Plan, page: Plan) {
    plan.counts.checked += page.counts.checked;
    plan.counts.refused += page.counts.refused;
    plan.counts.problems += page.counts.problems;
    plan.items.extend(page.items);
    plan.omitted += plan.items.len().saturating_sub(MAX_ITEMS);
    plan.items.truncate(MAX_ITEMS);
    (plan.revision, plan.next, plan.hidden) =
        (page.revision, page.next, plan.hidden || page.hidden);
}

fn table(header: &[&str], rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        String::new()
    } else {
        output::table(header, rows) + "\n"
    }
}

fn past(plan: &Plan) -> String {
    let row = |item: &PlanItem| {
        let event = item.event.as_ref()?;
        Some(vec![
            event.revision.to_string(),
            event.when(),
            actor(&event.actor),
            key(item.key.as_ref()?),
            item.consequence.to_string(),
            item.message.clone(),
        ])
    };
    let rows = table(
        &["REVISION", "TIME", "ACTOR", "OBJECT", "RESULT", "MESSAGE"],
        plan.items.iter().filter_map(row).collect(),
    );
    format!(
        "{rows}{} of {} checked changes would have been refused.\n",
        plan.counts.refused, plan.counts.checked
    )
}

fn future(plan: &Plan) -> String {
    let rows = plan.items.chunk_by(|one, next| {
        one.owner.is_some() && one.owner == next.owner && one.consequence == next.consequence
    });
    let (rows, counts) = (
        table(
            &["EFFECT", "OBJECT", "PODS", "DETAIL"],
            rows.map(row).collect(),
        ),
        &plan.counts,
    );
    format!(
        "{rows}Pods: {} stop, {} start, {} stay pending. Problems: {}.\nPlanned from revision {}, assuming that new pods become ready. Nothing was written.\n",
        counts.stopped, counts.started, counts.pending, counts.problems, plan.revision
    )
}

/// For one item, or for the pods of one workload.
fn row(items: &[PlanItem]) -> Vec<String> {
    let first = &items[0];
    let mut pods = first
        .owner
        .as_ref()
        .map_or_default(|_| items.len().to_string());
    if first.owner.is_some()
        && !matches!(
            first.consequence,
            Consequence::Created | Consequence::Pending
        )
    {
        let names = Vec::from_iter(
            items
                .iter()
                .take(SHOWN_PODS)
                .filter_map(|item| Some(item.key.as_ref()?.name.as_str())),
        );
        pods += &format!(
            ": {}{}",
            names.join(", "),
            if items.len() > SHOWN_PODS {
                ", …"
            } else {
                ""
            }
        );
    }
    let effect = match &first.consequence {
        Consequence::NoEndpoints => "no endpoints",
        Consequence::VolumeDeleted => "volume deleted",
        other => other.as_str(),
    };
    vec![
        effect.to_owned(),
        first
            .owner
            .as_ref()
            .or(first.key.as_ref())
            .map(key)
            .unwrap_or_default(),
        pods,
        first.message.clone(),
    ]
}

fn notes(plan: &Plan) -> String {
    let notes = [
        (plan.omitted > 0).then(|| format!("{} more items are not shown.", plan.omitted)),
        (plan.counts.unknown > 0).then(|| {
            format!(
                "Unknown, because a program was not run: {}.",
                plan.counts.unknown
            )
        }),
        (!plan.not_run.is_empty()).then(|| format!("Not run: {}.", plan.not_run.join("; "))),
        plan.hidden.then(|| {
            "Objects that you may not read are affected too, and are left out.".to_owned()
        }),
        plan.incomplete
            .as_ref()
            .map(|why| format!("The plan is incomplete, because {why}.")),
    ];
    notes
        .iter()
        .flatten()
        .chain(&super::unseen::sentences(&plan.unseen))
        .map(|note| output::escape(note) + "\n")
        .collect()
}
