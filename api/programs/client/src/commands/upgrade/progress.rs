//! The state of an upgrade as `reckon upgrade status` shows it, and the step that follows from it.

use protocol::{UpgradeServer, UpgradeStatus};
use serde::Serialize;
use serde_json::Value;
use types::json::text;

use crate::commands::quorum_note;
use crate::output::{self, table};

/// The most names that a sentence lists.
const NAMES_MAX: usize = 5;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Progress {
    level: u32,
    held: bool,
    servers: Vec<UpgradeServer>,
    /// Null if the nodes could not be listed.
    agents: Option<Vec<Agent>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    agents_error: Option<String>,
    /// The voters that must not be restarted now.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cannot_lose: Vec<String>,
    /// Why running voters do not count, as clauses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_counted: Vec<String>,
    pub next: Step,
}

#[derive(Clone, Serialize)]
pub(super) struct Agent {
    name: String,
    version: String,
    ready: bool,
}

#[derive(Default, Serialize)]
pub(super) struct Step {
    action: Action,
    /// The servers or agents that it concerns.
    names: Vec<String>,
    pub message: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Action {
    StartServers,
    UpgradeServers,
    UpgradeAgents,
    CheckAgents,
    Finish,
    Wait,
    #[default]
    None,
}

impl Agent {
    /// `None` for a node that no agent of Reckon runs, such as a stock kubelet's.
    pub fn of_node(node: &Value) -> Option<Self> {
        let reported = text(&node["status"]["nodeInfo"]["kubeletVersion"]);
        let (_, version) = reported.split_once("-reckon-")?;
        let mut conditions = node["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten();
        Some(Self {
            name: text(&node["metadata"]["name"]).to_owned(),
            version: version.to_owned(),
            ready: conditions.any(|it| it["type"] == "Ready" && it["status"] == "True"),
        })
    }
}

impl Progress {
    /// `own_version` is this program's.
    pub fn new(
        status: UpgradeStatus,
        agents: Result<Vec<Agent>, String>,
        own_version: &str,
    ) -> Self {
        let mut servers = status.servers;
        servers.sort_by(|one, other| one.name.cmp(&other.name));
        let mut progress = Self {
            level: status.level,
            held: status.held,
            servers,
            agents_error: agents.as_ref().err().cloned(),
            agents: agents.ok(),
            cannot_lose: Vec::new(),
            not_counted: Vec::new(),
            next: Step::default(),
        };
        progress.next = progress.next_step(own_version);
        progress
    }

    /// The highest format level that any server supports.
    fn target_level(&self) -> u32 {
        let supported = self.servers.iter().filter_map(|it| it.supported_level);
        supported.fold(self.level, u32::max)
    }

    /// The newest version that a server or an agent runs.
    fn target_version(&self) -> &str {
        let servers = self.servers.iter();
        let versions = servers.filter_map(|it| it.build.version.as_deref());
        let of_agents = self.agents.iter().flatten().map(|it| it.version.as_str());
        let newest = versions.chain(of_agents).max_by_key(|it| order(it));
        newest.unwrap_or_default()
    }

    fn servers_where(&self, is_wanted: impl Fn(&UpgradeServer) -> bool) -> Vec<String> {
        let servers = self.servers.iter().filter(|it| is_wanted(it));
        servers.map(|it| it.name.clone()).collect()
    }

    pub fn old_agents(&self) -> Vec<String> {
        let target = order(self.target_version());
        let agents = self.agents.iter().flatten();
        let old = agents.filter(|it| order(&it.version) < target);
        old.map(|it| it.name.clone()).collect()
    }

    fn next_step(&self, own_version: &str) -> Step {
        let step = |action, names: Vec<String>, message: &str| Step {
            action,
            message: message.replace("NAMES", &list(&names)),
            names,
        };
        let (level, version) = (self.target_level(), self.target_version());
        let silent = self.servers_where(|it| it.supported_level.is_none());
        if !silent.is_empty() {
            let message = "start NAMES, or repair the network. The level cannot rise while a member does not answer";
            return step(Action::StartServers, silent, message);
        }
        let old = self.servers_where(|it| {
            let own = it.build.version.as_deref();
            it.supported_level < Some(level) || own.is_some_and(|own| order(own) < order(version))
        });
        if !old.is_empty() {
            let message = format!("upgrade the servers NAMES to {version}, one at a time");
            return step(Action::UpgradeServers, old, &message);
        }
        let old = self.old_agents();
        if !old.is_empty() {
            let message = format!("upgrade the agents NAMES to {version}");
            return step(Action::UpgradeAgents, old, &message);
        }
        if self.agents.is_none() {
            let message = "check the agents' versions with 'kubectl get nodes'";
            return step(Action::CheckAgents, Vec::new(), message);
        }
        if self.level < level {
            let (action, message) = if self.held {
                (
                    Action::Finish,
                    "check your workloads, then run 'reckon upgrade finish'. After that there is no way back",
                )
            } else {
                (Action::Wait, "wait a few seconds for the level to rise")
            };
            return step(action, Vec::new(), message);
        }
        if order(version) < order(own_version) {
            let message = format!("upgrade the servers NAMES to {own_version}, one at a time");
            return step(
                Action::UpgradeServers,
                self.servers_where(|_| true),
                &message,
            );
        }
        let message = format!("none. The cluster runs {version}");
        step(Action::None, Vec::new(), &message)
    }

    pub fn text(&self) -> String {
        let yes_or_no = |is: bool| if is { "yes" } else { "no" }.to_owned();
        let servers = self.servers.iter().map(|it| {
            let cells = match it.supported_level {
                Some(level) => [
                    it.build.version.as_deref().unwrap_or("unknown").to_owned(),
                    level.to_string(),
                    yes_or_no(it.manual_upgrade),
                ],
                None => ["unreachable", "-", "-"].map(str::to_owned),
            };
            std::iter::once(it.name.clone()).chain(cells).collect()
        });
        let header = ["SERVER", "VERSION", "MAX LEVEL", "MANUAL UPGRADE"];
        let mut parts = vec![table(&header, servers.collect())];
        if let Some(agents) = self.agents.as_ref().filter(|it| !it.is_empty()) {
            let row = |it: &Agent| vec![it.name.clone(), it.version.clone(), yes_or_no(it.ready)];
            let rows = agents.iter().map(row).collect();
            parts.push(table(&["AGENT", "VERSION", "READY"], rows));
        }
        if let Some(error) = &self.agents_error {
            let error = output::escape(error);
            parts.push(format!("Failed to list the agents: {error}\n"));
        }
        if !self.cannot_lose.is_empty() {
            let risk = quorum_note::would_stop(&self.cannot_lose);
            let cause = if self.not_counted.is_empty() {
                "'reckon status' has the cause".to_owned()
            } else {
                self.not_counted.join("; ")
            };
            parts.push(format!("Wait before a restart: {risk}. {cause}.\n"));
        }
        let (level, next) = (self.level_note(), output::escape(&self.next.message));
        parts.push(format!("{level}\nNext step: {next}.\n"));
        parts.join("\n")
    }

    fn level_note(&self) -> String {
        let (level, target) = (self.level, self.target_level());
        if level == target {
            format!("Format level: {level}")
        } else if self.held {
            format!(
                "Format level: {level}, held by --manual-upgrade. The upgrade can be rolled back."
            )
        } else {
            format!(
                "Format level: {level}. With --manual-upgrade=false it rises to {target} once every server supports that, and then there is no way back."
            )
        }
    }
}

/// Sorts versions such as `0.3.1`. A pre-release, `0.4.0-rc.1`, comes before its release.
fn order(version: &str) -> (Vec<u64>, bool, &str) {
    let (numbers, pre_release) = version.split_once('-').unwrap_or((version, ""));
    let numbers = numbers.split('.').map_while(|it| it.parse().ok());
    (numbers.collect(), pre_release.is_empty(), pre_release)
}

pub(super) fn list(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_next_step_follows_from_the_versions_and_the_level() {
        let server = |(name, version): (&str, &str)| match version {
            "down" => json!({"name": name}),
            "0.2" => json!({"name": name, "supportedLevel": 5, "version": "0.2.0"}),
            _ => json!({"name": name, "supportedLevel": 7, "version": version}),
        };
        let (old, new, stock) = ("v1.36.2-reckon-0.2.0", "v1.36.2-reckon-0.3.0", "v1.36.2");
        // The level, whether it is held, the servers a and b, the node n, and the step.
        #[rustfmt::skip]
        let rows = [
            (5, false, ["0.2", "0.2"], Some(old), Action::UpgradeServers, "a b"),
            (5, false, ["0.2", "0.2"], Some("v1.37.0-reckon-0.1.0"), Action::UpgradeAgents, "n"),
            (5, false, ["0.2", "0.2"], Some(new), Action::UpgradeServers, "a b"),
            (5, true, ["0.3.0", "0.2"], Some(old), Action::UpgradeServers, "b"),
            (5, true, ["down", "0.2"], Some(old), Action::StartServers, "a"),
            (5, true, ["0.3.0", "0.3.0"], Some(old), Action::UpgradeAgents, "n"),
            (5, true, ["0.3.0", "0.3.0"], None, Action::CheckAgents, ""),
            (5, true, ["0.3.0", "0.3.0"], Some(new), Action::Finish, ""),
            (5, true, ["0.3.0", "0.3.0"], Some(stock), Action::Finish, ""),
            (5, false, ["0.3.0", "0.3.0"], Some(new), Action::Wait, ""),
            (7, true, ["0.3.0", "0.3.0"], Some(old), Action::UpgradeAgents, "n"),
            (7, true, ["0.3.0", "0.3.0"], Some(new), Action::None, ""),
            (7, true, ["0.3.10", "0.3.9"], Some(new), Action::UpgradeServers, "b"),
            (7, true, ["0.3.0-rc.1", "0.3.0"], Some(new), Action::UpgradeServers, "a"),
        ];
        for (level, held, versions, kubelet, action, names) in rows {
            let servers = Vec::from_iter(["a", "b"].into_iter().zip(versions).map(server));
            let status = json!({"level": level, "held": held, "servers": servers});
            let agents = kubelet.ok_or("forbidden".to_owned()).map(|version| {
                let info = json!({"kubeletVersion": version});
                let node = json!({"metadata": {"name": "n"}, "status": {"nodeInfo": info}});
                Vec::from_iter(Agent::of_node(&node))
            });
            let next = Progress::new(serde_json::from_value(status).unwrap(), agents, "0.3.0").next;
            let found = (next.action, next.names.join(" "));
            assert_eq!(found, (action, names.into()), "{versions:?} {kubelet:?}");
        }
    }
}
