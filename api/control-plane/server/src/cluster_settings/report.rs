//! What one server tells the others about its settings.

use crate::virtual_ip::Host;
use serde::{Deserialize, Serialize};
use settings::{Settings, table};

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    pub server: String,
    /// The values of its flags.
    pub given: Settings,
    /// Those over the stored ones.
    pub wanted: Settings,
    /// It lacks what authentication, authorization, admission or audit need.
    pub is_refusing: bool,
    pub has_address_fault: bool,
    pub machine: Option<Machine>,
}

/// What decides whether a server can serve another virtual IP or name.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Machine {
    pub host: Host,
    /// In PEM, if only the operator can add a name to it.
    pub supplied_certificate: Option<String>,
}

impl Report {
    /// A leader that is not would leave most clients of the virtual IP without an answer.
    pub fn is_fit_to_lead(&self) -> bool {
        !self.is_refusing && !self.has_address_fault
    }
}

/// The values that every voter gives. None if one has not answered.
pub(super) fn agreed(voters: &[(String, Option<Report>)]) -> Option<Settings> {
    let reports: Option<Vec<&Report>> = voters.iter().map(|(_, it)| it.as_ref()).collect();
    let reports = reports?;
    let first = &reports.first()?.given;
    Some(first.only(|it| {
        reports
            .iter()
            .all(|other| other.given.get(it) == first.get(it))
    }))
}

/// For each setting in which the servers differ: its flag, and what each server has.
pub(super) fn differences(
    reports: &[Report],
    is_compared: fn(&settings::Setting) -> bool,
) -> Vec<String> {
    let describe = |setting: &settings::Setting| {
        let first = reports.first()?.wanted.effective(setting);
        if reports
            .iter()
            .all(|it| it.wanted.effective(setting) == first)
        {
            return None;
        }
        let values = reports
            .iter()
            .map(|it| format!("{} on {}", it.wanted.shown(setting), it.server));
        Some(format!(
            "--{} differs between the servers ({})",
            setting.flag,
            Vec::from_iter(values).join(", ")
        ))
    };
    table::all()
        .filter(|it| is_compared(it))
        .filter_map(describe)
        .collect()
}
