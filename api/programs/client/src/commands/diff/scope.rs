//! `reckon diff` for a kind, a namespace or the cluster. The server compares the objects, and masks Secrets.

use anyhow::Result;
use protocol::{DiffPage, Difference, Received};
use serde_json::json;

use super::{Args, Moments, render};
use crate::commands::event_text;
use crate::commands::resource::escape;
use crate::commands::scope::Scope;
use crate::commands::unseen;
use crate::output;
use crate::rest::Client;

/// Text is printed page by page. JSON and YAML are one document, so all pages are collected first.
pub async fn run(
    client: &Client,
    args: &Args,
    (kind, name): (Option<&str>, &str),
    moments: &Moments,
) -> Result<()> {
    let namespace = args.namespace.as_deref().or(client.namespace.as_deref());
    let namespace = if args.all_namespaces {
        ""
    } else {
        namespace.unwrap_or("default")
    };
    let path = format!(
        "/reckon/v1/diff?from={}&to={}&namespace={}&resource={}&name={}&observed={}&managedFields={}&showSecrets={}",
        escape(&moments.from),
        escape(moments.to.as_deref().unwrap_or_default()),
        escape(namespace),
        escape(kind.unwrap_or_default()),
        escape(name),
        args.show_observed || !name.is_empty(),
        args.show_managed_fields,
        args.show_secrets
    );
    let scope = match kind {
        Some(kind) => Scope::of_kind(client, kind, namespace).await?,
        None => Scope::of_namespace(namespace),
    };
    let format = args.connection.output;
    let (mut token, mut collected, mut count) = (String::new(), Vec::new(), 0);
    let mut left_out = Vec::new();
    let (from, to) = loop {
        let page: DiffPage<Received<Difference>> = client
            .read(&format!("{path}&continue={}", escape(&token)))
            .await?;
        let (from, to) = (page.from, page.to);
        unseen::add(&mut left_out, page.unseen);
        for mut item in page.items {
            count += 1;
            match format {
                Some(_) => collected.push(item),
                None if args.summary => output::write(&summary(&item))?,
                None => print_diff(&mut item, [from, to])?,
            }
        }
        match page.token {
            Some(next) => token = next,
            None => break (from, to),
        }
    };
    if format.is_none() {
        let verdict = if count > 0 {
            "These objects differ"
        } else if left_out.is_empty() {
            "No differences"
        } else {
            "Nothing differs in the part that was seen,"
        };
        output::eprint_line(&format!(
            "{verdict} between revisions {from} and {to}, {scope}."
        ));
    }
    let answer = json!({ "from": from, "to": to, "items": collected });
    unseen::print(&left_out);
    let answer = unseen::into_json(answer, &left_out);
    output::print(format, &scope.label(&answer), String::new)
}

fn summary(item: &Difference) -> String {
    format!("{:<9}   {}\n", item.change, event_text::key(&item.key))
}

fn print_diff(item: &mut Difference, revisions: [u64; 2]) -> Result<()> {
    let key = event_text::key(&item.key);
    let names = revisions.map(|revision| format!("{key} at {revision}"));
    render::print(&render::diff(&item.before, &mut item.after, &names)?)
}
