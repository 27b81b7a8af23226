//! `reckon why`: prints the chain of causes from an object back to the request that started it. The server computes the chain.

use std::process::ExitCode;

use anyhow::{Result, bail};
use history::audit::mask;
use serde_json::Value;

use super::Connection;
use super::event_text::{actor, changes, intent, key, time};
use super::resource::Target;
use crate::{input, output};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon why pod/web-5d4f9c-abcde
  reckon why deployment web -n shop
  reckon why pod/web-1 --revision 1203
  reckon why pod/web-1 -o json

The chain starts at the object's creation, or at the change given by --revision, and ends at an event that no other event caused.")]
pub struct Args {
    /// The object, named as in kubectl, such as deployment/web
    #[arg(value_name = "KIND/NAME")]
    object: String,
    /// The object's name, if the first argument is only a kind
    name: Option<String>,
    /// The object's namespace [default: the namespace of the kubeconfig context, or 'default']
    #[arg(short, long)]
    namespace: Option<String>,
    /// Explain the change at this revision instead of the object's creation
    #[arg(long)]
    revision: Option<u64>,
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
    let mut path = format!("/reckon/v1/why?{}", target.query());
    if let Some(revision) = args.revision {
        path.push_str(&format!("&revision={revision}"));
    }
    let mut answer = client.get(&path).await?;
    if args.connection.output.is_none() && !args.show_secrets {
        mask::items(&mut answer["chain"]);
    }
    let chain = answer["chain"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    if chain.is_empty() {
        bail!("no cause found in the history for {target}");
    }
    output::print(args.connection.output, &answer, || {
        text(&target.to_string(), chain, answer["complete"] == true)
    })?;
    Ok(ExitCode::SUCCESS)
}

fn text(target: &str, chain: &[Value], is_complete: bool) -> String {
    let mut text = output::escape(target) + "\n";
    for (depth, event) in chain.iter().enumerate() {
        let because = if depth == 0 { "" } else { "because " };
        text.push_str(&format!(
            "\n{because}revision {} at {}: {}\n",
            event["revision"],
            time(event),
            actor(&event["actor"])
        ));
        text.push_str(&format!(
            "    {}    {}\n",
            intent(event),
            key(&event["key"])
        ));
        if event["change"] == "updated" {
            text.push_str(&format!("    {}\n", changes(event)));
        }
    }
    if let Some(last) = chain.last().filter(|_| !is_complete) {
        let cause = &last["cause"]["revision"];
        text.push_str(&format!(
            "\nbecause revision {cause}, which is too far back to show\n"
        ));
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
        let whole = "pods/web-1\n\nrevision 12 at 2026-11-21T09:12:03.123Z: reconciler deployment\n    Create    pods/shop/web-1\n";
        let cut = format!("{whole}\nbecause revision 9, which is too far back to show\n");
        assert_eq!(text("pods/web-1", &chain, true), whole);
        assert_eq!(text("pods/web-1", &chain, false), cut);
    }
}
