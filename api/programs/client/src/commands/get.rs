//! `reckon get`: lists objects as they were at a moment, with kubectl's columns.

use super::live_restore::targets::words;
use super::resource::{Target, escape, kind_or_object};
use crate::connection::Connection;
use crate::{input, output};
use anyhow::Result;
use serde_json::{Value, json};
use std::process::ExitCode;
use types::json::{items, text};

pub(super) const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon get pods -n shop --at 2h
  reckon get deployments,services -A --at 'yesterday 14:00' -o wide
  reckon get configmap/settings --at 1042 -o yaml

For kubectl's other output formats, add /at/2h to its --server.")]
pub struct Args {
    /// Kinds or objects, as in kubectl
    #[arg(value_name = "KIND[/NAME]", required = true)]
    objects: Vec<String>,

    /// The revision or time (10m, yesterday, 2026-11-21T08:00:00Z) [default: now]
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true)]
    at: Option<String>,

    /// The namespace [default: the context's, or 'default']
    #[arg(short, long)]
    namespace: Option<String>,

    /// All namespaces
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    all_namespaces: bool,

    /// Only objects with these labels
    #[arg(short = 'l', long)]
    selector: Option<String>,

    /// Only objects with these fields, such as spec.nodeName=node-1
    #[arg(long, value_name = "SELECTOR")]
    field_selector: Option<String>,

    /// Show all columns; the same as -o wide
    #[arg(long, conflicts_with = "output")]
    wide: bool,

    /// Print only KIND/NAME for each object; the same as -o name
    #[arg(long, conflicts_with_all = ["output", "wide"])]
    only_names: bool,

    /// Print the values of Secrets instead of masking them
    #[arg(long)]
    show_secrets: bool,

    /// For 'reckon mcp': print an object whose removed values are masked, instead of failing
    #[arg(long, hide = true, requires = "output")]
    allow_masks: bool,

    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let (client, format) = (args.connection.client()?, args.connection.output);
    let at = input::time::for_reading(args.at.as_deref().unwrap_or("now"), Some(&client)).await?;
    let [labels, fields] = [&args.selector, &args.field_selector]
        .map(|selector| escape(selector.as_deref().unwrap_or_default()));
    let (mut objects, mut tables, mut has_list) = (Vec::new(), Vec::new(), false);
    let mut names = Vec::new();
    for word in words(&args.objects)? {
        let word = kind_or_object(&client, word).await?;
        let is_list = !word.contains('/');
        let mut target = Target::resolve_at(
            &client,
            &(word + if is_list { "/*" } else { "" }),
            args.namespace.as_deref(),
            args.at.is_some().then_some(at.as_str()),
        )
        .await?;
        let shows_namespace =
            is_list && args.all_namespaces && !std::mem::take(&mut target.namespace).is_empty();
        // A Secret's annotations can have its values, and a table does not need them.
        let include = if args.allow_masks {
            "Object"
        } else if shows_namespace || args.only_names {
            "Metadata"
        } else {
            "None"
        };
        let path = format!(
            "/at/{}{}?labelSelector={labels}&fieldSelector={fields}&includeObject={include}",
            escape(&at),
            target.path().trim_end_matches("/*")
        );
        let mut pages = Vec::new();
        client
            .pages(
                &path,
                if format.is_some() && !args.allow_masks {
                    "application/json"
                } else {
                    TABLE
                },
                &mut |page| pages.push(page),
            )
            .await?;
        has_list |= is_list;
        match format {
            None if args.only_names => names.extend(qualified_names(&target, &pages)),
            None => tables.extend(table(&pages, shows_namespace, args.wide)),
            Some(_) if args.allow_masks => {
                objects.extend(pages.iter().flat_map(row_objects).cloned())
            }
            Some(_) if is_list => objects.extend(pages.iter().flat_map(typed_items)),
            Some(_) => objects.extend(pages),
        }
    }
    if args.only_names {
        output::write(&names.concat())?;
        return Ok(ExitCode::SUCCESS);
    }
    if format.is_none() && tables.is_empty() {
        output::eprint_line("No resources found.");
    }
    for metadata in objects
        .iter_mut()
        .filter_map(|object| object["metadata"].as_object_mut())
    {
        metadata.shift_remove("managedFields");
    }
    if !args.show_secrets {
        objects.iter_mut().for_each(kinds::mask::any_object);
    }
    let answer = if objects.len() == 1 && !has_list {
        objects.remove(0)
    } else {
        json!({"apiVersion": "v1", "kind": "List", "items": objects})
    };
    output::print(format, &answer, || tables.join("\n"))?;
    Ok(ExitCode::SUCCESS)
}

/// The objects of a table that was asked for with `includeObject=Object`. Under `/at/`, only this form has them with masks.
pub(super) fn row_objects(table: &Value) -> impl Iterator<Item = &Value> {
    items(&table["rows"]).iter().map(|row| &row["object"])
}

/// The items of a built-in list do not name their kind.
fn typed_items(list: &Value) -> impl Iterator<Item = Value> {
    items(&list["items"]).iter().map(|item| {
let mut typed = json!({"apiVersion": list["apiVersion"], "kind": text(&list["kind"]).strip_suffix("List")});
types::json::entries(item).for_each(|(field, value)| typed[field] = value.clone());
typed
})
}

/// A line such as `deployment.apps/web` for each row, as kubectl prints it.
fn qualified_names(target: &Target, pages: &[Value]) -> Vec<String> {
    let mut kind = target.kind.to_lowercase();
    if let Some((group, _)) = target.resource().split_once('/') {
        kind = format!("{kind}.{group}");
    }
    let rows = pages.iter().flat_map(|page| items(&page["rows"]));
    let names = rows.map(|row| output::escape(text(&row["object"]["metadata"]["name"])));
    names.map(|name| format!("{kind}/{name}\n")).collect()
}

/// None without rows.
fn table(pages: &[Value], shows_namespace: bool, is_wide: bool) -> Option<String> {
    let columns = items(&pages.first()?["columnDefinitions"])
        .iter()
        .enumerate();
    let columns = Vec::from_iter(columns.filter(|(_, column)| is_wide || column["priority"] == 0));
    let names = Vec::from_iter(
        columns
            .iter()
            .map(|(_, column)| text(&column["name"]).to_uppercase()),
    );
    let header = Vec::from_iter(
        shows_namespace
            .then_some("NAMESPACE")
            .into_iter()
            .chain(names.iter().map(String::as_str)),
    );
    let cell = |cell: &Value| match cell {
        Value::Null | Value::String(_) => text(cell).to_owned(),
        other => other.to_string(),
    };
    let rows = Vec::from_iter(
        pages
            .iter()
            .flat_map(|page| items(&page["rows"]))
            .map(|row| {
                let namespace = shows_namespace.then_some(&row["object"]["metadata"]["namespace"]);
                namespace
                    .into_iter()
                    .chain(columns.iter().map(|(index, _)| &row["cells"][index]))
                    .map(cell)
                    .collect()
            }),
    );
    (!rows.is_empty()).then(|| output::table(&header, rows))
}
