//! `GET /reckon/v1/rights`: the bindings and certificates that give a user rights at a moment, each with the event that granted it.

use super::certificates::{Certificate, Revocation};
use super::changes::{Filter, all};
use super::compare::moment_or_now;
use super::coverage::{Question, Statement};
use super::viewer::Viewer;
use super::{event_json, last_change};
use admission::rbac::{self, CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS};
use apiserver::access_log::{UserCertificate, flush};
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use eventstore::{Key, Time};
use protocol::{AccessVerb, Change, Grant, LogEvent, RecordSort, Rights};
use seams::Order;
use serde_json::Value;
use std::collections::BTreeSet;
use types::access::{Rule, User};
use types::error::StatusError;

const MAX_GRANTS: usize = 1_000;
const MAX_ISSUED: usize = 200;
/// Of all rules in an answer, because many bindings may name one large role.
const MAX_RULE_BYTES: usize = 8 << 20;
pub(crate) const MASTERS: &str = "system:masters";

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
    let (now, mut flushed) = (call.replica().now(), BTreeSet::new());
    if viewer.sees_everything() {
        // A token's record may still wait in a server's memory.
        flushed = flush::all(call.registry().access_log(), call.replica()).await;
    }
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
        search.issued(name)?;
        search.state_coverage(namespace, now, flushed)?;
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

    fn state_coverage(
        &mut self,
        namespace: &str,
        now: Time,
        flushed: BTreeSet<String>,
    ) -> Result<(), StatusError> {
        let at = self.moment.time()?.unwrap_or(now);
        let mut statement = Statement::default();
        statement.add(self.call, &Question::of_rights(namespace, Some(at), at))?;
        if self.viewer.sees_everything() {
            let all = vec![Key::new("", "", "")];
            let issued = Question {
                flushed,
                ends_by_time_of_writing: at < now,
                ..Question::new(all, RecordSort::Issue, None, at)
            };
            statement.add(self.call, &issued)?;
        }
        self.rights.coverage = statement.finish(&mut self.rights.unseen);
        Ok(())
    }

    /// Adds the certificates that had not expired and the revocations, and returns the groups of the valid certificates.
    fn certificates(&mut self, name: &str) -> Result<Vec<String>, StatusError> {
        let replica = self.call.replica();
        let mut groups = Vec::new();
        if !self.viewer.sees_everything() {
            self.note(
                "Certificates, and the bindings and roles that you may not read, are left out.",
            );
            return Ok(groups);
        }
        let now = self.moment.time()?.unwrap_or(replica.now());
        let mut revocations = Revocation::all(&replica.view());
        if matches!(self.moment, Moment::Past { .. }) {
            revocations.retain(|it| it.time() <= now);
        }
        let key = UserCertificate::key(name);
        let certificates = Certificate::all(replica.store(), &key, self.moment.revision());
        let certificates = certificates.map_err(past_error)?;
        revocations
            .retain(|it| it.names_user(name) || certificates.iter().any(|own| it.covers(own)));
        for certificate in certificates.iter().filter(|it| it.expires() > now) {
            let revoked = revocations.iter().find(|it| it.covers(certificate));
            let issued = certificate.issued.as_ref();
            self.rights.items.push(Grant {
                subject: certificate.record.describe(),
                granted: issued.map(|event| event_json::of_envelope(self.viewer, event)),
                revoked: revoked.map(Revocation::note),
                ..Grant::default()
            });
            if revoked.is_none() {
                groups.extend(certificate.record.groups.iter().cloned());
            }
        }
        self.rights.revocations = revocations.iter().map(Revocation::note).collect();
        Ok(groups)
    }

    /// Adds the credentials that the user has issued, which may still work after the user has left.
    fn issued(&mut self, name: &str) -> Result<(), StatusError> {
        if !self.viewer.sees_everything() {
            return Ok(());
        }
        let filter = Filter {
            user: Some(name.into()),
            access: vec![AccessVerb::Issue],
            ..Filter::default()
        };
        let revisions = 0..=self.moment.revision();
        let found = all::find(
            self.call,
            self.viewer,
            filter,
            revisions,
            Order::Descending,
            MAX_ISSUED,
        )?;
        if found.is_cut {
            self.note("Only the newest of the issued credentials are listed; see 'reckon history -A --verb issue --user NAME'.");
        }
        let is_issue = |item: &Change| {
            item.access
                .as_ref()
                .is_some_and(|it| it.verb == AccessVerb::Issue)
        };
        self.rights.issued = found.items.into_iter().filter(is_issue).collect();
        Ok(())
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
                revoked: None,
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
            .filter(|event| !last_change::is_baseline(event))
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
