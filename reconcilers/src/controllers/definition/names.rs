//! Gives each name of a group to one definition. Plurals, singulars and short names share one set, and kinds and list kinds another.

use crate::controllers::served_kinds::{Definition, Names};
use crate::runtime::RoundState;
use crate::world::{CachedObject, Delta, Index, World};
use eventstore::{Key, Text};
use std::collections::BTreeSet;
use types::conditions::Condition;
use types::definition::DEFINITIONS;

/// A definition is found by each accepted name, and by its group while it waits for one.
pub(super) const NAMES: Index = Index {
    resource: DEFINITIONS,
    name: "names",
    keys: index_keys,
};
const RESOURCE: &str = "resource";
const KIND: &str = "kind";

/// The names that earlier decisions of this round have accepted.
#[derive(Default)]
struct Reserved(BTreeSet<String>);

fn name_key(group: &str, set: &str, name: &str) -> String {
    format!("{group} {set} {name}")
}

fn name_keys(group: &str, names: &Names) -> BTreeSet<String> {
    let resources = [&names.plural, &names.singular]
        .into_iter()
        .chain(&names.short_names);
    let kinds = [&names.kind, &names.list_kind].map(|name| (KIND, name));
    let all = resources.map(|name| (RESOURCE, name)).chain(kinds);
    all.filter(|(_, name)| !name.is_empty())
        .map(|(set, name)| name_key(group, set, name))
        .collect()
}

fn index_keys(cached: &CachedObject) -> Vec<Text> {
    let Some(Definition { spec, status }) = Definition::read(cached) else {
        return Vec::new();
    };
    let accepted = name_keys(&spec.group, &status.accepted_names);
    let waits = (spec.names != status.accepted_names).then_some(spec.group);
    accepted.into_iter().chain(waits).map(Text::from).collect()
}

/// The definitions for which a change in their group may have freed a name.
pub(super) fn waiting_in_group(delta: &Delta, world: &World) -> Vec<Key> {
    let group = delta
        .key
        .name
        .split_once('.')
        .map_or("", |(_, group)| group);
    let waiting = world
        .lookup(&NAMES, group)
        .filter(|_| delta.before.is_some());
    waiting.map(|cached| cached.object.key.clone()).collect()
}

/// The accepted names after taking each requested one that is free, and the condition NamesAccepted, which names the last conflict.
pub(super) fn accept(
    world: &World,
    definition: &Definition,
    round: &mut RoundState,
) -> (Names, Condition) {
    let (group, wanted) = (&definition.spec.group, &definition.spec.names);
    let mut accepted = definition.status.accepted_names.clone();
    let own = name_keys(group, &accepted);
    let reserved = &mut round.get_or_insert_with(Reserved::default).0;
    let mut condition =
        Condition::new("NamesAccepted", "True", "NoConflicts", "no conflicts found");
    let mut are_free = |set: &str, names: &[String], reason: &str| {
        let taken = names.iter().filter(|name| {
            let key = name_key(group, set, name);
            !own.contains(&key)
                && (reserved.contains(&key) || world.lookup(&NAMES, &key).next().is_some())
        });
        let messages = Vec::from_iter(taken.map(|name| format!("{name:?} is already in use")));
        let message = match &messages[..] {
            [] => return true,
            [one] => one.clone(),
            several => format!("[{}]", several.join(", ")),
        };
        condition = Condition::new("NamesAccepted", "False", reason, message);
        false
    };
    let one = std::slice::from_ref;
    if are_free(RESOURCE, one(&wanted.plural), "PluralConflict") {
        accepted.plural.clone_from(&wanted.plural);
    }
    if are_free(RESOURCE, one(&wanted.singular), "SingularConflict") {
        accepted.singular.clone_from(&wanted.singular);
    }
    if are_free(RESOURCE, &wanted.short_names, "ShortNamesConflict") {
        accepted.short_names.clone_from(&wanted.short_names);
    }
    if are_free(KIND, one(&wanted.kind), "KindConflict") {
        accepted.kind.clone_from(&wanted.kind);
    }
    if are_free(KIND, one(&wanted.list_kind), "ListKindConflict") {
        accepted.list_kind.clone_from(&wanted.list_kind);
    }
    accepted.categories.clone_from(&wanted.categories);
    reserved.extend(name_keys(group, &accepted));
    (accepted, condition)
}
