//! The admission policies of a cluster that have bindings, compiled. Policies, and the bindings of each, are in the order of their names.

use super::decoded::{Decoded, OpenSecret};
use super::policy::{Binding, Policy};
use super::validating::Validator;
use super::{
    MUTATING_BINDINGS, MUTATING_POLICIES, Mutator, Operation, Request, VALIDATING_BINDINGS,
    VALIDATING_POLICIES, validating,
};
use crate::Overlay;
use eventstore::{Key, View};
use kinds::catalog::Catalog;
use kinds::kind::{Checked, Kind};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::json::text;

/// The resources that `Policies::fold` reads.
pub const RESOURCES: [&str; 4] = [
    VALIDATING_POLICIES,
    VALIDATING_BINDINGS,
    MUTATING_POLICIES,
    MUTATING_BINDINGS,
];

#[derive(Default)]
pub struct Policies {
    validators: Vec<Validator>,
    mutators: Vec<Mutator>,
    compiled: BTreeMap<Key, Arc<Policy>>,
    decoded: Arc<Decoded>,
}

impl Policies {
    /// No policies. Those that are folded from it can read encrypted Secrets as params.
    pub fn new(open_secret: Option<OpenSecret>) -> Self {
        Self {
            decoded: Arc::new(Decoded::new(open_secret)),
            ..Self::default()
        }
    }

    /// Compiles only the policies whose spec `previous` does not have.
    pub fn fold(view: &View, previous: &Self) -> Self {
        let mut new = Self::new(previous.decoded.open_secret.clone());
        for (policy, bindings) in
            new.bound(view, VALIDATING_POLICIES, VALIDATING_BINDINGS, previous)
        {
            new.validators.push(Validator { policy, bindings });
        }
        for (policy, bindings) in new.bound(view, MUTATING_POLICIES, MUTATING_BINDINGS, previous) {
            new.mutators
                .extend(bindings.into_iter().map(|binding| Mutator {
                    policy: policy.clone(),
                    binding,
                    decoded: new.decoded.clone(),
                }));
        }
        new
    }

    /// A binding without its policy, and a policy without a binding, have no effect.
    fn bound(
        &mut self,
        view: &View,
        policies: &str,
        bindings: &str,
        previous: &Self,
    ) -> Vec<(Arc<Policy>, Vec<Binding>)> {
        let mut by_policy: BTreeMap<Key, Vec<Binding>> = BTreeMap::new();
        for object in view.list(bindings, None) {
            let spec = &object.to_value()["spec"];
            let policy = Key::new(policies, "", text(&spec["policyName"]));
            let binding = Binding::compile(&object.key.name, spec);
            by_policy.entry(policy).or_default().push(binding);
        }
        let bound = by_policy.into_iter().filter_map(|(key, bindings)| {
            let spec = view.get(&key)?.to_value()["spec"].take();
            let policy = match previous.compiled.get(&key) {
                Some(known) if known.spec == spec => known.clone(),
                _ => Arc::new(Policy::compile(&key.name, spec)),
            };
            self.compiled.insert(key, policy.clone());
            Some((policy, bindings))
        });
        bound.collect()
    }

    pub fn is_empty(&self) -> bool {
        self.compiled.is_empty()
    }

    /// False if the rules of every policy exclude such a request. This is cheap, and needs no `Request`.
    pub fn names(&self, kind: &Kind, subresource: &str, operation: Operation) -> bool {
        let mut policies = self.compiled.values();
        policies.any(|policy| policy.criteria.names(kind, subresource, operation))
    }

    /// One for each binding of each mutating policy, in the order in which they run.
    pub fn mutators(&self) -> &[Mutator] {
        &self.mutators
    }

    /// Runs the validating policies. Warnings and audit annotations are given even if one of them denies the request.
    pub fn validate(
        &self,
        request: &Request,
        cluster: &Overlay,
        catalog: &Catalog,
        warnings: &mut Vec<String>,
    ) -> Checked<()> {
        let mut run = validating::Run::new(request, cluster, catalog, &self.decoded);
        for validator in &self.validators {
            run.check(validator)?;
        }
        run.finish(warnings)
    }

    #[cfg(test)]
    pub(super) fn shared_with(&self, other: &Self) -> Vec<&str> {
        let shared = self.compiled.iter().filter(|(key, own)| {
            let theirs = other.compiled.get(key);
            theirs.is_some_and(|theirs| Arc::ptr_eq(own, theirs))
        });
        shared.map(|(key, _)| key.name.as_str()).collect()
    }
}
