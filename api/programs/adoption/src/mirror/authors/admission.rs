//! Keeps the writes that the source has shown to the mirror's admission webhook, and matches them with changes.
//!
//! An admitted write can still fail, or lose against another. So it matches only the change from the same version to the same content.

use std::collections::{BTreeMap, VecDeque};

use eventstore::{Certainty, Key, LEASES, Text, View};
use protocol::AuthorRecords;
use serde_json::{Value, json};
use types::json::text;

use super::observation::{Action, Content, Explanation, Observation, Timing};
use super::request::{author, short};
use crate::mirror::message::now;

const MAX_REVIEWS: usize = 10_000;
/// kube-apiserver ends a request after this long.
const MAX_AGE_MS: i64 = 60_000;

pub struct Review {
    explanation: Explanation,
    is_authenticated: bool,
    uid: Text,
    old_version: Text,
    contents: [Option<Box<Content>>; 2],
}

#[derive(Default)]
pub struct Reviews {
    by_key: BTreeMap<(Key, u64), Review>,
    order: VecDeque<(Key, u64)>,
    pub counts: AuthorRecords,
}

impl Review {
    /// None for a request that changes nothing, and for a Lease or an Event.
    pub fn parse(request: &Value, is_authenticated: bool) -> Option<(Key, Self)> {
        let (old, new) = (&request["oldObject"], &request["object"]);
        let resource = match ["group", "resource"].map(|it| short(&request["resource"][it])) {
            [group, plural] if matches!(&*group, "" | "events.k8s.io") => plural.to_string(),
            [group, plural] => format!("{group}/{plural}"),
        };
        let (contents, metadata) = (
            [old, new].map(Content::of),
            &(if old.is_null() { new } else { old })["metadata"],
        );
        let is_same = contents[0] == contents[1]
            && old["metadata"]["managedFields"] == new["metadata"]["managedFields"];
        if request["dryRun"] == true || matches!(&*resource, LEASES | "events") || is_same {
            return None;
        }
        let namespace = if resource == "namespaces" {
            Text::default()
        } else {
            short(&request["namespace"])
        };
        let explanation = Explanation {
            author: author(
                &json!({"user": request["userInfo"], "userAgent": request["options"]["fieldManager"]}),
            ),
            verb: ["create", "update", "delete"]
                .into_iter()
                .find(|it| it.eq_ignore_ascii_case(text(&request["operation"])))?
                .into(),
            subresource: short(&request["subResource"]),
            time: now(),
        };
        let review = Self {
            explanation,
            is_authenticated,
            uid: short(&metadata["uid"]),
            old_version: short(&old["metadata"]["resourceVersion"]),
            contents,
        };
        Some((
            Key::new(resource, namespace, short(&metadata["name"])),
            review,
        ))
    }

    /// None if it is not the change's request. False if only a part could be compared.
    fn matches(&self, seen: &Observation) -> Option<bool> {
        let Explanation {
            verb,
            subresource,
            time,
            ..
        } = &self.explanation;
        let follows = match &*seen.old_version {
            "" => seen.contents[0].is_some() && seen.contents[0] == self.contents[0],
            version => version == self.old_version,
        };
        let (is_deletion, from) = (
            matches!(seen.action, Action::Delete | Action::Finalize),
            seen.window().0,
        );
        match (
            &**verb,
            &**subresource,
            &self.contents[1],
            &seen.contents[1],
        ) {
            (_, "eviction", ..) => (is_deletion && *time >= from).then_some(false),
            _ if self.uid != seen.uid || from.since_ms(*time) > MAX_AGE_MS => None,
            ("create", ..) => (seen.action == Action::Create).then_some(true),
            _ if !follows => None,
            ("delete", ..) => is_deletion.then_some(true),
            _ if seen.action == Action::Delete => None,
            (_, "scale", Some(own), Some(stored)) => {
                (own.replicas == stored.replicas && seen.action == Action::Update).then_some(true)
            }
            (_, _, Some(own), Some(stored)) if own.api_version == stored.api_version => {
                (own == stored).then_some(true)
            }
            _ => (seen.action != Action::Status).then_some(false),
        }
    }
}

impl Reviews {
    pub fn add(&mut self, review: Option<(Key, Review)>) {
        self.counts.read += 1;
        let Some((key, review)) = review else { return };
        self.by_key.insert((key.clone(), self.counts.read), review);
        self.order.push_back((key, self.counts.read));
        if self.order.len() > MAX_REVIEWS
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_key.remove(&oldest);
        }
    }

    pub fn of(&self, key: &Key) -> impl Iterator<Item = (&(Key, u64), &Review)> {
        self.by_key
            .range((key.clone(), 0)..=(key.clone(), u64::MAX))
    }

    pub fn explain(&mut self, seen: &Observation, view: &View) -> Option<Explanation> {
        let mut found = self.take(seen)?;
        // A review has no User-Agent, but each built-in controller has a binding.
        let account = found
            .author
            .user
            .strip_prefix("system:serviceaccount:kube-system:");
        let binding = account.map(|name| {
            Key::new(
                "rbac.authorization.k8s.io/clusterrolebindings",
                "",
                format!("system:controller:{name}"),
            )
        });
        found.author.is_component |= binding.is_some_and(|it| view.get(&it).is_some());
        Some(found)
    }

    fn take(&mut self, seen: &Observation) -> Option<Explanation> {
        let candidates = self.of(&seen.key).filter(|_| seen.timing != Timing::Listed);
        let mut candidates = Vec::from_iter(candidates.filter_map(|(place, it)| {
            Some(((it.is_authenticated, it.matches(seen)?), place.clone(), it))
        }));
        let best = candidates.iter().map(|it| it.0).max()?;
        candidates.retain(|it| it.0 == best);
        let (_, place, last) = candidates.pop()?;
        if candidates
            .iter()
            .any(|(.., it)| it.explanation.author.user != last.explanation.author.user)
        {
            return None;
        }
        let mut found = self.by_key.remove(&place)?.explanation;
        found.author.certainty = if best == (true, true) {
            Certainty::Exact
        } else {
            Certainty::Inferred
        };
        self.counts.matched += 1;
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_review_matches_the_same_old_version_and_new_content() {
        let object = |version: &str, value: &str| json!({"metadata": {"name": "a", "uid": "u", "resourceVersion": version}, "data": value});
        // Each review has its user, the old version, the new value and its sort. The change is from version 5 to the value x.
        for (requests, expected) in [
            (
                "ann 5 x anonymous, bob 5 y anonymous, cat 4 x anonymous",
                "ann Inferred",
            ),
            ("ann 5 x authenticated, bob 5 x anonymous", "ann Exact"),
            ("ann 5 x anonymous, bob 5 x anonymous", ""),
            ("ann 5 x dry", ""),
            ("bob 5 y authenticated", ""),
        ] {
            let mut reviews = Reviews::default();
            for words in requests.split(", ").map(|it| Vec::from_iter(it.split(' '))) {
                let request = json!({"resource": {"resource": "maps"}, "operation": "UPDATE", "userInfo": {"username": words[0]},
                    "oldObject": object(words[1], "old"), "object": object(words[1], words[2]), "dryRun": words[3] == "dry"});
                reviews.add(Review::parse(&request, words[3] == "authenticated"));
            }
            let mut seen = Observation {
                key: Key::new("maps", "", "a"),
                uid: "u".into(),
                old_version: "5".into(),
                ..Observation::default()
            };
            seen.describe(&object("5", "old"), &object("6", "x"));
            assert_eq!(
                reviews
                    .take(&seen)
                    .map(|it| format!("{} {:?}", it.author.user, it.author.certainty))
                    .unwrap_or_default(),
                expected,
                "{requests}"
            );
        }
    }
}
