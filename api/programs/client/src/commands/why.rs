//! `reckon why`: prints an object's present state, and the chains of causes from its creation and its deletion back to a request.

mod changes;
pub(super) mod diagnosis;
mod elsewhere;
mod lines;
mod repair;
mod servers;
mod source_logs;
mod state;

use std::process::ExitCode;

use anyhow::{Result, bail};
use protocol::{
    ActorKind, Chain, ChangeType, Diagnosis, Faults, HealthState, ObjectState, Received,
};

use super::event_text::{actor, changes, intent, mutations, subject};
use super::resource::{Target, escape};
use super::scope::Scope;
use crate::connection::Connection;
use crate::rest::members;
use crate::{input, output};
use diagnosis::Frame;
use servers::{Servers, WithServers};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon why pod/web-5d4f9c-abcde
  reckon why deployment web -n shop
  reckon why -n shop
  reckon why -A
  reckon why deployment web --at 2h
  reckon why pod/web-1 --revision 1203
  reckon why pod/web-1 -o json

The first lines give the symptom, the path to what failed first, and the change behind it. It also shows who deleted the object, what it waits for, and for a pod how the scheduler filtered and scored the nodes. For an object without a symptom, it then follows the \
causes from its creation to an event that no other event caused, and ends with what has failed and changed elsewhere in the cluster. --revision follows only those of that change.")]
pub struct Args {
    /// The object, named as in kubectl, such as deployment/web [default: all that is unhealthy, grouped by root]
    #[arg(value_name = "KIND/NAME")]
    object: Option<String>,
    /// The object's name, if the first argument is only a kind
    name: Option<String>,
    /// The object's namespace [default: the namespace of the kubeconfig context, or 'default']
    #[arg(short, long)]
    namespace: Option<String>,
    /// Without an object: all namespaces, cluster-scoped objects, and servers that are down
    #[arg(short = 'A', long, conflicts_with_all = ["namespace", "object"])]
    all_namespaces: bool,
    /// Explain the change at this revision instead of the object's present state
    #[arg(long, requires = "object")]
    revision: Option<u64>,

    /// Explain the state at this revision or time (10m, yesterday, 2026-11-21T08:00:00Z) [default: now]
    #[arg(
        long,
        value_name = "REVISION|TIME",
        allow_hyphen_values = true,
        conflicts_with = "revision"
    )]
    at: Option<String>,
    /// Print the values of Secrets instead of masking them
    #[arg(long)]
    show_secrets: bool,
    #[command(flatten)]
    source: source_logs::Source,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let source = args.source.client()?;
    client.require_supported_release().await?;
    let at = match &args.at {
        Some(at) => format!(
            "&at={}",
            escape(&input::time::for_reading(at, Some(&client)).await?)
        ),
        None => String::new(),
    };
    let faults = async |namespace: &str| {
        let path = format!("/reckon/v1/faults?namespace={}{at}", escape(namespace));
        let mut faults: Received<Faults> = client.read(&path).await?;
        if let Some(source) = &source {
            for group in &mut faults.groups {
                source_logs::add(source, &mut group.diagnosis).await;
            }
        }
        anyhow::Ok(faults)
    };
    let Some(first) = &args.object else {
        let namespace = args
            .namespace
            .as_deref()
            .or(client.namespace.as_deref())
            .unwrap_or("default");
        let namespace = if args.all_namespaces { "" } else { namespace };
        let faults = faults(namespace).await?;
        let scope = Scope::of_namespace(namespace);
        // History does not record whether a server was down.
        let servers = if args.all_namespaces && args.at.is_none() {
            Servers::of(members::list(&client).await)
        } else {
            Servers::default()
        };
        let answer = WithServers {
            answer: scope.label(&faults),
            servers: &servers,
        };
        output::print(args.connection.output, &answer, || {
            servers.text() + &diagnosis::faults(&faults, Some(&scope))
        })?;
        return Ok(ExitCode::SUCCESS);
    };
    let object = input::object::join(first, args.name.as_deref())?;
    let target = Target::resolve(&client, &object, args.namespace.as_deref()).await?;
    let mut path = format!("/reckon/v1/why?{}", target.query());
    path.push_str(&match args.revision {
        Some(revision) => format!("&revision={revision}"),
        None => format!(
            "&state=true&diagnose=true&showSecrets={}",
            args.show_secrets
        ),
    });
    let mut answer: Received<Chain> = client.read(&(path + &at)).await?;
    if !args.show_secrets {
        answer = super::secret_mask::masked(&answer)?;
    }
    if answer.chain.is_empty() && answer.state.is_none() {
        bail!("no cause found in the history for {target}");
    }
    if let Some((source, diagnosis)) = source.as_ref().zip(answer.diagnosis.as_mut()) {
        source_logs::add(source, diagnosis).await;
    }
    let mut contents = String::new();
    if target.resource() == "namespaces"
        && args.connection.output.is_none()
        && answer.diagnosis.take().is_some()
    {
        let inside = Scope::of_namespace(&target.name);
        let faults = faults(&target.name).await?;
        contents = diagnosis::faults(&faults, Some(&inside));
    }
    let scope = Scope::of_object(&target);
    output::print(args.connection.output, &scope.label(&answer), || {
        text(&target.to_string(), &answer, contents)
    })?;
    Ok(ExitCode::SUCCESS)
}

/// `contents` are the faults in a namespace.
fn text(target: &str, answer: &Chain, contents: String) -> String {
    let at = answer.at.map(|at| format!(", at revision {at}"));
    let mut text = format!("{}{}\n", output::escape(target), at.unwrap_or_default());
    let title_bytes = text.len();
    if let Some(fault) = &answer.controllers {
        text += &format!("Warning: {}.\n", output::escape(fault));
    }

    let diagnosis = answer.diagnosis.as_deref();
    let state = answer.state.as_deref();
    let mut middle = contents + &state.map_or_default(|it| present(it, diagnosis));
    // A pod's placement is an answer of its own, with its own bounds.
    let lines = text.lines().count() + middle.lines().count();
    if let Some(scheduling) = state.and_then(|it| it.scheduling.as_ref()) {
        // The choice of its node does not explain why a container that has run fails.
        let has_run = diagnosis.is_some_and(|it| it.symptom.is_some() && it.run.is_some());
        middle += &if has_run {
            state::node(scheduling)
        } else {
            state::scheduling(scheduling)
        };
    }

    let Some(diagnosis) = diagnosis else {
        text += &middle;
        let has_state = text.len() > title_bytes;
        return text + &creation(answer, has_state);
    };
    if diagnosis.symptom.is_none() {
        let middle = &middle;
        return text
            + &diagnosis::text(diagnosis, &Frame { lines, middle })
            + &creation(answer, true)
            + &diagnosis.elsewhere.as_ref().map_or_default(elsewhere::text);
    }

    // Whoever asks about a pod that is starting may want to know why it exists.
    let is_pod = state.is_some_and(|it| it.scheduling.is_some());
    if is_pod && diagnosis.state == HealthState::InProgress {
        middle += &(creation(answer, true) + "\n");
    }
    let middle = &middle;
    text + &diagnosis::text(diagnosis, &Frame { lines, middle })
}

/// The chain of causes. It needs a heading if the object's state comes before it.
fn creation(answer: &Chain, has_heading: bool) -> String {
    let heading = match answer.chain.first().and_then(|link| link.change.as_ref()) {
        _ if !has_heading => "",
        Some(ChangeType::Created) => "\nCreated:\n",
        Some(_) => "\nIts oldest retained change:\n",
        None => "\nIts history has been pruned.\n",
    };
    heading.to_owned() + &causes(answer)
}

fn present(state: &ObjectState, diagnosis: Option<&Diagnosis>) -> String {
    let symptom = diagnosis.and_then(|it| it.symptom.as_ref());
    let mut waiting = state.waiting.clone();
    waiting.retain(|it| symptom.is_none_or(|symptom| !symptom.contains(&it.message)));

    let mut text = state::waiting(&waiting);
    text.extend(state.deletion.as_ref().map(|it| deletion(it, state.exists)));
    text += &diagnosis::of_deleted(state);
    if let Some(rescale) = &state.autoscaling {
        text += "\nLast scaled by its autoscaler:\n";
        text += &causes(rescale);
    }
    text
}

fn deletion(deletion: &Chain, exists: bool) -> String {
    let chain = &deletion.chain;
    let (Some(first), Some(last)) = (chain.first(), chain.last()) else {
        return String::new();
    };
    let state = if exists { "Being deleted" } else { "Deleted" };
    let mut text = format!("\n{state} by {}", actor(&first.event.actor));
    if chain.len() > 1 && last.event.actor.kind == ActorKind::User {
        text += &format!(", after a request by {}", actor(&last.event.actor));
    }
    text + ":\n" + &causes(deletion)
}

fn causes(answer: &Chain) -> String {
    let chain = &answer.chain;
    let mut text = String::new();
    for (depth, link) in chain.iter().enumerate() {
        let event = &link.event;
        let because = if depth == 0 { "" } else { "because " };
        text.push_str(&format!(
            "\n{because}revision {} at {}: {}\n",
            event.revision,
            event.when(),
            actor(&event.actor)
        ));
        let subject = subject(event, link.key.as_ref());
        text.push_str(&format!("    {}    {subject}\n", intent(event)));
        if let Some(change @ ChangeType::Updated) = &link.change {
            let diff = link.diff.as_deref().unwrap_or_default();
            text.push_str(&format!("    {}\n", changes(change, diff)));
        }
        if let Some(managed) = &link.managed {
            text.push_str(&format!("    for {}\n", output::escape(&managed.text)));
        }
        for mutation in mutations(&link.mutations) {
            text.push_str(&format!("    {mutation}\n"));
        }
    }
    if let Some(last) = chain.last().filter(|_| !answer.complete) {
        let cause = last.event.cause.revision;
        text.push_str(&if answer.forbidden {
            "\nbecause of a change to an object that you may not read\n".to_owned()
        } else {
            format!("\nbecause revision {cause}, which is too far back to show\n")
        });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_chain_that_goes_back_too_far_says_so() {
        let chain = [json!({
            "revision": 12, "time": "2026-11-21T09:12:03.123Z", "actor": {"kind": "reconciler", "name": "deployment"}, "intentText": "Create",
            "key": {"resource": "pods", "namespace": "shop", "name": "web-1"}, "change": "created", "cause": {"revision": 9},
        })];
        let answer =
            |complete| crate::commands::message(json!({"chain": chain, "complete": complete}));
        let whole = "pods/web-1\n\nrevision 12 at 2026-11-21T09:12:03.123Z: reconciler deployment\n    Create    pods/shop/web-1\n";
        let cut = format!("{whole}\nbecause revision 9, which is too far back to show\n");
        assert_eq!(text("pods/web-1", &answer(true), String::new()), whole);
        assert_eq!(text("pods/web-1", &answer(false), String::new()), cut);
    }

    #[test]
    fn a_failing_pod_has_its_scores_only_until_it_has_run() {
        let trace = json!({"weights": {"Fit": 1}, "candidates": [{"node": "a", "total": 80}]});
        let run = json!({"container": "main"});
        for (diagnosis, has_scores) in [
            (
                json!({"symptom": "the pod is not ready", "run": run}),
                false,
            ),
            (json!({"symptom": "the pod has not started"}), true),
            (json!({}), true),
        ] {
            let state = json!({"scheduling": {"node": "a", "trace": trace}});
            let answer = crate::commands::message(json!({"state": state, "diagnosis": diagnosis}));
            let answer = text("pods/web-1", &answer, String::new());
            assert!(answer.contains("On the node a"), "{answer}");
            assert_eq!(answer.contains("TOTAL"), has_scores, "{answer}");
        }
    }
}
