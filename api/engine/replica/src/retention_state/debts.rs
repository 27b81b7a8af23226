//! How much of its budget of history each namespace has used. A debt falls at the budget's rate.

use super::lock;
use eventstore::{Text, Time};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

const HOUR_MS: f64 = 3_600_000.0;
/// Beyond this many namespaces, the half with the smaller debts is forgotten.
const NAMESPACES_MAX: usize = 16_384;

#[derive(Default)]
pub struct Budgets {
    debts: Mutex<BTreeMap<Text, Debt>>,
    refused: AtomicU64,
}

#[derive(Clone, Copy, Default)]
struct Debt {
    bytes: f64,
    /// On the continuous clock.
    at: Time,
}

impl Debt {
    fn bytes_at(self, now: Time, per_hour: u64) -> f64 {
        let hours = now.since_ms(self.at).max(0) as f64 / HOUR_MS;
        (self.bytes - hours * per_hour as f64).max(0.0)
    }
}

impl Budgets {
    /// The writes that this server has refused since its start.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    pub(crate) fn count_refusal(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn clear(&self) {
        lock(&self.debts).clear();
    }

    pub(crate) fn charge(&self, namespace: &Text, bytes: usize, at: Time, per_hour: u64) {
        let mut debts = lock(&self.debts);
        let debt = debts.entry(namespace.clone()).or_default();
        let bytes = debt.bytes_at(at, per_hour) + bytes as f64;
        *debt = Debt { bytes, at };
        if debts.len() > NAMESPACES_MAX {
            let owed = |debt: &Debt| debt.bytes_at(at, per_hour) as u64;
            let mut all = Vec::from_iter(debts.values().map(owed));
            let median = *all.select_nth_unstable(NAMESPACES_MAX / 2).1;
            debts.retain(|_, debt| owed(debt) > median);
        }
    }

    /// How long the namespace stays over its budget; `None` if it is within it.
    pub(crate) fn wait_s(
        &self,
        namespace: &str,
        per_hour: u64,
        now: impl FnOnce() -> Time,
    ) -> Option<u64> {
        let debt = *lock(&self.debts).get(namespace)?;
        let budget = per_hour as f64;
        let excess = (debt.bytes > budget).then(|| debt.bytes_at(now(), per_hour) - budget)?;
        (excess > 0.0).then(|| (excess / budget * HOUR_MS / 1_000.0).ceil() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debt_falls_at_the_rate_of_the_budget() {
        let (budgets, flood) = (Budgets::default(), Text::from("flood"));
        // The time in seconds and the bytes to charge; then the wait. The budget is a byte a second.
        for (at_s, bytes, expected) in [
            (0, 3_600, None),
            (0, 900, Some(900)),
            (450, 0, Some(450)),
            (900, 0, None),
            // An idle namespace saves no more than one hour's budget.
            (90_000, 5_400, Some(1_800)),
        ] {
            let at = Time::from_s(at_s);
            budgets.charge(&flood, bytes, at, 3_600);
            assert_eq!(budgets.wait_s(&flood, 3_600, || at), expected, "{at_s}");
            assert_eq!(budgets.wait_s("other", 3_600, || at), None);
        }
        let at = Time::from_s(90_000);
        for number in 0..2 * NAMESPACES_MAX {
            budgets.charge(&number.to_string().into(), 100, at, 3_600);
        }
        assert!(lock(&budgets.debts).len() <= NAMESPACES_MAX);
        assert_eq!(budgets.wait_s(&flood, 3_600, || at), Some(1_800));
    }
}
