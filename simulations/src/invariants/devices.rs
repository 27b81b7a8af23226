//! After each event, no device is allocated to two ResourceClaims.

use std::collections::BTreeMap;

use eventstore::{Event, Key};
use serde_json::Value;
use types::json::{items, text};
use types::quota::RESOURCE_CLAIMS;

use super::{HistoryInvariant, Violation};

#[derive(Default)]
pub struct Devices(BTreeMap<Key, Value>);

impl HistoryInvariant for Devices {
    fn event(&mut self, event: &Event) -> Result<(), Violation> {
        for change in event
            .objects
            .iter()
            .filter(|it| it.key.resource == RESOURCE_CLAIMS)
        {
            match &change.after {
                Some(claim) => self.0.insert(change.key.clone(), claim.to_value()),
                None => self.0.remove(&change.key),
            };
        }
        count(self.0.values()).map(drop)
    }
}

/// The number of allocated devices.
pub fn count<'a>(claims: impl IntoIterator<Item = &'a Value>) -> Result<usize, Violation> {
    let mut holders = BTreeMap::new();
    for claim in claims {
        for result in items(&claim["status"]["allocation"]["devices"]["results"]) {
            let (device, name) = (
                ["driver", "pool", "device"]
                    .map(|it| text(&result[it]))
                    .join("/"),
                &claim["metadata"]["name"],
            );
            if let Some(other) = holders.insert(device.clone(), name) {
                return Err(Violation::new(
                    "no device is given out twice",
                    format!("{name} and {other} have {device}"),
                ));
            }
        }
    }
    Ok(holders.len())
}

#[test]
fn a_device_in_two_claims_is_a_violation() {
    let [a, b] = ["a", "b"].map(|it| serde_json::json!({"status": {"allocation": {"devices": {"results": [{"device": it}]}}}}));
    assert_eq!(
        [count([&a, &b]).ok(), count([&a, &a]).ok()],
        [Some(2), None]
    );
}
