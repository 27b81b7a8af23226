//! Compares requests and limits with a LimitRange's minimum, maximum and ratio. The messages are Kubernetes' own.

use super::Limit;
use serde::Deserialize;
use serde_json::Value;
use types::error::MAX_FIELD_ERRORS;
use types::pod::ResourceRequirements;
use types::quantity::Quantity;
use types::quota::PodResources;

pub(super) fn of_pod(limits: &[Limit], pod: &Value) -> Vec<String> {
    let pod = PodResources::decode(pod.to_string().as_bytes()).unwrap_or_default();
    let mut found = Vec::new();
    for limit in limits {
        match limit.r#type.as_str() {
            "Container" => {
                for (_, own) in pod.containers() {
                    check(limit, &own, &mut found);
                }
            }
            "Pod" => check(limit, &pod.declared(), &mut found),
            _ => {}
        }
    }
    found
}

pub(super) fn of_claim(limits: &[Limit], claim: &Value) -> Vec<String> {
    let own = ResourceRequirements::deserialize(&claim["spec"]["resources"]).unwrap_or_default();
    let mut found = Vec::new();
    let scope = "PersistentVolumeClaim";
    for limit in limits.iter().filter(|limit| limit.r#type == scope) {
        for (side, bounds) in [(Side::Min, &limit.min), (Side::Max, &limit.max)] {
            for (resource, bound) in bounds {
                let request = ("request", own.requests.get(resource));
                let violation = side.violation(resource, scope, bound, request, ("limit", None));
                note(violation, &mut found);
            }
        }
    }
    found
}

fn check(limit: &Limit, own: &ResourceRequirements, found: &mut Vec<String>) {
    if found.len() >= MAX_FIELD_ERRORS {
        return;
    }
    let scope = &limit.r#type;
    let amounts = |resource: &str| {
        let (request, limit) = (own.requests.get(resource), own.limits.get(resource));
        (("request", request), ("limit", limit))
    };
    for (resource, min) in &limit.min {
        let (request, limit) = amounts(resource);
        note(
            Side::Min.violation(resource, scope, min, request, limit),
            found,
        );
    }
    for (resource, max) in &limit.max {
        let (request, limit) = amounts(resource);
        note(
            Side::Max.violation(resource, scope, max, limit, request),
            found,
        );
    }
    for (resource, ratio) in &limit.max_limit_request_ratio {
        let ((_, request), (_, limit)) = amounts(resource);
        let violation = excess_ratio(ratio, request, limit).map(|why| {
            format!("{resource} max limit to request ratio per {scope} is {ratio}, but {why}")
        });
        note(violation, found);
    }
}

/// Several containers with the same violation are reported once.
fn note(violation: Option<String>, found: &mut Vec<String>) {
    if let Some(violation) =
        violation.filter(|violation| found.len() < MAX_FIELD_ERRORS && !found.contains(violation))
    {
        found.push(violation);
    }
}

#[derive(Clone, Copy)]
enum Side {
    Min,
    Max,
}

/// `request` or `limit`, and its value if it is set.
type Amount<'a> = (&'static str, Option<&'a Quantity>);

impl Side {
    fn violation(
        self,
        resource: &str,
        scope: &str,
        bound: &Quantity,
        required: Amount,
        optional: Amount,
    ) -> Option<String> {
        let (side, beyond) = match self {
            Self::Min => ("minimum", std::cmp::Ordering::Less),
            Self::Max => ("maximum", std::cmp::Ordering::Greater),
        };
        let rule = format!("{side} {resource} usage per {scope} is {bound}");
        if let (noun, None) = required {
            return Some(format!("{rule}.  No {noun} is specified"));
        }
        [required, optional].into_iter().find_map(|(noun, amount)| {
            let amount = amount.filter(|amount| (*amount).cmp(bound) == beyond)?;
            Some(format!("{rule}, but {noun} is {amount}"))
        })
    }
}

fn excess_ratio(
    ratio: &Quantity,
    request: Option<&Quantity>,
    limit: Option<&Quantity>,
) -> Option<String> {
    let [request, limit] = [request, limit].map(|amount| amount.map_or(0, Quantity::milli_value));
    for (noun, amount) in [("request", request), ("limit", limit)] {
        if amount == 0 {
            return Some(format!("no {noun} is specified or {noun} is 0"));
        }
    }
    let is_exceeded =
        i128::from(limit) * 1000 > i128::from(request) * i128::from(ratio.milli_value());
    is_exceeded.then(|| format!("provided ratio is {:.6}", limit as f64 / request as f64))
}
