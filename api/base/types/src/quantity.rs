//! Kubernetes quantities (`500m`, `1Gi`, `2e3`): parsing, comparison, arithmetic and canonical printing.
//!
//! A quantity is an exact number of billionths, never a floating point number. It is printed with the family of suffixes
//! that it was written in, and canonical input keeps its text, as in kube-apiserver (`resource.Quantity`).

mod parse;
#[cfg(test)]
mod tests;

use crate::Text;
use serde::de::{self, Deserialize, Deserializer};
use serde_json::Value;
use std::cmp::Ordering;
use std::fmt;

#[derive(Clone, Debug)]
pub struct Quantity {
    /// The value times 10^9.
    nanos: i128,
    format: Format,
    /// The parsed text, if it was canonical.
    text: Option<Text>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    /// `m`, none, `k`, `M` …
    DecimalSi,
    /// `Ki`, `Mi` …
    BinarySi,
    /// `e3`
    DecimalExponent,
}

/// Why a string is not a quantity. The messages are Kubernetes' own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    #[error(
        "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
    )]
    Format,
    #[error("unable to parse numeric part of quantity")]
    Numeric,
    #[error("unable to parse quantity's suffix")]
    Suffix,
}

const NANOS: i128 = 1_000_000_000;
const MILLI_NANOS: i128 = 1_000_000;

const DECIMAL: [(&str, i64); 10] = [
    ("n", -9),
    ("u", -6),
    ("m", -3),
    ("", 0),
    ("k", 3),
    ("M", 6),
    ("G", 9),
    ("T", 12),
    ("P", 15),
    ("E", 18),
];
const BINARY: [(&str, i64); 6] = [
    ("Ki", 10),
    ("Mi", 20),
    ("Gi", 30),
    ("Ti", 40),
    ("Pi", 50),
    ("Ei", 60),
];

impl Quantity {
    /// A quantity in a JSON document: a string or a number. `None` if it is neither, or malformed.
    pub fn from_json(value: &Value) -> Option<Self> {
        Self::deserialize(value).ok()
    }

    pub fn zero() -> Self {
        Self {
            nanos: 0,
            format: Format::DecimalSi,
            text: None,
        }
    }

    /// A whole number of units, decimal.
    pub fn units(value: i64) -> Self {
        Self {
            nanos: i128::from(value) * NANOS,
            format: Format::DecimalSi,
            text: None,
        }
    }

    /// A number of thousandths, decimal: CPU.
    pub fn milli(value: i64) -> Self {
        Self {
            nanos: i128::from(value) * MILLI_NANOS,
            format: Format::DecimalSi,
            text: None,
        }
    }

    /// A whole number of bytes, printed in binary suffixes.
    pub fn bytes(value: i64) -> Self {
        Self {
            nanos: i128::from(value) * NANOS,
            format: Format::BinarySi,
            text: None,
        }
    }

    pub fn is_zero(&self) -> bool {
        self.nanos == 0
    }

    /// -1, 0 or 1.
    pub fn sign(&self) -> i32 {
        self.nanos.signum() as i32
    }

    /// Whole units, rounded away from zero (Kubernetes: `Value`).
    pub fn value(&self) -> i64 {
        round_away(self.nanos, NANOS)
    }

    /// Thousandths, rounded away from zero (Kubernetes: `MilliValue`).
    pub fn milli_value(&self) -> i64 {
        round_away(self.nanos, MILLI_NANOS)
    }

    /// The exact value in billionths.
    pub fn nanos(&self) -> i128 {
        self.nanos
    }

    /// The smallest value not below this one that is a whole number of steps from `start`, printed as `step` is. None if the step is not
    /// positive, or the result is out of range.
    pub fn next_step(&self, start: &Self, step: &Self) -> Option<Self> {
        let step_nanos = Some(step.nanos).filter(|it| *it > 0)?;
        let missing = start.nanos.checked_sub(self.nanos)?.rem_euclid(step_nanos);
        Some(step.combined(step, self.nanos.checked_add(missing)?))
    }

    pub fn add(&self, other: &Self) -> Self {
        self.combined(other, self.nanos.saturating_add(other.nanos))
    }

    pub fn sub(&self, other: &Self) -> Self {
        self.combined(other, self.nanos.saturating_sub(other.nanos))
    }

    /// A sum is printed as its first summand was, or its second where the first was zero.
    fn combined(&self, other: &Self, nanos: i128) -> Self {
        Self {
            nanos,
            format: if self.is_zero() {
                other.format
            } else {
                self.format
            },
            text: None,
        }
    }

    fn fmt_decimal(&self, f: &mut fmt::Formatter<'_>, exponential: bool) -> fmt::Result {
        let (mut mantissa, mut exponent) = (self.nanos, -9);
        while exponent < 18 && mantissa % 1000 == 0 {
            mantissa /= 1000;
            exponent += 3;
        }
        if exponential {
            return if exponent == 0 {
                write!(f, "{mantissa}")
            } else {
                write!(f, "{mantissa}e{exponent}")
            };
        }
        let suffix = DECIMAL
            .iter()
            .find(|(_, e)| *e == exponent)
            .map_or("", |(suffix, _)| suffix);
        write!(f, "{mantissa}{suffix}")
    }

    fn fmt_binary(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut mantissa, mut suffix) = (self.nanos / NANOS, "");
        for (name, _) in BINARY {
            if mantissa % 1024 != 0 {
                break;
            }
            mantissa /= 1024;
            suffix = name;
        }
        write!(f, "{mantissa}{suffix}")
    }
}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(text) = &self.text {
            return f.write_str(text);
        }
        if self.nanos == 0 {
            return f.write_str("0");
        }
        let small = self.nanos.abs() < 1024 * NANOS;
        match self.format {
            // Bytes that are few or not whole lose nothing when they are printed in decimal.
            Format::BinarySi if small || self.nanos % NANOS != 0 => self.fmt_decimal(f, false),
            Format::BinarySi => self.fmt_binary(f),
            Format::DecimalSi => self.fmt_decimal(f, false),
            Format::DecimalExponent => self.fmt_decimal(f, true),
        }
    }
}

impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.nanos == other.nanos
    }
}

impl Eq for Quantity {}

impl PartialOrd for Quantity {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Quantity {
    fn cmp(&self, other: &Self) -> Ordering {
        self.nanos.cmp(&other.nanos)
    }
}

impl<'de> Deserialize<'de> for Quantity {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(QuantityVisitor)
    }
}

struct QuantityVisitor;

impl de::Visitor<'_> for QuantityVisitor {
    type Value = Quantity;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a quantity")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Quantity, E> {
        Quantity::parse(text.trim()).map_err(|_| E::custom(format!("{text:?} is not a quantity")))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Quantity, E> {
        Ok(Quantity::units(number))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Quantity, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Quantity, E> {
        self.visit_str(&number.to_string())
    }
}

fn round_away(nanos: i128, unit: i128) -> i64 {
    let rounded = nanos / unit + if nanos % unit == 0 { 0 } else { nanos.signum() };
    rounded.clamp(i128::from(i64::MIN), i128::from(i64::MAX)) as i64
}
