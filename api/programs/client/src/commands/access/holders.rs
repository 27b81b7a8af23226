//! `reckon access` without a user: who held a role or a right in a period.

use std::process::ExitCode;

use anyhow::Result;
use protocol::{Holders, Holding, LogEvent, Received};

use crate::commands::event_text::key;
use crate::commands::resource::escape;
use crate::commands::unseen;
use crate::rest::Client;
use crate::{input, output};

const HEADER: [&str; 9] = [
    "kind",
    "subject",
    "namespace",
    "role",
    "through",
    "granted",
    "granted_by",
    "ended",
    "ended_by",
];
const GROUPS_NOTE: &str = "Of a group's members, only those with a certificate from 'reckon kubeconfig' are listed. Reckon cannot know an \
                           identity provider's groups, or the certificates that were made otherwise, such as that of admin.kubeconfig.";

#[derive(clap::Args)]
#[group(id = "holders")]
pub struct Args {
    /// List the holders of this Role or ClusterRole [default: the administrators]
    #[arg(long, value_name = "NAME", conflicts_with = "can")]
    role: Option<String>,
    /// List the holders of this right, such as 'create pods/exec', or of any verb in 'get,list,watch secrets'
    #[arg(long, value_name = "'VERBS KIND'", value_parser = right)]
    can: Option<Right>,
    /// The start of the period [default: its end]
    #[arg(long, value_name = "MOMENT", allow_hyphen_values = true)]
    since: Option<String>,
    /// The end of the period [default: now]
    #[arg(long, value_name = "MOMENT", allow_hyphen_values = true)]
    until: Option<String>,
}

#[derive(Clone)]
struct Right {
    verbs: Vec<String>,
    resource: String,
    subresource: String,
}

/// A mistyped verb would list only the administrators, and look like an answer.
fn right(text: &str) -> Result<Right, String> {
    const VERBS: [&str; 14] = [
        "get",
        "list",
        "watch",
        "create",
        "update",
        "patch",
        "delete",
        "deletecollection",
        "bind",
        "escalate",
        "impersonate",
        "approve",
        "sign",
        "use",
    ];
    let words = text.split(|it: char| it == ',' || it.is_whitespace());
    let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
    let Some((kind, verbs)) = words.split_last().filter(|(_, verbs)| !verbs.is_empty()) else {
        return Err("expected a verb and a kind, such as 'get secrets'".to_owned());
    };
    if let Some(unknown) = verbs.iter().find(|verb| !VERBS.contains(verb)) {
        return Err(format!(
            "the verb must be one of {}, not {unknown:?}",
            VERBS.join(", ")
        ));
    }

    let (resource, subresource) = kind.split_once('/').unwrap_or((kind, ""));
    Ok(Right {
        verbs: verbs.iter().map(|verb| (*verb).to_owned()).collect(),
        resource: resource.to_owned(),
        subresource: subresource.to_owned(),
    })
}

pub async fn run(client: &Client, args: &super::Args) -> Result<ExitCode> {
    let own = &args.holders;
    let mut query = vec![
        ("namespace", args.namespace.clone()),
        ("role", own.role.clone()),
    ];
    if let Some(right) = own.can.clone() {
        query.push(("verb", Some(right.verbs.join(","))));
        query.push(("resource", Some(right.resource)));
        query.push(("subresource", Some(right.subresource)));
    }
    for (name, moment) in [
        ("since", own.since.as_ref()),
        ("until", own.until.as_ref().or(args.at.as_ref())),
    ] {
        if let Some(moment) = moment {
            query.push((
                name,
                Some(input::time::for_reading(moment, Some(client)).await?),
            ));
        }
    }
    let pairs = query
        .iter()
        .filter_map(|(name, value)| Some(format!("{name}={}", escape(value.as_ref()?))));
    let path = format!("/reckon/v1/holders?{}", Vec::from_iter(pairs).join("&"));
    let holders: Received<Holders> = client.read(&path).await?;

    let rows = holders.items.iter().map(row);
    if args.csv {
        output::write(&output::csv(HEADER, rows)?)?
    } else {
        output::print(args.connection.output, &holders, || table(rows))?
    }
    for warning in &holders.warnings {
        output::eprint_line(&format!("warning: {}", output::escape(warning)));
    }
    output::eprint_line(GROUPS_NOTE);
    unseen::print_with_coverage(Some(&holders.coverage), &holders.unseen);
    Ok(ExitCode::SUCCESS)
}

fn table(rows: impl Iterator<Item = [String; 9]>) -> String {
    let dashed = |cell: String| {
        if cell.is_empty() {
            "-".to_owned()
        } else {
            cell
        }
    };
    let rows = Vec::from_iter(rows.map(|row| row.map(dashed).to_vec()));
    if rows.is_empty() {
        return "No binding or recorded certificate gave that.\n".to_owned();
    }
    let header = HEADER.map(|name| name.to_uppercase().replace('_', " "));
    output::table(&header.each_ref().map(String::as_str), rows)
}

fn row(holding: &Holding) -> [String; 9] {
    let granted = holding.granted.as_ref();
    let binding = holding.binding.as_ref();
    [
        holding.subject_kind.clone(),
        holding.subject_name.clone(),
        binding.map_or_default(|it| it.namespace.clone()),
        holding.role.as_ref().map_or_default(|it| it.name.clone()),
        binding
            .map(key)
            .or(holding.certificate.clone())
            .unwrap_or_default(),
        granted.map_or("before the retained history".to_owned(), LogEvent::when),
        granted.map_or_default(|it| it.actor.name.clone()),
        holding.ended.clone().unwrap_or_default(),
        holding.ended_by.clone().unwrap_or_default(),
    ]
}
