//! `reckon diff KIND/NAME`. Each side is one read through `/at/`.

use anyhow::{Context, Result, bail};
use kinds::mask;
use protocol::DiffPage;
use serde_json::{Value, json};

use super::{Args, Moments, is_forbidden, render};
use crate::commands::get::{TABLE, row_objects};
use crate::commands::resource::{Target, escape};
use crate::commands::scope::Scope;
use crate::output;
use crate::rest::Client;

struct Side {
    object: Option<Value>,
    /// It has removed values that the user may not see.
    is_masked: bool,
}

pub async fn run(client: &Client, args: &Args, object: &str, moments: &Moments) -> Result<()> {
    let target = Target::resolve(client, object, args.namespace.as_deref()).await?;
    let namespace = args.namespace.as_deref();
    let [mut from, mut to] = read_both(client, object, namespace, &target, moments).await?;
    for object in from.iter_mut().chain(&mut to) {
        if let Some(metadata) = object["metadata"].as_object_mut()
            && !args.show_managed_fields
        {
            metadata.shift_remove("managedFields");
        }
    }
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

async fn read_both(
    client: &Client,
    object: &str,
    namespace: Option<&str>,
    target: &Target,
    moments: &Moments,
) -> Result<[Option<Value>; 2]> {
    let read_at = async |at: Option<&str>| {
        // A custom kind, whose group has a dot, may have had other versions then.
        let mut then = target.clone();
        if at.is_some() && target.group.contains('.') {
            then = Target::resolve_at(client, object, namespace, at).await?;
        }

        let side = read(client, &then, at).await;
        side.with_context(|| format!("failed to read {target} at {}", at.unwrap_or("now")))
    };
    let from = read_at(Some(&moments.from)).await?;
    let to = read_at(moments.to.as_deref()).await?;

    // Only the server can tell whether two masked values differ.
    if from.is_masked && to.is_masked {
        let path = format!(
            "/reckon/v1/diff?{}&from={}&to={}&observed=true&managedFields=true",
            target.query(),
            escape(&moments.from),
            escape(moments.to.as_deref().unwrap_or_default())
        );
        let mut page: DiffPage = client.read(&path).await?;
        if let Some(difference) = page.items.pop() {
            return Ok([difference.before, difference.after]);
        }
    }
    Ok([from.object, to.object])
}

async fn read(client: &Client, target: &Target, at: Option<&str>) -> Result<Side> {
    let path = match at {
        Some(at) => format!("/at/{}{}", escape(at), target.path()),
        None => target.path(),
    };
    match client.find(&path).await.map_err(anyhow::Error::from) {
        Err(error) if is_forbidden(&error) && at.is_some() && target.resource() != "secrets" => {
            let mut object = None;
            let mut take = |table: Value| object = row_objects(&table).next().cloned();
            client
                .pages(&format!("{path}?includeObject=Object"), TABLE, &mut take)
                .await?;
            Ok(Side {
                object,
                is_masked: true,
            })
        }
        found => Ok(Side {
            object: found?,
            is_masked: false,
        }),
    }
}
