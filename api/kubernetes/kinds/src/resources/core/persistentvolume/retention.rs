//! The annotations that say how long a released volume of the built-in provisioner is kept. A write may not set one that cannot be read.
//!
//! An earlier release may have stored such a value. It does not block other writes, and the volume is then kept.

use eventstore::Time;
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::take_from;
use types::local_volume::{self, KEEP_ANNOTATION, KEPT_UNTIL_ANNOTATION};

/// An annotation whose value cannot be read.
pub struct Unreadable<'a> {
    pub name: &'static str,
    pub value: &'a str,
    pub why: &'static str,
}

/// Checks the deadline and the period.
pub fn unreadable(volume: &Value) -> impl Iterator<Item = Unreadable<'_>> {
    let check = |name: &'static str, fault: fn(&str) -> Option<&'static str>| {
        let value = volume["metadata"]["annotations"][name].as_str()?;
        let why = fault(value)?;
        Some(Unreadable { name, value, why })
    };
    let deadline = check(KEPT_UNTIL_ANNOTATION, |value| {
        let why = "must be an RFC 3339 time such as 2027-01-31T12:00:00Z";
        Time::parse(value).is_none().then_some(why)
    });
    let period = check(KEEP_ANNOTATION, |value| {
        local_volume::parse_keep_ms(value).err()
    });
    deadline.into_iter().chain(period)
}

/// `old` is null for a new volume.
pub(super) fn validate(old: &Value, new: &Value) -> Vec<FieldError> {
    unreadable(new)
        .filter(|it| old["metadata"]["annotations"][it.name] != it.value)
        .map(|it| {
            FieldError::invalid(
                format!("metadata.annotations[{}]", it.name),
                it.value,
                it.why,
            )
        })
        .collect()
}

/// An earlier version's unreadable period would be refused, so the present one stays.
pub(super) fn keep_readable_period(current: &Value, restored: &mut Value) {
    if has_unreadable_period(restored) {
        let annotations = &mut restored["metadata"]["annotations"];
        take_from(
            &current["metadata"]["annotations"],
            annotations,
            KEEP_ANNOTATION,
        );
    }
}

/// A volume that returns with an unreadable period gets the policy that has the same effect.
pub(super) fn retain_if_unreadable(volume: &mut Value) {
    if has_unreadable_period(volume) {
        take_from(
            &Value::Null,
            &mut volume["metadata"]["annotations"],
            KEEP_ANNOTATION,
        );
        volume["spec"]["persistentVolumeReclaimPolicy"] = json!("Retain");
    }
}

fn has_unreadable_period(volume: &Value) -> bool {
    unreadable(volume).any(|it| it.name == KEEP_ANNOTATION)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(period: &str) -> Value {
        json!({"metadata": {"annotations": {KEEP_ANNOTATION: period}}, "spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    }

    #[test]
    fn a_restore_writes_no_unreadable_period_and_keeps_the_data() {
        let retained = json!({"metadata": {"annotations": {}}, "spec": {"persistentVolumeReclaimPolicy": "Retain"}});
        for (period, updated, recreated) in [
            ("7", volume("1y"), retained),
            ("7d", volume("7d"), volume("7d")),
        ] {
            let mut restored = volume(period);
            keep_readable_period(&volume("1y"), &mut restored);
            assert_eq!(restored, updated);

            let mut restored = volume(period);
            retain_if_unreadable(&mut restored);
            assert_eq!(restored, recreated);
        }
    }
}
