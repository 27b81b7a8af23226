//! Reads single values from a page of Prometheus metrics.

/// The value of a series without labels.
pub fn value(page: &str, name: &str) -> Option<f64> {
    let mut lines = page.lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// The lower and the upper bound of the bucket that holds a quantile. None if the histogram is empty or absent.
pub fn quantile(page: &str, name: &str, quantile: f64) -> Option<(f64, f64)> {
    let total = value(page, &format!("{name}_count")).filter(|count| *count > 0.0)?;
    let (prefix, mut lower) = (format!("{name}_bucket{{le=\""), 0.0);
    for bucket in page.lines().filter_map(|line| line.strip_prefix(&prefix)) {
        let (upper, count) = bucket.split_once("\"} ")?;
        let (upper, count): (f64, f64) = (upper.parse().ok()?, count.parse().ok()?);
        if count >= total * quantile {
            return Some((lower, upper));
        }
        lower = upper;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_lies_in_its_bucket() {
        let page = "a_count 10\na_bucket{le=\"0.1\"} 4\na_bucket{le=\"0.5\"} 9\na_bucket{le=\"+Inf\"} 10\nb_count 0\n";
        assert_eq!(quantile(page, "a", 0.4), Some((0.0, 0.1)));
        assert_eq!(quantile(page, "a", 0.5), Some((0.1, 0.5)));
        assert_eq!(quantile(page, "a", 0.99), Some((0.5, f64::INFINITY)));
        assert_eq!(quantile(page, "b", 0.5), None);
        assert_eq!(value(page, "a"), None);
    }
}
