//! The first stage: which objects a request covers, and which version each is meant to have.
//!
//! A restore takes the objects of its scope at the moment, and those that a `cleanup` deleted with them. An `undo` inverts the selected
//! changes on top of the live objects. `synced` has what Argo CD or Flux deleted.

pub(crate) mod cleanup;
mod followers;
mod late_cleanup;
pub(crate) mod synced;
pub mod undo;

use std::collections::BTreeSet;

use eventstore::Key;
use kinds::catalog::Catalog;
use past::{Moment, Read, Version};
use types::error::StatusError;

use crate::definitions::RestoreCatalog;
use crate::inputs::{Context, Inputs};
use crate::notes::Notes;
use crate::scope::Scope;
use cleanup::Cleanup;
use undo::Undo;

/// What a run has selected so far. Each plan selects again, because others may have written meanwhile.
#[derive(Clone)]
pub struct Selector {
    pub scope: Scope,
    pub catalog: RestoreCatalog,
    pub undo: Option<Undo>,
    /// Found by the first plan, or with the undo.
    cleanup: Option<Cleanup>,
}

pub struct Selection {
    pub catalog: Catalog,
    pub scope: Scope,
    /// The state that the request asks for.
    pub past: Moment,
    pub cleanup: Cleanup,
    /// The objects that an undo's changes concern. Each needs a verdict, even if no plan has it in scope.
    pub changed: BTreeSet<Key>,
    /// Those of them whose live version is what it would be without the changes.
    pub without_effect: BTreeSet<Key>,
    /// The objects of `past` that were merged from several versions, and never stored in that form.
    pub merged: BTreeSet<Key>,
    pub notes: Notes,
}

impl Selector {
    pub fn new(scope: Scope, catalog: RestoreCatalog, undo: Option<Undo>) -> Self {
        Self {
            cleanup: undo.as_ref().map(|it| it.cleanup.clone()),
            scope,
            catalog,
            undo,
        }
    }

    pub(crate) fn select(&mut self, context: &Context) -> Read<Selection> {
        let Context { moment, view, .. } = *context;
        check_kept(context)?;

        let mut catalog = self.catalog.build(moment, view, Some(&self.scope))?;
        let inverse = match &mut self.undo {
            Some(undo) => undo.invert(context, &catalog, &mut self.scope)?,
            None => {
                self.scope.expand(&catalog, moment, view)?;
                undo::Inverse::none(moment.clone())
            }
        };
        // The scope may now cover more definitions.
        if !self.scope.is_whole {
            catalog = self.catalog.build(&inverse.past, view, Some(&self.scope))?;
        }

        let cleanup = match &self.cleanup {
            Some(known) => known.clone(),
            None => followers::find(context, &catalog, &mut self.scope)?,
        };
        self.cleanup = Some(cleanup.clone());

        Ok(Selection {
            catalog,
            scope: self.scope.clone(),
            past: inverse.past,
            cleanup,
            changed: inverse.changed,
            without_effect: inverse.without_effect,
            merged: inverse.merged,
            notes: inverse.notes,
        })
    }
}

/// A misspelt name would keep nothing, and the object that was meant would go back.
fn check_kept(context: &Context) -> Read<()> {
    for key in context.request.keep.iter().map(Key::from) {
        let is_known = !context.caller.sees(&key)
            || context.view.get(&key).is_some()
            || past::retained(context.moment.get(&key))?
                .flatten()
                .is_some()
            || context
                .reader
                .newest(&key, u64::MAX, Version::is_alive)?
                .is_some();
        if !is_known {
            return Err(StatusError::bad_request(format!(
                "cannot keep {key}: neither the cluster nor its history has such an object"
            )));
        }
    }
    Ok(())
}

impl Selection {
    pub(crate) fn inputs<'a>(&'a self, context: &Context<'a>) -> Inputs<'a> {
        context.inputs(&self.catalog, &self.past, &self.scope)
    }
}
