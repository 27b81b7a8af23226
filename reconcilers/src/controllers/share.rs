//! Limits such as `maxUnavailable`, which are a count or a percentage.

use types::k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

/// The limit in hundredths of a pod, so that the caller can round it. Text that is no percentage counts as 0.
pub fn hundredths(limit: &IntOrString, total: i64) -> i64 {
    match limit {
        IntOrString::Int(count) => i64::from(*count) * 100,
        IntOrString::String(text) => {
            let percent = text.strip_suffix('%').and_then(|it| it.parse().ok());
            total.saturating_mul(percent.unwrap_or(0))
        }
    }
}
