//! Admits a manifest file that a server has read from its own disk, as `reckon apply --force-conflicts` would.

use super::documents::{self, Document};
use super::plan::{self, Failure, Plan};
use crate::filters::authentication::AUTHENTICATED;
use crate::filters::requester::ApiRequester;
use crate::memory::ServerMemory;
use crate::registry::Answers;
use crate::request::options::WriteOptions;
use crate::request::request_info::RequestInfo;
use crate::request::{Query, RequestContext, User};
use crate::state::ApiState;
use eventstore::{Actor, Cause, Intent, View};
use http::Method;
use protocol::Manifest;
use replica::Request;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use tokio::time::Instant;
use types::error::StatusError;
use types::json::text;

/// One manager for all files, so that an object can move to another file.
const FIELD_MANAGER: &str = "manifests";
/// The first part of the user's name, and its group.
const GROUP: &str = "system:manifests";
const CLIENT: &str = "reckon/manifests";

/// The parsed documents of one file.
pub struct LocalApply {
    call: RequestContext,
    options: WriteOptions,
    documents: Vec<Document>,
    answers: Answers,
    mentions_secret: bool,
}

impl LocalApply {
    /// The user is the administrator `system:manifests:SERVER:FILE`. Fails if the file exceeds the bounds of an atomic apply.
    pub fn parse(
        api: Arc<ApiState>,
        file: Manifest,
        deadline: Instant,
    ) -> Result<Self, StatusError> {
        let user = User {
            name: format!("{GROUP}:{}:{}", api.replica().name(), file.name),
            groups: [GROUP, "system:masters", AUTHENTICATED]
                .map(str::to_owned)
                .into(),
            ..User::default()
        };
        let call = context(api, user, deadline);
        let options = WriteOptions::read(&call, "PatchOptions")?;
        let mentions_secret = file.text.contains("Secret");
        Ok(Self {
            documents: documents::parse(&call, &[file], options.validation)?,
            answers: Answers::until(deadline),
            call,
            options,
            mentions_secret,
        })
    }

    /// Whether the file has only comments and blank lines.
    pub fn is_empty(&self) -> bool {
        self.documents.is_empty()
    }

    /// A request in the file's name.
    pub fn request(&self) -> Request {
        self.call.request()
    }

    pub fn intent(&self) -> Intent {
        Intent::Apply {
            manager: FIELD_MANAGER.into(),
            force: true,
        }
    }

    /// Merges and admits the objects over `view`. No failure or warning quotes a Secret's value, so they may be logged.
    pub async fn plan(&self, view: View) -> Plan {
        let (call, documents) = (&self.call, &self.documents);
        let plan = plan::plan(
            call,
            call.registry(),
            &self.options,
            view,
            documents,
            &self.answers,
        );
        let mut plan = plan.await;
        for failure in &mut plan.failures {
            if self.may_quote_secret(failure) {
                failure.error.message = format!(
                    "refused with code {}; the message is withheld because it may quote a Secret. To see it, run 'reckon apply \
                     --force-conflicts --dry-run -f FILE'",
                    failure.error.code
                );
            }
        }
        let secrets = plan.objects.iter_mut().filter(|it| it.kind == "Secret");
        secrets.for_each(|secret| secret.warnings.clear());
        plan
    }

    fn may_quote_secret(&self, failure: &Failure) -> bool {
        let documents = self.documents.iter();
        let mut documents = documents.filter(|document| document.source == failure.source);
        documents.any(|document| match &document.object {
            // The reason is a missing namespace.
            Ok(_) if failure.error.code == 404 => false,
            Ok(object) => text(&object["kind"]) == "Secret",
            // A syntax error with a line has a fixed text. Others quote anchors, tags and keys.
            Err(error) => self.mentions_secret && !error.starts_with("yaml: line "),
        })
    }
}

fn context(api: Arc<ApiState>, user: User, deadline: Instant) -> RequestContext {
    let query = format!("fieldManager={FIELD_MANAGER}&force=true&fieldValidation=Strict");
    let query = Query::parse(&query);
    let actor = Actor::User {
        user: user.name.as_str().into(),
        groups: user.groups.iter().map(|it| it.as_str().into()).collect(),
        impersonator: None,
        client: CLIENT.into(),
        address: api.settings().advertise.as_str().into(),
    };
    RequestContext {
        catalog: api.catalogs().current(),
        info: RequestInfo::read(&Method::POST, "/reckon/v1/apply", &query),
        query,
        headers: Default::default(),
        body: Default::default(),
        address: (Ipv4Addr::LOCALHOST, 0).into(),
        requester: Arc::new(ApiRequester {
            api: api.clone(),
            user: user.clone(),
            // A server applies one file at a time, so it needs no share of the clients' memory.
            memory: ServerMemory::new().for_request(Some(&user)),
            annotations: Default::default(),
            questions: Default::default(),
            warnings: Default::default(),
            waits: Default::default(),
        }),
        user,
        request: Mutex::new(api.replica().request(actor, Cause::default())),
        deadline,
        api,
    }
}
