//! `reckon diff KIND/NAME`. Each side is one read through `/at/`.

use anyhow::{Context, Result, bail};
use kinds::mask;
use serde_json::{Value, json};

use super::{Args, Moments, render};
use crate::commands::resource::{Target, escape};
use crate::commands::scope::Scope;
use crate::output;
use crate::rest::Client;

pub async fn run(client: &Client, args: &Args, object: &str, moments: &Moments) -> Result<()> {
    let target = Target::resolve(client, object, args.namespace.as_deref()).await?;
    let managed_fields = args.show_managed_fields;
    let mut from = read(client, &target, Some(&moments.from), managed_fields).await?;
    let mut to = read(client, &target, moments.to.as_deref(), managed_fields).await?;
    if from.is_none() && to.is_none() {
        let flag = args.namespace.as_ref().map(|name| format!(" -n {name}"));
        bail!(
            "{target} did not exist at either moment; run 'reckon history {object}{}' to list its changes",
            flag.unwrap_or_default()
        );
    }
    let format = args.connection.output;
    if !args.show_secrets {
        mask::pair(&target.resource(), from.as_mut(), to.as_mut());
    }
    let names = [
        moments.from.as_str(),
        moments.to.as_deref().unwrap_or("now"),
    ]
    .map(|at| format!("{object} at {at}"));
    let diff = render::diff(&from, &mut to, &names)?;
    if format.is_none() {
        render::print(&diff)?;
        let verdict = if diff.is_empty() {
            "No differences in"
        } else {
            "Compared"
        };
        output::eprint_line(&output::escape(&format!("{verdict} {target}.")));
        return Ok(());
    }
    let value = json!({ "from": { "at": moments.from, "object": from }, "to": { "at": moments.to, "object": to }, "diff": diff });
    let scope = Scope::of_object(&target);
    output::print(format, &scope.label(&value), String::new)
}

async fn read(
    client: &Client,
    target: &Target,
    at: Option<&str>,
    managed_fields: bool,
) -> Result<Option<Value>> {
    let path = match at {
        Some(at) => format!("/at/{}{}", escape(at), target.path()),
        None => target.path(),
    };
    let mut object = client
        .find(&path)
        .await
        .with_context(|| format!("failed to read {target} at {}", at.unwrap_or("now")))?;
    if let Some(metadata) = object
        .as_mut()
        .and_then(|object| object["metadata"].as_object_mut())
        .filter(|_| !managed_fields)
    {
        metadata.shift_remove("managedFields");
    }
    Ok(object)
}
