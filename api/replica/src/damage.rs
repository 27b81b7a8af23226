//! Reports disk corruption, with the same advice wherever it is found.
//!
//! Nothing is repaired in place, because a disk that lost one record may have lost others. A server that cannot start or apply exits. One
//! that finds corruption while reading history fails that read, warns, and goes on, because every other record has its own checksum.

use crate::Replica;
use raft::how_to_rebuild;

/// The advice that follows a corruption report for the server `name`.
pub fn recovery_advice(name: &str) -> String {
    format!(
        "Damaged data is not served. To rebuild {name} from the other servers, {}. If it is the only server, restore a \
         backup into a new cluster: 'reckon recover --from URL --data-dir DIR'",
        how_to_rebuild(name)
    )
}

/// The corruption found in one component (log, state or snapshot) since the server started.
pub struct DamageCount {
    pub component: &'static str,
    pub count: u64,
    pub first: Option<String>,
}

impl Replica {
    /// The corruption found on this server's disk since it started.
    pub fn damages(&self) -> [DamageCount; 3] {
        let found = |component, damages: &seams::DamageTracker| DamageCount {
            component,
            count: damages.count(),
            first: damages.first(),
        };
        let (log, snapshot) = self.node().damages();
        [
            found("log", log),
            found("state", &self.store().damages()),
            found("snapshot", snapshot),
        ]
    }

    /// A warning with one sentence for each corrupt component, followed by the recovery advice.
    pub fn damage_warning(&self) -> Option<String> {
        let found = self.damages();
        let text: Vec<_> = found
            .iter()
            .filter_map(|found| {
                let first = found.first.as_ref()?;
                Some(format!("the disk of {} is damaged: {first}", self.name()))
            })
            .collect();
        (!text.is_empty()).then(|| format!("{}. {}", text.join(". "), recovery_advice(self.name())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_covers_rebuild_and_restore() {
        let text = recovery_advice("server-2");
        for part in [
            "not served",
            "reckon member remove server-2",
            "reckon member add NAME HOST:PORT",
            "empty directory",
            "reckon recover --from URL --data-dir DIR",
        ] {
            assert!(text.contains(part), "{part:?} is not in {text:?}");
        }
    }
}
