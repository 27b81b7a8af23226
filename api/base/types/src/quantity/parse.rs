//! Parses the text of a quantity. It runs for every pod that is folded, so it does not allocate.

use super::{BINARY, DECIMAL, Format, NANOS, Quantity, QuantityError};

/// Digits that kube-apiserver keeps in its integer form, in which a canonical text is kept as it was.
const INTEGER_DIGITS: i64 = 18;
/// Kubernetes caps a binary quantity at 2^63 - 1.
const MAX_BINARY: i128 = i64::MAX as i128 * NANOS;
/// Above this a value no longer fits our billionths; it is capped (10^29, where an exabyte is 10^18).
const MAX_DIGITS: i64 = 29;
const MAX_DECIMAL: i128 = 10_i128.pow(MAX_DIGITS as u32) * NANOS;

/// A quantity's text in parts: `-12.50Mi` is negative, `12`, `50`, `Mi`.
struct Parts<'a> {
    negative: bool,
    whole: &'a str,
    fraction: &'a str,
    suffix: &'a str,
}

impl Parts<'_> {
    /// All digits, without the decimal point.
    fn digits(&self) -> impl DoubleEndedIterator<Item = u8> + Clone {
        self.whole.bytes().chain(self.fraction.bytes())
    }
}

impl Quantity {
    pub fn parse(text: &str) -> Result<Self, QuantityError> {
        let parts = split(text)?;
        let (format, exponent) = interpret(parts.suffix)?;
        let digits = (parts.whole.len() + parts.fraction.len()) as i64;
        let scale = (if format == Format::BinarySi {
            0
        } else {
            exponent
        }) - parts.fraction.len() as i64;
        let keeps_text = match format {
            Format::BinarySi => {
                let room = 15 - parts.whole.len() as i64 - exponent * 3 / 10 - 1;
                let low = parts.whole.parse::<i64>().unwrap_or(0);
                parts.fraction.is_empty() && room >= 0 && low & 7 != 0
            }
            _ => {
                digits <= INTEGER_DIGITS
                    && scale >= -9
                    && scale % 3 == 0
                    && !parts.whole.starts_with('0')
                    && !parts.digits().rev().take(3).eq(*b"000")
            }
        };
        let magnitude = magnitude(&parts, format, exponent);
        let tiny = format == Format::BinarySi && magnitude > 0 && magnitude < NANOS;
        Ok(Self {
            nanos: if parts.negative {
                -magnitude
            } else {
                magnitude
            },
            format: if tiny { Format::DecimalSi } else { format },
            text: keeps_text.then(|| text.into()),
        })
    }
}

fn split(text: &str) -> Result<Parts<'_>, QuantityError> {
    let (negative, rest) = match text.as_bytes() {
        [] => return Err(QuantityError::Format),
        [b'-', ..] => (true, &text[1..]),
        [b'+', ..] => (false, &text[1..]),
        _ => (false, text),
    };
    let (_, rest) = take(rest, |c| c == b'0');
    let (whole, rest) = take(rest, |c| c.is_ascii_digit());
    let (fraction, rest) = match rest.strip_prefix('.') {
        Some(rest) => take(rest, |c| c.is_ascii_digit()),
        None => ("", rest),
    };
    let suffix = rest;
    let (_, rest) = take(rest, |c| b"eEinumkKMGTP".contains(&c));
    let rest = rest.trim_prefix(['-', '+']);
    let (_, rest) = take(rest, |c| c.is_ascii_digit());
    if !rest.is_empty() {
        return Err(QuantityError::Format);
    }
    Ok(Parts {
        negative,
        whole: if whole.is_empty() { "0" } else { whole },
        fraction,
        suffix,
    })
}

fn take(text: &str, wanted: impl Fn(u8) -> bool) -> (&str, &str) {
    let end = text.bytes().position(|c| !wanted(c)).unwrap_or(text.len());
    text.split_at(end)
}

fn interpret(suffix: &str) -> Result<(Format, i64), QuantityError> {
    if let Some((_, exponent)) = DECIMAL.iter().find(|(name, _)| *name == suffix) {
        return Ok((Format::DecimalSi, *exponent));
    }
    if let Some((_, exponent)) = BINARY.iter().find(|(name, _)| *name == suffix) {
        return Ok((Format::BinarySi, *exponent));
    }
    let exponent = suffix
        .strip_prefix(['e', 'E'])
        .and_then(|digits| digits.parse::<i32>().ok());
    exponent
        .map(|exponent| (Format::DecimalExponent, i64::from(exponent)))
        .ok_or(QuantityError::Suffix)
}

/// The absolute value in billionths, rounded up and capped.
fn magnitude(parts: &Parts<'_>, format: Format, exponent: i64) -> i128 {
    let mut digits = parts.digits().skip_while(|digit| *digit == b'0');
    let count = digits.clone().count() as i64;
    if count == 0 {
        return 0;
    }
    if format == Format::BinarySi {
        let Some(mantissa) = integer(digits) else {
            return MAX_BINARY;
        };
        let Some(product) = mantissa.checked_mul(1_i128 << exponent) else {
            return MAX_BINARY;
        };
        return shifted(product, 9 - parts.fraction.len() as i64)
            .map_or(MAX_BINARY, |value| value.min(MAX_BINARY));
    }
    let scale = exponent - parts.fraction.len() as i64;
    if count + scale > MAX_DIGITS {
        return MAX_DECIMAL;
    }
    // Digits below a billionth only decide whether to round up.
    let kept = (count + scale + 9).clamp(0, count);
    let mantissa = integer(digits.by_ref().take(kept as usize)).unwrap_or(0);
    let up = i128::from(digits.any(|digit| digit != b'0'));
    shifted(mantissa, scale + 9 + count - kept).map_or(MAX_DECIMAL, |value| value + up)
}

/// The number that ASCII digits spell; `None` on overflow.
fn integer(mut digits: impl Iterator<Item = u8>) -> Option<i128> {
    digits.try_fold(0_i128, |number, digit| {
        number
            .checked_mul(10)?
            .checked_add(i128::from(digit - b'0'))
    })
}

/// mantissa × 10^power, rounded up; None when it does not fit.
fn shifted(mantissa: i128, power: i64) -> Option<i128> {
    if power >= 0 {
        return 10_i128
            .checked_pow(u32::try_from(power).ok()?)?
            .checked_mul(mantissa);
    }
    let divisor = u32::try_from(-power)
        .ok()
        .and_then(|power| 10_i128.checked_pow(power));
    let Some(divisor) = divisor else {
        return Some(i128::from(mantissa != 0));
    };
    Some(mantissa / divisor + i128::from(mantissa % divisor != 0))
}
