//! The rules of deletion: whether an object is removed at once, or marked and held by a grace period or by finalizers.
//!
//! See kubernetes.io/docs/concepts/overview/working-with-objects/finalizers and the pod life cycle's "Termination of Pods".

use serde_json::{Value, json};

/// The longest grace period, 68 years. Go clients cannot read a deletion time after the year 9999, nor any list that contains one.
pub const MAX_GRACE_S: i64 = i32::MAX as i64;
/// The garbage collector's finalizers.
pub const ORPHAN: &str = "orphan";
pub const FOREGROUND: &str = "foregroundDeletion";

/// What happens to the dependents of a deleted object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Propagation {
    Background,
    Foreground,
    Orphan,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteOptions {
    pub grace_s: Option<i64>,
    pub propagation: Option<Propagation>,
    /// Preconditions.
    pub uid: Option<String>,
    pub resource_version: Option<String>,
}

impl DeleteOptions {
    /// No grace period. Finalizers still hold the object.
    pub fn immediately() -> Self {
        Self {
            grace_s: Some(0),
            ..Self::default()
        }
    }
}

/// What a deletion does to the stored object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is terminating already, with no longer a grace period than was asked for.
    Unchanged,
    /// It gets a deletion timestamp, or an earlier one.
    Mark { grace_s: i64 },
    /// `graceful`: its kind has a grace period, which is 0 here.
    Remove { graceful: bool },
}

/// The first deletion of an object. `grace_s` is None for a kind without a grace period; `held` says whether it has finalizers.
pub fn begin(grace_s: Option<i64>, held: bool) -> Outcome {
    match grace_s {
        None | Some(0) if !held => Outcome::Remove {
            graceful: grace_s.is_some(),
        },
        _ => Outcome::Mark {
            grace_s: grace_s.unwrap_or(0).min(MAX_GRACE_S),
        },
    }
}

/// The deletion of an object that is terminating with the grace period `current_s`. It can only shorten that period.
pub fn repeat(current_s: i64, asked_s: Option<i64>, held: bool) -> Outcome {
    match asked_s.map(not_negative).filter(|asked| *asked < current_s) {
        Some(0) if !held => Outcome::Remove { graceful: true },
        Some(grace_s) => Outcome::Mark { grace_s },
        None if is_complete(current_s, held) => Outcome::Remove { graceful: false },
        None => Outcome::Unchanged,
    }
}

/// Whether a later deletion leaves a running grace period as it is. It then does not change the propagation policy either.
pub fn keeps_grace(current_s: i64, asked_s: Option<i64>) -> bool {
    current_s > 0 && asked_s.is_none_or(|asked| not_negative(asked) >= current_s)
}

/// Whether nothing holds a terminating object any more. The update that removes its last finalizer then removes the object.
pub fn is_complete(grace_s: i64, held: bool) -> bool {
    grace_s <= 0 && !held
}

/// A pod's grace period. `may_run`: it is bound and has not finished; any other pod has nothing to wait for.
pub fn pod_grace_s(may_run: bool, own_s: i64, asked_s: Option<i64>) -> i64 {
    if may_run {
        not_negative(asked_s.unwrap_or(own_s))
    } else {
        0
    }
}

/// A negative period means as soon as possible, but not by force.
fn not_negative(grace_s: i64) -> i64 {
    if grace_s < 0 { 1 } else { grace_s }
}

/// `in_spec`: the kind has `spec.finalizers` too, as a namespace does.
pub fn has_finalizers(object: &Value, in_spec: bool) -> bool {
    let any = |list: &Value| list.as_array().is_some_and(|list| !list.is_empty());
    any(&object["metadata"]["finalizers"]) || (in_spec && any(&object["spec"]["finalizers"]))
}

/// Gives the object the garbage collector's finalizer for this policy. If none is asked for, a finalizer that it has already decides.
pub fn set_propagation(object: &mut Value, asked: Option<Propagation>, default: Propagation) {
    let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) else {
        return;
    };
    let finalizers = metadata.get("finalizers").and_then(Value::as_array);
    let mut finalizers = finalizers.cloned().unwrap_or_default();
    let has = |name: &str| finalizers.iter().any(|finalizer| finalizer == name);
    let propagation = match asked {
        Some(asked) => asked,
        None if has(ORPHAN) => Propagation::Orphan,
        None if has(FOREGROUND) => Propagation::Foreground,
        None => default,
    };
    for (name, policy) in [
        (ORPHAN, Propagation::Orphan),
        (FOREGROUND, Propagation::Foreground),
    ] {
        if policy != propagation {
            finalizers.retain(|finalizer| finalizer != name);
        } else if !finalizers.iter().any(|finalizer| finalizer == name) {
            finalizers.push(json!(name));
        }
    }
    if finalizers.is_empty() {
        metadata.shift_remove("finalizers");
    } else {
        metadata.insert("finalizers".into(), Value::Array(finalizers));
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Mark, Remove, Unchanged};
    use super::*;

    #[test]
    fn first_deletion() {
        for (grace_s, held, outcome) in [
            (None, false, Remove { graceful: false }),
            (None, true, Mark { grace_s: 0 }),
            (Some(0), false, Remove { graceful: true }),
            (Some(0), true, Mark { grace_s: 0 }),
            (Some(30), false, Mark { grace_s: 30 }),
            (
                Some(i64::MAX),
                false,
                Mark {
                    grace_s: MAX_GRACE_S,
                },
            ),
        ] {
            assert_eq!(begin(grace_s, held), outcome, "{grace_s:?} {held}");
        }
    }

    #[test]
    fn repeated_deletion_only_shortens_the_grace_period() {
        for (current, asked, held, outcome) in [
            (30, None, false, Unchanged),
            (30, Some(30), false, Unchanged),
            (MAX_GRACE_S, Some(i64::MAX), false, Unchanged),
            (30, Some(5), false, Mark { grace_s: 5 }),
            (30, Some(-3), false, Mark { grace_s: 1 }),
            (30, Some(0), true, Mark { grace_s: 0 }),
            (30, Some(0), false, Remove { graceful: true }),
            (0, Some(0), true, Unchanged),
            (0, None, false, Remove { graceful: false }),
        ] {
            assert_eq!(
                repeat(current, asked, held),
                outcome,
                "{current} {asked:?} {held}"
            );
        }
    }

    #[test]
    fn only_a_pod_that_may_run_has_a_grace_period() {
        for (may_run, own, asked, grace_s) in [
            (true, 30, None, 30),
            (true, 30, Some(5), 5),
            (true, -1, None, 1),
            (false, 30, Some(5), 0),
        ] {
            assert_eq!(pod_grace_s(may_run, own, asked), grace_s);
        }
    }

    #[test]
    fn propagation_sets_one_finalizer() {
        for (before, asked, after) in [
            (json!(null), None, json!(null)),
            (json!([ORPHAN]), None, json!([ORPHAN])),
            (json!([ORPHAN, "a/b"]), None, json!([ORPHAN, "a/b"])),
            (json!([ORPHAN]), Some(Propagation::Background), json!(null)),
            (
                json!(["a/b", ORPHAN]),
                Some(Propagation::Foreground),
                json!(["a/b", FOREGROUND]),
            ),
            (json!(null), Some(Propagation::Orphan), json!([ORPHAN])),
        ] {
            let mut object = json!({"metadata": {"finalizers": before}});
            set_propagation(&mut object, asked, Propagation::Background);
            assert_eq!(
                object["metadata"]["finalizers"], after,
                "{before} {asked:?}"
            );
        }
    }
}
