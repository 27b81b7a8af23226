//! The checks of a running cluster, from each server's status and metrics and from the Nodes.

mod certificates;
mod disks;
mod members;
mod metrics;
mod mirror;
mod nodes;
mod survey;
mod warnings;

use anyhow::Result;
use client::connection::Connection;

use super::limits::{Limits, offset_text};
use super::report::{Check, Row};
pub use survey::{Survey, within_timeout};

/// The checks that need a server's answer.
const FROM_STATUS: [Check; 9] = [
    Check::Majority,
    Check::Health,
    Check::Clock,
    Check::DiskSpace,
    Check::DiskLatency,
    Check::History,
    Check::Certificates,
    Check::Recovery,
    Check::Nodes,
];

pub fn check(survey: &Result<Survey>, connection: &Connection, limits: &Limits) -> Vec<Row> {
    let unanswered = || FROM_STATUS.map(|check| check.skipped("no server gave its status"));
    let survey = match survey {
        Ok(survey) => survey,
        Err(error) => {
            let remedy = "name an administrator's kubeconfig with --kubeconfig, or check only this host with --role";
            let mut rows = vec![Check::Configuration.finding(format!("{error:#}"), remedy)];
            rows.extend(unanswered());
            return rows;
        }
    };
    let mut rows = members::reachability(survey);
    let now_s = chrono::Utc::now().timestamp();
    rows.extend(certificates::of_kubeconfig(connection, now_s));
    if survey.statuses().next().is_none() {
        rows.extend(unanswered());
        return rows;
    }
    rows.extend(members::majority(survey));
    rows.extend(members::versions(survey));
    rows.extend(warnings::check(survey));
    rows.extend(certificates::of_servers(survey, now_s));
    rows.extend(clocks(survey, limits));
    rows.extend(disks::check(survey, limits));
    rows.extend(nodes::check(&survey.nodes));
    if let Some(status) = survey.best()
        && let Some(source) = &status.mirror
    {
        // A mirror is one server without nodes, and the source does not depend on it.
        rows.retain(|row| {
            !matches!(row.check, Check::Majority | Check::Nodes)
                && (row.check != Check::Recovery || status.archive.is_some())
        });
        rows.extend(mirror::check(source));
    }
    rows
}

fn clocks(survey: &Survey, limits: &Limits) -> Vec<Row> {
    let limit = limits.max_clock_offset;
    let row = |server: &survey::Server| {
        let name = server.name();
        match server.metric(warnings::CLOCK_OFFSET) {
            Ok(offset_s) if offset_s.abs() > limit as f64 => Check::Clock.finding(
                format!("{name}'s clock is {} the cluster's", offset_text(offset_s)),
                "run a time service on that server. If all servers have the same offset and their clocks are right, run 'reckon clock correct'",
            ),
            Ok(_) => Check::Clock.ok(format!("{name}'s clock is within {limit} s of the cluster's")),
            Err(why) => Check::Clock.skipped(why),
        }
    };
    survey.servers.iter().map(row).collect()
}
