//! Rows: quantities printed, rejected, compared and read from JSON.

use super::*;
use serde_json::json;

#[test]
fn quantities_print_canonically() {
    let rows = [
        ("0", "0"),
        ("0.0", "0"),
        ("-0", "0"),
        ("0Ki", "0"),
        ("1", "1"),
        ("100m", "100m"),
        ("1000m", "1"),
        ("0.5", "500m"),
        (".5", "500m"),
        ("1.5", "1500m"),
        ("1.5Gi", "1536Mi"),
        ("1024Ki", "1Mi"),
        ("1000Ki", "1000Ki"),
        ("1024", "1024"),
        ("1000", "1k"),
        ("2000", "2k"),
        ("1500", "1500"),
        ("1e3", "1e3"),
        ("1E3", "1E3"),
        ("10e3", "10e3"),
        ("1E", "1E"),
        ("0.1n", "1n"),
        ("1.1n", "2n"),
        ("0.0001Ki", "102400u"),
        ("1.5", "1500m"),
        ("1.500", "1.500"),
        ("-1", "-1"),
        ("-1.5", "-1500m"),
        ("+5", "+5"),
        ("100Mi", "100Mi"),
        ("8Ki", "8Ki"),
        ("512Mi", "512Mi"),
        ("1048576Ki", "1Gi"),
        ("0.5Ki", "512"),
        ("1.1Ki", "1126400m"),
        ("12e6", "12e6"),
        ("12000e3", "12e6"),
        ("10E", "10E"),
        ("100E", "100E"),
        ("9223372036854775807", "9223372036854775807"),
        ("16Ei", "9223372036854775807"),
    ];
    for (text, canonical) in rows {
        assert_eq!(
            Quantity::parse(text).unwrap().to_string(),
            canonical,
            "{text}"
        );
    }
}

#[test]
fn malformed_quantities_get_kubernetes_errors() {
    let rows = [
        ("", QuantityError::Format),
        ("abc", QuantityError::Format),
        ("1 ", QuantityError::Format),
        ("1x", QuantityError::Format),
        ("true", QuantityError::Format),
        ("1mm", QuantityError::Suffix),
        ("1KiB", QuantityError::Format),
        ("1e", QuantityError::Suffix),
        ("e5", QuantityError::Suffix),
        ("1.2.3", QuantityError::Format),
        ("--1", QuantityError::Suffix),
    ];
    for (text, error) in rows {
        // "e5" and "--1": Kubernetes reads an empty number as 0 and stumbles over the suffix, or takes it.
        match Quantity::parse(text) {
            Err(found) => assert_eq!(found, error, "{text}"),
            Ok(found) => assert!(text == "e5" && found.is_zero(), "{text} gave {found}"),
        }
    }
}

#[test]
fn quantities_compare_and_add() {
    let q = |text| Quantity::parse(text).unwrap();
    for (a, b, order) in [
        ("1", "1000m", Ordering::Equal),
        ("1Gi", "1G", Ordering::Greater),
        ("100m", "0.2", Ordering::Less),
    ] {
        assert_eq!(q(a).cmp(&q(b)), order, "{a} {b}");
    }
    for (a, b, sum, difference) in [
        ("100m", "0.9", "1", "-800m"),
        ("1Gi", "1Mi", "1025Mi", "1023Mi"),
        ("0", "1Ki", "1Ki", "-1Ki"),
    ] {
        assert_eq!(
            (q(a).add(&q(b)).to_string(), q(a).sub(&q(b)).to_string()),
            (sum.to_owned(), difference.to_owned()),
            "{a} {b}"
        );
    }
    for (text, value, milli) in [
        ("1.5", 2, 1500),
        ("100m", 1, 100),
        ("1Ki", 1024, 1_024_000),
        ("-1.5", -2, -1500),
        ("1u", 1, 1),
    ] {
        assert_eq!(
            (q(text).value(), q(text).milli_value()),
            (value, milli),
            "{text}"
        );
    }
}

#[test]
fn quantities_are_read_from_json_exactly() {
    // The JSON value, then whole units and thousandths.
    for (value, expected) in [
        (json!("0"), Some((0, 0))),
        (json!("1"), Some((1, 1000))),
        (json!("100m"), Some((1, 100))),
        (json!("1500m"), Some((2, 1500))),
        (json!(".5"), Some((1, 500))),
        (json!("0.0001"), Some((1, 1))),
        (json!("1n"), Some((1, 1))),
        (json!("1k"), Some((1000, 1_000_000))),
        (json!("2Ki"), Some((2048, 2_048_000))),
        (json!("64Mi"), Some((64 << 20, 64_000 << 20))),
        (json!("1.5Gi"), Some((3 << 29, 3000 << 29))),
        (json!("2e3"), Some((2000, 2_000_000))),
        (json!("1E2"), Some((100, 100_000))),
        (json!("5e-1"), Some((1, 500))),
        (json!("-1"), Some((-1, -1000))),
        (json!(2), Some((2, 2000))),
        (json!(-2), Some((-2, -2000))),
        (json!(0.25), Some((1, 250))),
        // Whole units stay exact where thousandths saturate, and beyond the 53 bits of a float.
        (json!("1E"), Some((1_000_000_000_000_000_000, i64::MAX))),
        (
            json!("9007199254740993"),
            Some(((1 << 53) + 1, ((1 << 53) + 1) * 1000)),
        ),
        // As in Kubernetes: blanks are trimmed, fractions have any length, and a missing number is 0.
        (json!(" 1 "), Some((1, 1000))),
        (json!("1.0000000000000000001"), Some((2, 1001))),
        (json!("m"), Some((0, 0))),
        (json!("1e100"), Some((i64::MAX, i64::MAX))),
        (json!(""), None),
        (json!("x"), None),
        (json!("1x"), None),
        (json!("1.2.3"), None),
        (json!("1ee"), None),
        (json!(true), None),
        (json!(null), None),
    ] {
        let found = Quantity::from_json(&value).map(|q| (q.value(), q.milli_value()));
        assert_eq!(found, expected, "{value}");
    }
}
