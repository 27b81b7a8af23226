//! Finds a free volume for a claim, and a waiting claim for a volume, with a few seeks instead of a scan.
//!
//! Both indexes have the key `GROUP SCOPE ACCESS-MODES SIZE`. The group is what must be equal: class, volume mode and attributes class.
//! The scope narrows the search to a label of the volume or of a node. A round removes what it binds from its own copy of an index.

use super::{AccessModes, Claim, Volume, claims_naming};
use crate::world::{CachedObject, Index, NodeTerm, World, resource};
use eventstore::{Key, Text};
use imbl::OrdSet;
use types::selector::{Operator, Requirement};

/// The scope of all volumes, and of the claims that require no particular label.
const ALL: &str = "all";
/// The scope of the volumes whose node affinity requires no particular label.
const ANY_NODE: &str = "any-node";
const LABEL: &str = "label";
const NODE_LABEL: &str = "node-label";

/// The volumes without a `claimRef`, smallest first. Each is in the scope `ALL`, in those of its labels, and in those of its nodes.
pub const FREE_VOLUMES: Index = Index {
    resource: resource::PERSISTENT_VOLUMES,
    name: "free",
    keys: |cached| {
        let Some(volume) = Volume::read(cached).ok().filter(is_free) else {
            return Vec::new();
        };
        let group = volume_group(&volume);
        let scopes = label_scopes(cached).chain(node_scopes(&volume));
        scopes
            .map(|scope| index_key(&group, &scope, volume.access_modes, volume.size))
            .collect()
    },
};

/// The claims that have never been bound and name no volume, largest first. Each is in one scope.
pub const WAITING_CLAIMS: Index = Index {
    resource: resource::PERSISTENT_VOLUME_CLAIMS,
    name: "waiting",
    keys: |cached| match Claim::read(cached) {
        Ok(claim) if claim.volume_name.is_empty() && !claim.is_bind_completed() => {
            let (group, scope) = (claim_group(&claim), selector_scope(&claim));
            vec![index_key(
                &group,
                &scope,
                claim.access_modes,
                i64::MAX - claim.size,
            )]
        }
        _ => Vec::new(),
    },
};

/// The free volumes that a round has not given away.
#[derive(Clone, Debug)]
pub struct FreeVolumes(Entries);

impl FreeVolumes {
    pub fn of(world: &World) -> Self {
        Self(Entries(world.index_entries(&FREE_VOLUMES)))
    }

    pub fn take(&mut self, volume: &Volume) {
        self.0.remove(&FREE_VOLUMES, &volume.cached);
    }

    pub fn put_back(&mut self, volume: &Volume) {
        for index_key in (FREE_VOLUMES.keys)(&volume.cached) {
            self.0.0.insert((index_key, volume.key().clone()));
        }
    }

    /// The volume with the fewest access modes that fits the claim, and of those the smallest.
    pub fn best(&self, world: &World, claim: &Claim) -> Option<Volume> {
        self.smallest_per_modes(world, claim, &selector_scope(claim), &|_| true)
            .into_iter()
            .min_by_key(|volume| (volume.access_modes.count(), volume.size))
    }

    /// The node labels that the volumes of the claim's group require. None if the group has no free volume.
    pub fn node_labels(&self, claim: &Claim) -> Option<Vec<Text>> {
        let group = claim_group(claim);
        self.0.range(&group, &group).next()?;
        let prefix = format!("{group}{NODE_LABEL}\n");
        let first_from = |from: &str| {
            let (index_key, _) = self.0.range(&prefix, from).next()?;
            index_key[prefix.len()..].split('\n').next().map(Text::from)
        };
        // The character after the separator sorts behind all entries of one label.
        let next = |label: &Text| first_from(&format!("{prefix}{label}\x0b"));
        Some(std::iter::successors(first_from(&prefix), next).collect())
    }

    /// The smallest volume that fits the claim and is accepted. `accept` must check the node affinity: the index only narrows the search.
    pub fn smallest_on(
        &self,
        world: &World,
        claim: &Claim,
        node: &CachedObject,
        node_labels: &[Text],
        accept: &dyn Fn(&Volume) -> bool,
    ) -> Option<Volume> {
        let scopes = node_labels
            .iter()
            .filter_map(|label| Some(scope(NODE_LABEL, label, node.meta.labels.get(label)?)));
        scopes
            .chain([ANY_NODE.to_owned()])
            .flat_map(|scope| self.smallest_per_modes(world, claim, &scope, accept))
            .min_by_key(|volume| volume.size)
    }

    fn smallest_per_modes(
        &self,
        world: &World,
        claim: &Claim,
        scope: &str,
        accept: &dyn Fn(&Volume) -> bool,
    ) -> Vec<Volume> {
        let group = claim_group(claim);
        let smallest = |modes| {
            self.0
                .starting_at(&group, scope, modes, claim.size)
                .filter_map(|key| world.get(key))
                .filter(|cached| selects(claim, cached))
                .filter_map(|cached| Volume::read(cached).ok())
                .find(|volume| {
                    volume.check_fit(claim).is_ok() && accept(volume) && !volume.is_named(world)
                })
        };
        let supersets = AccessModes::valid().filter(|modes| modes.contains(claim.access_modes));
        supersets.filter_map(smallest).collect()
    }
}

/// The waiting claims that a round has not bound.
#[derive(Clone, Debug)]
pub struct WaitingClaims(Entries);

impl WaitingClaims {
    pub fn of(world: &World) -> Self {
        Self(Entries(world.index_entries(&WAITING_CLAIMS)))
    }

    /// The keys of the waiting claims of a class. The empty name gives those that have no class.
    pub fn of_class(world: &World, class: &str) -> Vec<Key> {
        let claims = world.lookup_prefix(&WAITING_CLAIMS, &format!("{class}\n"));
        claims
            .map(|(_, cached)| cached.object.key.clone())
            .collect()
    }

    pub fn take(&mut self, claim: &Claim) {
        self.0.remove(&WAITING_CLAIMS, &claim.cached);
    }

    /// The largest claim that the volume fits, because a smaller one has more volumes to choose from.
    pub fn largest_for(&self, world: &World, volume: &Volume) -> Option<Claim> {
        let group = volume_group(volume);
        let largest = |scope: &str, modes| {
            self.0
                .starting_at(&group, scope, modes, i64::MAX - volume.size)
                .filter_map(|key| Claim::get(world, key))
                .filter(|claim| !claim.cached.object.is_terminating())
                .find(|claim| selects(claim, &volume.cached) && volume.check_fit(claim).is_ok())
        };
        let mut found = Vec::new();
        for scope in label_scopes(&volume.cached) {
            let subsets = AccessModes::valid().filter(|modes| volume.access_modes.contains(*modes));
            found.extend(subsets.filter_map(|modes| largest(&scope, modes)));
        }
        found.into_iter().max_by_key(|claim| claim.size)
    }
}

impl Volume {
    /// Whether a claim names this volume and is about to be bound to it, so that no other claim may take it.
    pub fn is_named(&self, world: &World) -> bool {
        claims_naming(world, self.name()).any(|claim| {
            claim.is_bind_completed()
                || !claim.cached.object.is_terminating() && self.check_fit(&claim).is_ok()
        })
    }
}

#[derive(Clone, Debug)]
struct Entries(OrdSet<(Text, Key)>);

impl Entries {
    fn remove(&mut self, index: &Index, cached: &CachedObject) {
        for index_key in (index.keys)(cached) {
            self.0.remove(&(index_key, cached.object.key.clone()));
        }
    }

    /// The entries that start with `prefix` and are not below `from`.
    fn range<'a>(
        &'a self,
        prefix: &str,
        from: &str,
    ) -> impl Iterator<Item = &'a (Text, Key)> + use<'a> {
        let prefix = prefix.to_owned();
        self.0
            .range((Text::from(from), Key::new("", "", ""))..)
            .take_while(move |(index_key, _)| index_key.starts_with(&prefix))
    }

    fn starting_at<'a>(
        &'a self,
        group: &str,
        scope: &str,
        modes: AccessModes,
        size: i64,
    ) -> impl Iterator<Item = &'a Key> + use<'a> {
        let from = index_key(group, scope, modes, size);
        let prefix = &from[..from.len() - SIZE_DIGITS];
        self.range(prefix, &from).map(|(_, key)| key)
    }
}

/// Sizes have a fixed width, so that they sort as numbers do.
const SIZE_DIGITS: usize = 16;

fn index_key(group: &str, scope: &str, modes: AccessModes, size: i64) -> Text {
    format!("{group}{scope}\n{}\n{size:0SIZE_DIGITS$x}", modes.0).into()
}

fn claim_group(claim: &Claim) -> String {
    group(claim.class_name(), claim.is_block, &claim.attributes_class)
}

fn volume_group(volume: &Volume) -> String {
    group(&volume.class, volume.is_block, &volume.attributes_class)
}

fn group(class: &str, is_block: bool, attributes_class: &str) -> String {
    format!("{class}\n{}\n{attributes_class}\n", u8::from(is_block))
}

fn scope(kind: &str, label: &str, value: &str) -> String {
    format!("{kind}\n{label}\n{value}")
}

fn is_free(volume: &Volume) -> bool {
    volume.claim_ref.is_none() && !volume.cached.object.is_terminating()
}

fn selects(claim: &Claim, volume: &CachedObject) -> bool {
    let selector = claim.selector.as_ref();
    selector.is_none_or(|selector| selector.matches(&volume.meta.labels))
}

fn requires_value(requirement: &Requirement) -> bool {
    matches!(requirement.operator, Operator::In | Operator::Equals)
}

fn label_scopes(volume: &CachedObject) -> impl Iterator<Item = String> {
    let labels = volume.meta.labels.iter();
    labels
        .map(|(label, value)| scope(LABEL, label, value))
        .chain([ALL.to_owned()])
}

fn selector_scope(claim: &Claim) -> String {
    let mut requirements = claim
        .selector
        .iter()
        .flat_map(|selector| selector.requirements());
    requirements
        .find(|requirement| requires_value(requirement) && requirement.values.len() == 1)
        .map_or(ALL.to_owned(), |found| {
            scope(LABEL, &found.key, &found.values[0])
        })
}

/// Every node that can reach the volume has one of these scopes.
fn node_scopes(volume: &Volume) -> Vec<String> {
    let of_term = |term: &NodeTerm| match term
        .match_expressions
        .iter()
        .find(|each| requires_value(each))
    {
        Some(found) => Vec::from_iter(
            found
                .values
                .iter()
                .map(|value| scope(NODE_LABEL, &found.key, value)),
        ),
        None => vec![ANY_NODE.to_owned()],
    };
    match &volume.node_terms {
        Some(terms) => terms.iter().flat_map(of_term).collect(),
        None => vec![ANY_NODE.to_owned()],
    }
}
