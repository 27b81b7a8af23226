//! No object of a custom resource outlives its definition, and none is created while the definition is being deleted.

use super::{HistoryInvariant, Violation};
use crate::objects::{DEFINITIONS, WIDGETS};
use eventstore::{Event, Key};
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Defined {
    /// Whether the definition is being deleted; `None` if there is none. The workload has only one.
    is_terminating: Option<bool>,
    widgets: BTreeSet<Key>,
}

impl HistoryInvariant for Defined {
    fn event(&mut self, event: &Event) -> Result<(), Violation> {
        for folded in &event.objects {
            let is_terminating = folded.after.as_ref().map(|after| after.is_terminating());
            self.change(&folded.key, is_terminating)
                .map_err(|problem| {
                    let detail = format!("at revision {}, {problem}", folded.revision);
                    Violation::new("custom objects have a definition", detail)
                })?;
        }
        Ok(())
    }
}

impl Defined {
    /// `is_terminating` is `None` for a removal.
    fn change(&mut self, key: &Key, is_terminating: Option<bool>) -> Result<(), String> {
        match (&*key.resource, is_terminating) {
            (DEFINITIONS, None) if !self.widgets.is_empty() => {
                return Err(format!("{key} was removed before {:?}", self.widgets));
            }
            (DEFINITIONS, _) => self.is_terminating = is_terminating,
            (WIDGETS, None) => drop(self.widgets.remove(key)),
            (WIDGETS, Some(_)) => {
                let is_new = self.widgets.insert(key.clone());
                if is_new && self.is_terminating != Some(false) {
                    return Err(format!("{key} was created without a live definition"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_exist_only_while_their_definition_does() {
        let (define, terminate) = ((DEFINITIONS, Some(false)), (DEFINITIONS, Some(true)));
        let (undefine, write, delete) =
            ((DEFINITIONS, None), (WIDGETS, Some(false)), (WIDGETS, None));
        // Rows: (changes, valid)
        for (changes, valid) in [
            (
                vec![define, write, terminate, write, delete, undefine],
                true,
            ),
            (vec![write], false),
            (vec![define, terminate, write], false),
            (vec![define, undefine, write], false),
            (vec![define, write, terminate, undefine], false),
        ] {
            let mut invariant = Defined::default();
            let result = changes.iter().try_for_each(|(resource, is_terminating)| {
                invariant.change(&Key::new(*resource, "", "one"), *is_terminating)
            });
            assert_eq!(result.is_ok(), valid, "{changes:?}: {result:?}");
        }
    }
}
