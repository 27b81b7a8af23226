//! A bound on concurrent work, in total and per client, so that one pod cannot starve the others.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) struct Slots {
    max_total: usize,
    max_per_client: usize,
    used: Mutex<Used>,
}

#[derive(Default)]
struct Used {
    total: usize,
    by_client: HashMap<IpAddr, usize>,
}

/// Released on drop.
pub(crate) struct Slot {
    slots: Arc<Slots>,
    client: IpAddr,
}

impl Slots {
    pub fn new(max_total: usize, max_per_client: usize) -> Arc<Self> {
        Arc::new(Self {
            max_total,
            max_per_client,
            used: Mutex::default(),
        })
    }

    pub fn try_acquire(self: &Arc<Self>, client: IpAddr) -> Option<Slot> {
        let mut used = self.used();
        let own = used.by_client.get(&client).copied().unwrap_or(0);
        if used.total >= self.max_total || own >= self.max_per_client {
            return None;
        }
        used.total += 1;
        used.by_client.insert(client, own + 1);
        Some(Slot {
            slots: self.clone(),
            client,
        })
    }

    fn used(&self) -> MutexGuard<'_, Used> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut used = self.slots.used();
        used.total -= 1;
        if let Some(own @ 2..) = used.by_client.remove(&self.client) {
            used.by_client.insert(self.client, own - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_bounded_per_client_and_in_total() {
        let slots = Slots::new(3, 2);
        let acquire = |client| slots.try_acquire(IpAddr::from([10, 0, 0, client]));
        let mut held = vec![acquire(1).unwrap(), acquire(1).unwrap()];
        assert!(acquire(1).is_none());
        held.push(acquire(2).unwrap());
        assert!(acquire(3).is_none());
        held.remove(0);
        held.push(acquire(1).unwrap());
        held.clear();
        let used = slots.used();
        assert_eq!((used.total, used.by_client.len()), (0, 0));
    }
}
