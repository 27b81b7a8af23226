//! Whether the first server would refuse a default address range. The nodes of a running cluster report their own conflicts.

use crate::address::ranges;
use crate::cli::doctor::report::{Check, Row};
use crate::installation::Part;

pub async fn check(server: &Part) -> Row {
    let pods = server.setting("cluster-cidr");
    let services = server.setting("service-cidr");

    match ranges::routed_default(pods.as_deref(), services.as_deref()).await {
        Ok(None) => Check::Routes
            .ok("no route overlaps a default address range that a new cluster would use"),
        Ok(Some(conflict)) => Check::Routes.finding(conflict.to_string(), conflict.remedy()),
        Err(error) => Check::Routes.skipped(format!("{error:#}")),
    }
}
