//! Eviction signals and thresholds, and the kubelet's syntax for them: `memory.available<100Mi,nodefs.available<10%`.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use types::quantity::Quantity;

use super::pressure::Pressure;

/// A percentage is kept in millionths.
const WHOLE: u64 = 1_000_000;

/// In the order in which pressure is relieved: memory first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signal {
    Memory,
    /// What is left below the memory limit of all pods together.
    AllocatableMemory,
    Pids,
    NodeFs,
    NodeFsInodes,
    ImageFs,
    ImageFsInodes,
}

const SIGNALS: [(&str, Signal); 7] = [
    ("memory.available", Signal::Memory),
    ("allocatableMemory.available", Signal::AllocatableMemory),
    ("pid.available", Signal::Pids),
    ("nodefs.available", Signal::NodeFs),
    ("nodefs.inodesFree", Signal::NodeFsInodes),
    ("imagefs.available", Signal::ImageFs),
    ("imagefs.inodesFree", Signal::ImageFsInodes),
];

impl Signal {
    pub fn pressure(self) -> Pressure {
        match self {
            Self::Memory | Self::AllocatableMemory => Pressure::Memory,
            Self::Pids => Pressure::Pid,
            _ => Pressure::Disk,
        }
    }

    /// The name in Events and statuses.
    pub fn resource(self) -> &'static str {
        match self {
            Self::Memory | Self::AllocatableMemory => "memory",
            Self::Pids => "pids",
            Self::NodeFs | Self::ImageFs => "ephemeral-storage",
            Self::NodeFsInodes | Self::ImageFsInodes => "inodes",
        }
    }

    /// An amount of this signal, printed in its unit.
    pub fn quantity(self, amount: u64) -> Quantity {
        let amount = i64::try_from(amount).unwrap_or(i64::MAX);
        match self {
            Self::Pids | Self::NodeFsInodes | Self::ImageFsInodes => Quantity::units(amount),
            _ => Quantity::bytes(amount),
        }
    }
}

impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let row = SIGNALS.iter().find(|(_, signal)| signal == self);
        f.write_str(row.map_or("", |(name, _)| name))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Amount {
    Absolute(u64),
    /// Of the signal's capacity.
    Millionths(u64),
}

impl Amount {
    pub fn of(self, capacity: u64) -> u64 {
        match self {
            Self::Absolute(amount) => amount,
            Self::Millionths(part) => {
                (u128::from(capacity) * u128::from(part) / u128::from(WHOLE)) as u64
            }
        }
    }

    /// `100Mi` or `10%`.
    pub fn parse(text: &str) -> Result<Self, String> {
        if let Some(number) = text.strip_suffix('%') {
            let percent = number.parse::<f64>().ok();
            return percent
                .filter(|percent| (0.0..=100.0).contains(percent))
                .map(|percent| Self::Millionths((percent * 10_000.0).round() as u64))
                .ok_or_else(|| format!("'{text}' is not a percentage from 0% to 100%"));
        }
        let amount = Quantity::parse(text).ok();
        amount
            .and_then(|amount| u64::try_from(amount.value()).ok())
            .map(Self::Absolute)
            .ok_or_else(|| format!("'{text}' is not an amount such as 100Mi or 10%"))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Threshold {
    pub signal: Signal,
    /// Met while less than this is available.
    pub below: Amount,
    /// Once met, it stays met until this much more is available.
    pub minimum_reclaim: Amount,
    /// How long a soft threshold must be met before a pod is evicted. `None` for a hard threshold.
    pub grace: Option<Duration>,
}

/// `SIGNAL<AMOUNT,…`. As in the kubelet, 0% and 100% turn a signal off.
pub fn parse_thresholds(text: &str) -> Result<BTreeMap<Signal, Amount>, String> {
    let mut thresholds = BTreeMap::new();
    for (signal, value) in parse_by_signal(text, '<')? {
        match Amount::parse(value)? {
            Amount::Millionths(0 | WHOLE) => {}
            Amount::Absolute(0) => {
                return Err(format!("the threshold of {signal} must be positive"));
            }
            amount => drop(thresholds.insert(signal, amount)),
        }
    }
    Ok(thresholds)
}

/// Splits a comma-separated list of signals with their values.
pub fn parse_by_signal(text: &str, separator: char) -> Result<BTreeMap<Signal, &str>, String> {
    let mut values = BTreeMap::new();
    let entries = text.split(',').map(str::trim);
    for entry in entries.filter(|entry| !entry.is_empty()) {
        let Some((name, value)) = entry.split_once(separator) else {
            return Err(format!("'{entry}' is not SIGNAL{separator}VALUE"));
        };
        let Some((_, signal)) = SIGNALS.iter().find(|(known, _)| *known == name.trim()) else {
            let known = SIGNALS.map(|(name, _)| name).join(", ");
            return Err(format!("unknown signal '{name}'; the signals are {known}"));
        };
        if values.insert(*signal, value.trim()).is_some() {
            return Err(format!("{signal} is listed twice"));
        }
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_are_amounts_or_percentages() {
        let text =
            "nodefs.available<12.5%, memory.available<1Ki,pid.available<0%,imagefs.available<100%";
        let parsed = parse_thresholds(text).unwrap();
        let amounts = parsed
            .iter()
            .map(|(signal, amount)| (*signal, amount.of(800)));
        assert_eq!(
            Vec::from_iter(amounts),
            [(Signal::Memory, 1024), (Signal::NodeFs, 100)]
        );
        assert!(parse_thresholds("").unwrap().is_empty());
    }

    #[test]
    fn mistakes_are_named() {
        for (text, cause) in [
            ("memory.available=1Mi", "is not SIGNAL<VALUE"),
            ("memory<1Mi", "unknown signal 'memory'"),
            ("memory.available<1MB", "'1MB' is not an amount"),
            ("memory.available<-1", "'-1' is not an amount"),
            ("memory.available<0", "must be positive"),
            ("nodefs.available<101%", "not a percentage"),
            ("nodefs.available<NaN%", "not a percentage"),
            ("pid.available<1,pid.available<2", "listed twice"),
        ] {
            let error = parse_thresholds(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
