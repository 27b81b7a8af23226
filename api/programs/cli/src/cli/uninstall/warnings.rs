//! What the operator should know before a server or an agent is removed.

use std::path::Path;

use anyhow::Result;
use client::exit_code::REMOVED;
use client::kubeconfig::{self, ADMIN_FILE};
use client::rest::{Client, members};
use protocol::Peer;

use super::{systemctl, tree};
use crate::cli::join;
use crate::installation::{Part, Role};

/// `has_unit`: whether systemd knows the part's unit.
pub async fn of(part: &Part, has_unit: bool) -> Vec<String> {
    match part.role {
        Role::Server => Vec::from_iter(membership(part, has_unit).await),
        Role::Agent => Vec::from_iter([Some(node(part)), volumes(part)].into_iter().flatten()),
    }
}

fn node(part: &Part) -> String {
    let joined = join::node::known(&part.data_dir).ok().flatten();
    let name = joined.map(|it| it.name).or(part.setting("name"));
    format!(
        "this node's pods will be stopped. Run 'kubectl drain {0}' before, and 'kubectl delete node {0}' afterwards",
        name.as_deref().unwrap_or("NAME")
    )
}

fn volumes(part: &Part) -> Option<String> {
    let directory = part.data_dir.join("volumes");
    let names = tree::names(&directory);
    let count = names.iter().filter(|name| *name != "lost+found").count();
    (count > 0).then(|| {
        format!(
            "{} holds the data of persistent volumes ({count}). The cluster's backups do not include it",
            directory.display()
        )
    })
}

async fn membership(part: &Part, has_unit: bool) -> Option<String> {
    let known = join::known(&part.data_dir).ok().flatten();
    let name = known.map(|it| it.name).or(part.setting("name"));
    let name = name.as_deref().unwrap_or("NAME");
    let remove = format!("run 'reckon member remove {name}' on another server");
    match members(&part.data_dir).await.ok().flatten() {
        Some(members) if members.iter().all(|it| it.name != name) => None,
        Some(members) if members.len() == 1 => Some(format!(
            "{name} is the cluster's only server. Its data is the cluster, with all objects, history and keys"
        )),
        Some(members) => Some(format!(
            "{name} is still one of {} members, and the others would count it as failed. First {remove}",
            members.len()
        )),
        None if has_unit && was_removed() => None,
        None => Some(format!(
            "the server did not respond, and may still be a member. If 'reckon member list' shows it, {remove}"
        )),
    }
}

/// None if no server answers.
async fn members(data_dir: &Path) -> Result<Option<Vec<Peer>>> {
    let client = Client::new(&kubeconfig::read(&[data_dir.join(ADMIN_FILE)])?, None)?;
    let found = members::discover(&client).await?;
    let statuses = found.iter().filter_map(|it| it.status.as_ref().ok());
    let newest = statuses.max_by_key(|status| (status.term, status.applied));
    Ok(newest.map(|status| status.members.clone()))
}

fn was_removed() -> bool {
    let unit = Role::Server.unit();
    let status = systemctl(&["show", "--property=ExecMainStatus", "--value", &unit]);
    status.is_ok_and(|status| status.trim() == REMOVED.to_string())
}
