//! Sizes as Kubernetes writes them (`5Gi`, `5G`), with an optional `B` (`64MiB`, `5GB`).

use types::quantity::Quantity;

/// Bytes, rounded up as in Kubernetes. A number without a unit is bytes.
pub fn bytes(text: &str) -> Result<u64, String> {
    if let Ok(bytes) = text.parse() {
        return Ok(bytes);
    }
    let invalid =
        || format!("invalid size '{text}': expected a value such as 1048576, 64Mi, 1.5GiB or 5G");
    let number = text.trim_suffix('B');
    // Kubernetes writes kilo as `k`.
    let number = match number.strip_suffix('K') {
        Some(digits) => format!("{digits}k"),
        None => number.to_owned(),
    };
    // In a quantity `500m` is half a byte, which nobody means.
    if !number.starts_with(|c: char| c.is_ascii_digit()) || number.ends_with(['m', 'u', 'n']) {
        return Err(invalid());
    }
    match Quantity::parse(&number).map_err(|_| invalid())?.value() {
        i64::MAX => Err(format!("the size '{text}' is too large")),
        bytes => u64::try_from(bytes).map_err(|_| invalid()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        for (text, expected) in [
            ("0", Some(0)),
            ("18446744073709551615", Some(u64::MAX)),
            ("512B", Some(512)),
            ("5Gi", Some(5 << 30)),
            ("5G", Some(5_000_000_000)),
            ("5GB", Some(5_000_000_000)),
            ("64MiB", Some(64 << 20)),
            ("1.5GiB", Some(3 << 29)),
            ("2k", Some(2_000)),
            ("2KB", Some(2_000)),
            ("1e3", Some(1_000)),
            ("", None),
            ("Gi", None),
            ("-1Gi", None),
            ("500m", None),
            ("5gb", None),
            ("9Ei", None),
            ("99E", None),
        ] {
            assert_eq!(bytes(text).ok(), expected, "{text}");
        }
    }
}
