//! Keeps the source's recent writes from its audit log, and matches them with changes.
//!
//! A match is exact if the response names the change's version, or the uid of the removed object. But a write that changes nothing is
//! answered with the version before it, so for an update the log must also be complete. Any other match is inferred: from the name and
//! the time if all candidates have one user, or from their order.

use std::collections::{BTreeMap, VecDeque};

use eventstore::{Certainty, Key, LEASES, Text, Time};
use protocol::AuthorRecords;
use serde_json::Value;

use super::Cursors;
use super::observation::{Action, DELAY_MS, Explanation, Observation, Timing};
use super::request::{self, Request};
use crate::mirror::message::now;

const MAX_REQUESTS: usize = 20_000;
/// How far the source's clock may be ahead.
const SKEW_MS: i64 = 250;
/// How far from a change's time its version is searched.
const SEARCH_MS: i64 = 120_000;

/// The object, the time of the response, and the Audit-Id. A generated name, or a deleted collection, has an empty name.
type Place = (Key, Time, Text);

#[derive(Default)]
pub struct Requests {
    by_key: BTreeMap<Place, Request>,
    order: VecDeque<Place>,
    /// The time of the newest request that was dropped unused.
    forgotten: Time,
    /// Added since the waiting changes were last matched.
    pub unchecked: usize,
    pub files: Cursors,
    /// The number of the source's API servers. 0 if it is not known.
    pub servers: usize,
    pub counts: AuthorRecords,
}

impl Requests {
    /// False unless the event is a successful write.
    pub fn add(&mut self, event: &Value) -> bool {
        self.counts.read += 1;
        let Some((key, request)) = request::parse(event) else {
            return false;
        };
        let Explanation {
            time, subresource, ..
        } = &request.explanation;
        // In a backlog they would push out the users' requests.
        let is_old_routine = (subresource == "status"
            || matches!(&*key.resource, LEASES | "events"))
            && now().since_ms(*time) > SEARCH_MS;
        let place = (key, *time, request::short(&event["auditID"]));
        if !is_old_routine && !self.by_key.contains_key(&place) {
            self.by_key.insert(place.clone(), request);
            self.order.push_back(place);
            self.unchecked += 1;
        }
        if self.order.len() > MAX_REQUESTS
            && let Some(oldest) = self.order.pop_front()
            && self.by_key.remove(&oldest).is_some_and(|it| !it.is_used)
        {
            self.forgotten = self.forgotten.max(oldest.1);
        }
        true
    }

    /// Whether a reader should wait, so that no record is dropped before it was tried.
    pub fn is_full(&self) -> bool {
        self.unchecked >= MAX_REQUESTS / 2
    }

    /// The unused requests that may have made a change, oldest first.
    fn around(&self, seen: &Observation) -> Vec<(&Place, &Request)> {
        let ((from, to), unnamed) = (
            seen.window(),
            Key {
                name: "".into(),
                ..seen.key.clone()
            },
        );
        let found = [seen.key.clone(), unnamed].into_iter().flat_map(|key| {
            self.by_key.range(
                (key.clone(), from.plus_ms(-SEARCH_MS), Text::default())
                    ..(key, to.plus_ms(SEARCH_MS), Text::default()),
            )
        });
        let is_part = |it: &Request| {
            seen.timing == Timing::Listed
                && !seen.is_removal
                && seen.action != Action::Status
                && it.may_cause(Action::Update)
        };
        let mut found = Vec::from_iter(found.filter(|(_, it)| {
            !it.is_used
                && (it.may_cause(seen.action) || is_part(it))
                && it.received <= to.plus_ms(SKEW_MS)
        }));
        found.sort_by_key(|(place, _)| place.1);
        found
    }

    /// A request explains one change, unless it deleted a collection.
    pub fn explain(&mut self, seen: &Observation) -> Option<Explanation> {
        let ((from, to), possible) = (seen.window(), self.around(seen));
        let is_narrow = to.since_ms(from) <= DELAY_MS;
        let is_named = |it: &Request| {
            (seen.timing != Timing::Listed && !it.version.is_empty() && it.version == seen.version)
                || (seen.is_removal && it.removed_uid == seen.uid)
        };
        let has_all = is_narrow || (self.forgotten < from && !self.is_full());
        let is_near = |it: &Request| has_all && is_near(seen, it);
        let is_before = |it: &Request| is_near(it) && it.received <= to;
        let rules: [&dyn Fn(&Request) -> bool; 3] = [&is_named, &is_before, &is_near];
        let candidates = rules
            .iter()
            .map(|rule| Vec::from_iter(possible.iter().filter(|(_, it)| rule(it))))
            .find(|found| !found.is_empty())?;
        let (place, first) = *candidates[0];
        let user = |it: &Request| {
            (
                it.explanation.author.user.clone(),
                it.explanation.author.impersonator.clone(),
            )
        };
        let is_unanimous = candidates.iter().all(|(_, it)| user(it) == user(first));
        let has_changed = seen.action == Action::Create
            || !first.removed_uid.is_empty()
            || first.made_version
            || (is_narrow && self.is_complete(from));
        let certainty = match (is_named(first), is_unanimous) {
            (true, true) if has_changed => Certainty::Exact,
            (false, false) => return None,
            _ => Certainty::Inferred,
        };
        self.take(&place.clone(), certainty)
    }

    /// For the changes of one object in a backlog, if there are as many requests, one after the other. Otherwise it is empty.
    pub fn explain_in_order(&mut self, changes: &[&Observation]) -> Vec<Explanation> {
        let near = |seen: &Observation| {
            BTreeMap::from_iter(
                self.around(seen)
                    .into_iter()
                    .filter(|(place, it)| place.0 == seen.key && is_near(seen, it)),
            )
        };
        let each = Vec::from_iter(changes.iter().map(|it| near(it)));
        let all = BTreeMap::from_iter(
            each.iter()
                .flatten()
                .map(|(place, it)| (Place::clone(place), it.received)),
        );
        let is_serial = all
            .keys()
            .zip(all.values().skip(1))
            .all(|(place, next)| place.1 <= *next);
        if all.len() != changes.len()
            || !is_serial
            || !all
                .keys()
                .zip(&each)
                .all(|(place, own)| own.contains_key(place))
        {
            return Vec::new();
        }
        all.keys()
            .filter_map(|place| self.take(place, Certainty::Inferred))
            .collect()
    }

    /// Whether every server's log has been read without a break since then.
    fn is_complete(&self, since: Time) -> bool {
        (1..=self.files.len()).contains(&self.servers)
            && self.forgotten < since
            && !self.is_full()
            && self.files.values().all(|it| it.complete_since <= since)
    }

    fn take(&mut self, place: &Place, certainty: Certainty) -> Option<Explanation> {
        let request = self.by_key.get_mut(place)?;
        let mut found = request.explanation.clone();
        (request.is_used, found.author.certainty) = (found.verb != "deletecollection", certainty);
        self.counts.matched += 1;
        Some(found)
    }
}

/// The response to a removal may have the version before it.
fn is_near(seen: &Observation, request: &Request) -> bool {
    (request.version.is_empty() || seen.is_removal || seen.timing == Timing::Listed)
        && request.removed_uid.is_empty()
        && request.explanation.time >= seen.window().0
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn log(requests: &[(&str, i64, Value)]) -> Requests {
        let mut log = Requests {
            servers: 1,
            files: [Default::default()].into(),
            ..Requests::default()
        };
        for (user, ms, more) in requests {
            let mut event = json!({"stage": "ResponseComplete", "verb": "patch", "user": {"username": user}, "responseStatus": {"code": 200},
                "objectRef": {"resource": "pods", "name": "a"}, "requestReceivedTimestamp": Time(*ms).micro(), "stageTimestamp": Time(ms + 5).micro()});
            event
                .as_object_mut()
                .unwrap()
                .extend(more.as_object().unwrap().clone());
            log.add(&event);
        }
        log
    }

    fn seen(timing: Timing, from: i64, to: i64) -> Observation {
        Observation {
            key: Key::new("pods", "", "a"),
            version: "7".into(),
            uid: "u".into(),
            timing,
            period: (Time(from), Time(to)),
            ..Observation::default()
        }
    }

    #[test]
    fn an_update_is_exact_only_if_the_log_is_complete() {
        for (servers, complete_since, expected) in [
            (1, 0, Certainty::Exact),
            (3, 0, Certainty::Inferred),
            (0, 0, Certainty::Inferred),
            (1, 4_000, Certainty::Inferred),
        ] {
            let mut log = Requests {
                servers,
                ..log(&[(
                    "bob",
                    4_990,
                    json!({"responseObject": {"metadata": {"resourceVersion": "7"}}}),
                )])
            };
            log.files
                .values_mut()
                .for_each(|it| it.complete_since = Time(complete_since));
            assert_eq!(
                log.explain(&seen(Timing::Prompt, 5_000, 5_000))
                    .unwrap()
                    .author
                    .certainty,
                expected
            );
        }
    }

    /// Since Kubernetes 1.38, the Status of a binding, an eviction or a deletion has the version that the request made.
    #[test]
    fn a_status_with_a_version_explains_only_that_version() {
        let request = |verb: &str, subresource: &str, version: &str| {
            json!({"verb": verb, "objectRef": {"resource": "pods", "name": "a", "subresource": subresource},
                "responseObject": {"kind": "Status", "metadata": {"resourceVersion": version}}})
        };
        for (verb, subresource, action) in [
            ("create", "binding", Action::Update),
            ("create", "eviction", Action::Delete),
            ("delete", "", Action::Delete),
        ] {
            let mut log = log(&[
                ("ann", 4_980, request(verb, subresource, "6")),
                ("bob", 4_990, request(verb, subresource, "7")),
            ]);
            let change = Observation {
                action,
                ..seen(Timing::Prompt, 5_000, 5_000)
            };

            let author = log.explain(&change).unwrap().author;
            assert_eq!((&*author.user, author.certainty), ("bob", Certainty::Exact));
        }
    }

    #[test]
    fn a_backlog_is_matched_in_order_only_with_as_many_requests() {
        let (mut log, change) = (
            log(&[("ann", 5_000, json!({})), ("bob", 6_000, json!({}))]),
            seen(Timing::Late, 1_000, 60_000),
        );
        assert!(log.explain(&change).is_none() && log.explain_in_order(&[&change]).is_empty());
        assert_eq!(
            Vec::from_iter(
                log.explain_in_order(&[&change; 2])
                    .iter()
                    .map(|it| &*it.author.user)
            ),
            ["ann", "bob"]
        );
    }

    #[test]
    fn only_a_version_with_one_user_is_exact() {
        let version =
            |version: &str| json!({"responseObject": {"metadata": {"resourceVersion": version}}});
        // The requests, each with its user, its time and further fields, for an update to version 7 that arrived at 5,000 ms.
        for (requests, expected) in [
            (
                vec![("ann", 4_990, version("7")), ("bob", 4_995, json!({}))],
                "ann Exact",
            ),
            (
                vec![("bob", 4_995, version("7")), ("ann", 4_990, version("7"))],
                "ann Inferred",
            ),
            (vec![("bob", 9_000, version("7"))], ""),
            (vec![("ann", 4_990, version("6"))], ""),
            (
                vec![("ann", 4_990, json!({})), ("bob", 5_100, json!({}))],
                "ann Inferred",
            ),
            (vec![("ann", 5_100, json!({}))], "ann Inferred"),
            (
                vec![("ann", 4_990, json!({})), ("bob", 4_995, json!({}))],
                "",
            ),
            (vec![("ann", 1_000, json!({}))], ""),
            (
                vec![("ann", 4_990, json!({"responseStatus": {"code": 403}}))],
                "",
            ),
            (
                vec![("ann", 4_990, json!({"requestURI": "/x?dryRun=All"}))],
                "",
            ),
            (vec![("ann", 4_990, json!({"verb": "delete"}))], ""),
            (
                vec![(
                    "ann",
                    4_990,
                    json!({"impersonatedUser": {"username": "bob"}}),
                )],
                "bob Inferred",
            ),
        ] {
            let found = log(&requests)
                .explain(&seen(Timing::Prompt, 5_000, 5_000))
                .map(|it| format!("{} {:?}", it.author.user, it.author.certainty));
            assert_eq!(found.unwrap_or_default(), expected, "{requests:?}");
        }
    }
}
