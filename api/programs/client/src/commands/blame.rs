//! `reckon blame`: for each field of an object, who set it and when. The server searches the history, and masks Secrets.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::Result;
use protocol::{Blame, Received};

use super::event_text::{actor, value};
use super::resource::{Target, escape};
use crate::connection::Connection;
use crate::{input, output};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon blame deployment/web
  reckon blame configmap settings -n shop --at yesterday

Each field is shown with the last change that gave it a different value. A default counts as set by the request that it was applied to. \
Long values are shortened; -o json has them whole.")]
pub struct Args {
    /// The object, named as in kubectl, such as deployment/web
    #[arg(value_name = "KIND/NAME")]
    object: String,
    /// The object's name, if the first argument is only a kind
    name: Option<String>,
    /// The object's namespace [default: the namespace of the kubeconfig context, or 'default']
    #[arg(short, long)]
    namespace: Option<String>,
    /// Show the object as of this revision or time (10m, yesterday, 2026-11-21T08:00:00Z) [default: now]
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true)]
    at: Option<String>,
    /// Print the values of Secrets instead of masking them
    #[arg(long)]
    show_secrets: bool,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let object = input::object::join(&args.object, args.name.as_deref())?;
    let target = Target::resolve(&client, &object, args.namespace.as_deref()).await?;
    let at = match &args.at {
        Some(at) => input::time::for_reading(at, Some(&client)).await?,
        None => String::new(),
    };
    let path = format!(
        "/reckon/v1/blame?{}&at={}&showSecrets={}",
        target.query(),
        escape(&at),
        args.show_secrets
    );
    let answer: Received<Blame> = client.read(&path).await?;
    output::print(args.connection.output, &answer, || text(&answer))?;
    if !answer.complete {
        output::eprint_line(
            "Fields without a revision were set before the retained history, or too many versions ago to search.",
        );
    }
    Ok(ExitCode::SUCCESS)
}

fn text(answer: &Blame) -> String {
    let events = answer
        .events
        .iter()
        .map(|it| (it.event.revision, &it.event));
    let events = BTreeMap::from_iter(events);
    let rows = answer.fields.iter().map(|field| {
        let mut row = match field.revision.and_then(|revision| events.get(&revision)) {
            Some(event) => vec![
                event.revision.to_string(),
                event.when(),
                actor(&event.actor),
            ],
            None => vec!["-".to_owned(); 3],
        };
        // One column for both, so that one long path does not push every value off the screen.
        row.push(format!("{}: {}", field.path, value(&field.value)));
        row
    });
    output::table(&["REVISION", "TIME", "ACTOR", "FIELD"], rows.collect()) + &links(answer)
}

/// One line for each revision that Argo CD or Flux wrote.
fn links(answer: &Blame) -> String {
    let lines = answer.events.iter().filter_map(|it| {
        let text = output::escape(&it.managed.as_ref()?.text);
        Some(format!("Revision {}: {text}\n", it.event.revision))
    });
    let lines = String::from_iter(lines);
    if lines.is_empty() {
        return lines;
    }
    format!("\n{lines}")
}
