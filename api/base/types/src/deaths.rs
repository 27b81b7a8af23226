//! When an object is set aside because processes keep dying while they work on it.
//!
//! A death may have another cause, so one is not enough, and an object that was set aside is tried again in the end.

use serde::{Deserialize, Serialize};

const SET_ASIDE_FROM: u32 = 2;
/// A death counts with the one before if it comes this soon after the object could be tried again.
const WINDOW_MS: i64 = 10 * 60_000;
/// Doubles with each further death.
const FIRST_DELAY_MS: i64 = 10 * 60_000;
const MAX_DELAY_MS: i64 = 24 * 60 * 60_000;

/// The reason of the Event.
pub const SET_ASIDE: &str = "SetAside";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Deaths {
    pub count: u32,
    /// Of the object at the last death. An edit changes it.
    version: i64,
    last_ms: i64,
}

impl Deaths {
    #[must_use]
    pub fn and_another(self, version: i64, now_ms: i64) -> Self {
        let is_related = version == self.version || self.count >= SET_ASIDE_FROM;
        let before = if is_related && !self.is_forgotten(now_ms) {
            self.count
        } else {
            0
        };
        Self {
            count: before.saturating_add(1),
            version,
            last_ms: now_ms,
        }
    }

    /// When this version of the object is tried again, if it is set aside now.
    pub fn set_aside_until(self, version: i64, now_ms: i64) -> Option<i64> {
        self.retry_ms()
            .filter(|retry| version == self.version && now_ms < *retry)
    }

    pub fn is_forgotten(self, now_ms: i64) -> bool {
        now_ms > self.retry_ms().unwrap_or(self.last_ms) + WINDOW_MS
    }

    fn retry_ms(self) -> Option<i64> {
        let factor = 2_i64.saturating_pow(self.count.checked_sub(SET_ASIDE_FROM)?);
        Some(self.last_ms + FIRST_DELAY_MS.saturating_mul(factor).min(MAX_DELAY_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_deaths_set_an_object_aside() {
        // The deaths as (version, minute), and the minute of the next try for version 1.
        for (deaths, retry) in [
            (&[(1, 0)][..], None),
            (&[(1, 0), (1, 1)], Some(11)),
            (&[(1, 0), (1, 11)], None),
            (&[(0, 0), (1, 1)], None),
            (&[(0, 0), (0, 1)], None),
            (&[(0, 0), (0, 1), (1, 2)], Some(22)),
            (&[(1, 0), (1, 1), (1, 12)], Some(32)),
            (&[(1, 0); 99], Some(24 * 60)),
        ] {
            let all = deaths
                .iter()
                .fold(Deaths::default(), |all, (version, minute)| {
                    all.and_another(*version, minute * 60_000)
                });
            let until = all.set_aside_until(1, all.last_ms);
            assert_eq!(until.map(|ms| ms / 60_000), retry, "{deaths:?}");
            assert_eq!(until.and_then(|until| all.set_aside_until(1, until)), None);
        }
    }
}
