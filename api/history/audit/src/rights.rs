//! `GET /reckon/v1/rights`: the bindings and certificates that give a user rights at a moment, each with the event that granted it.

use super::compare::moment_or_now;
use super::viewer::Viewer;
use super::{event_json, last_change};
use admission::rbac::{self, CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS};
use apiserver::access_log::UserCertificate;
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use eventstore::{Key, Time};
use protocol::{Grant, LogEvent, Rights};
use replica::membership::stored;
use serde_json::Value;
use std::collections::BTreeSet;
use types::access::{Rule, User};
use types::error::StatusError;

const MAX_GRANTS: usize = 1_000;
const MAX_CERTIFICATES: usize = 200;
/// Of all rules in an answer, because many bindings may name one large role.
const MAX_RULE_BYTES: usize = 8 << 20;
const MASTERS: &str = "system:masters";

struct Search<'a> {
    call: &'a RequestContext,
    viewer: &'a Viewer,
    moment: Moment,
    rights: Rights,
}

pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let (name, namespace) = (call.query.text("user"), call.query.text("namespace"));
    if name.is_empty() {
        return Err(StatusError::bad_request("user is required"));
    }
    viewer.require_collection(ROLE_BINDINGS, namespace).await?;
    let moment = moment_or_now(call, call.query.text("at")).await?;
    let rights = Rights {
        revision: moment.revision(),
        ..Rights::default()
    };
    let mut search = Search {
        call,
        viewer,
        moment,
        rights,
    };
    let mut groups = BTreeSet::from_iter(
        call.query
            .all("group")
            .map(str::to_owned)
            .chain(implied_groups(name)),
    );
    seams::blocking(|| {
        groups.extend(search.certificates(name)?);
        let user = User {
            name: name.to_owned(),
            groups: groups.into_iter().collect(),
            ..User::default()
        };
        search.bindings(&user, namespace)?;
        if user.is_in(MASTERS) {
            search.note("The group system:masters may do everything, whatever the bindings say.");
        }
        search.rights.groups = user.groups;
        Ok(Reply::json(200, &search.rights))
    })
}

fn implied_groups(name: &str) -> Vec<String> {
    let authenticated = "system:authenticated".to_owned();
    match name.split(':').collect::<Vec<_>>()[..] {
        ["system", "anonymous"] => vec!["system:unauthenticated".to_owned()],
        ["system", "serviceaccount", namespace, _] => vec![
            authenticated,
            "system:serviceaccounts".to_owned(),
            format!("system:serviceaccounts:{namespace}"),
        ],
        ["system", "node", _] => vec![authenticated, "system:nodes".to_owned()],
        _ => vec![authenticated],
    }
}

impl Search<'_> {
    fn note(&mut self, note: &str) {
        self.rights.notes.push(note.to_owned());
    }

    /// Adds the certificates that had not expired, and returns their groups.
    fn certificates(&mut self, name: &str) -> Result<Vec<String>, StatusError> {
        let (replica, key, mut groups) =
            (self.call.replica(), UserCertificate::key(name), Vec::new());
        if !self.viewer.sees_everything() {
            self.note(
                "Certificates, and the bindings and roles that you may not read, are left out.",
            );
            return Ok(groups);
        }
        let now = self.moment.time()?.unwrap_or(replica.now());
        let versions = replica
            .store()
            .history(&key, Some(self.moment.revision() + 1), MAX_CERTIFICATES)
            .map_err(past_error)?;
        let pruned = match versions.last() {
            Some(oldest) => oldest.before.clone(),
            None => self.moment.get(&key)?,
        };
        let known = versions
            .iter()
            .map(|version| (version.after.clone(), Some(&version.event.envelope)));
        for (object, event) in known.chain([(pruned, None)]) {
            let certificate = object.and_then(|object| stored::spec::<UserCertificate>(&object));
            if let Some(certificate) = certificate.filter(|it| Time::parse(&it.expires) > Some(now))
            {
                let granted = event.map(|event| event_json::of_envelope(self.viewer, event));
                self.rights.items.push(Grant {
                    subject: certificate.describe(),
                    granted,
                    ..Grant::default()
                });
                groups.extend(certificate.groups);
            }
        }
        if !self.rights.items.is_empty() {
            self.note("A certificate counts until it expires, also if it was revoked.");
        }
        Ok(groups)
    }

    fn bindings(&mut self, user: &User, namespace: &str) -> Result<(), StatusError> {
        let (viewer, at, mut bytes) = (self.viewer, self.moment.revision(), 0);
        let visible = |resource, namespace| {
            self.moment
                .list_where(resource, namespace, |key| viewer.sees_at(key, at))
        };
        let mut bindings = visible(CLUSTER_ROLE_BINDINGS, None)?;
        bindings.extend(visible(
            ROLE_BINDINGS,
            Some(namespace).filter(|name| !name.is_empty()),
        )?);
        for object in &bindings {
            let (key, binding) = (&object.key, object.to_value());
            let subjects = |binding: &Value| rbac::subjects_for(binding, &key.namespace, user);
            let Some(role) =
                rbac::role_key(&binding, &key.namespace).filter(|_| !subjects(&binding).is_empty())
            else {
                continue;
            };
            if self.rights.items.len() >= MAX_GRANTS || bytes > MAX_RULE_BYTES {
                self.note("The list is too long and was cut; ask for one namespace.");
                break;
            }
            let granted = self.last(key, &|before, after| {
                subjects(before).is_empty() || before["roleRef"] != after["roleRef"]
            })?;
            let changed = self.last(&role, &|before, after| before["rules"] != after["rules"])?;
            let stored = self
                .moment
                .get(&role)?
                .filter(|_| viewer.sees_at(&role, at));
            let rules = stored
                .and_then(|role| Rule::list_of(&role.to_value()).ok())
                .unwrap_or_default();
            let rules = Vec::from_iter(rules.iter().map(describe));
            bytes += rules.iter().map(String::len).sum::<usize>();
            self.rights.items.push(Grant {
                binding: Some(key.into()),
                role: Some((&role).into()),
                subject: subjects(&binding).join(", "),
                rules,
                rules_changed: changed.filter(|changed| {
                    granted
                        .as_ref()
                        .is_none_or(|granted| granted.revision < changed.revision)
                }),
                granted,
            });
        }
        Ok(())
    }

    fn last(
        &self,
        key: &Key,
        is_meant: &dyn Fn(&Value, &Value) -> bool,
    ) -> Result<Option<LogEvent>, StatusError> {
        let found = last_change::find(
            self.call.replica().store(),
            self.viewer,
            key,
            self.moment.revision(),
            is_meant,
        );
        Ok(found
            .map_err(past_error)?
            .map(|event| event_json::of_envelope(self.viewer, &event)))
    }
}

/// `get, list on deployments in apps named web`
fn describe(rule: &Rule) -> String {
    let mut text = format!(
        "{} on {}{}",
        rule.verbs.join(", "),
        rule.resources.join(", "),
        rule.urls.join(", ")
    );
    if rule.api_groups.iter().any(|group| !group.is_empty()) {
        let groups = rule
            .api_groups
            .iter()
            .map(|group| if group.is_empty() { "core" } else { group });
        text += &format!(" in {}", Vec::from_iter(groups).join(", "));
    }
    if !rule.resource_names.is_empty() {
        text += &format!(" named {}", rule.resource_names.join(", "));
    }
    text
}
