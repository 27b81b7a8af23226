//! A user's writes. They go through the real write path, with its defaults, admission and validation.

use super::{Bed, NotAdmitted};
use eventstore::{Actor, Cause, Command, Intent, Key};
use reconcilers::Draft;
use serde_json::{Value, json};
use types::json::text;
use types::write::Operation;

impl Bed {
    /// Creates an object of a built-in kind, in the namespace `default` unless it names another.
    pub fn create(&mut self, mut object: Value) -> Result<Key, String> {
        let (api_version, kind) = (text(&object["apiVersion"]), text(&object["kind"]));
        let kind = self.admission.catalog.by_kind(api_version, kind).unwrap();
        if kind.namespaced && object["metadata"]["namespace"].is_null() {
            object["metadata"]["namespace"] = json!("default");
        }
        let metadata = &object["metadata"];
        let key = Key::new(
            kind.resource(),
            text(&metadata["namespace"]),
            text(&metadata["name"]),
        );
        self.write(&key, Operation::Create(object)).map(|()| key)
    }

    /// The error is the message that the user would get.
    pub fn write(&mut self, key: &Key, operation: Operation) -> Result<(), String> {
        let actor = Actor::User {
            user: "admin".into(),
            groups: vec!["system:masters".into()],
            impersonator: None,
            client: "test".into(),
            address: "".into(),
        };
        let draft = Draft {
            intent: Intent::Update,
            expectations: Vec::new(),
            writes: vec![(key.clone(), operation)],
        };
        let admitted = self
            .admission
            .admit(self.state.view(), &actor, self.now, draft)
            .map_err(|refused| match refused {
                NotAdmitted::Conflict(message) => message,
                NotAdmitted::Refused(refusal) => refusal.message,
            })?;
        if admitted.changes.is_empty() {
            return Ok(());
        }
        let changes = Command::Objects(admitted.changes);
        let cause = Cause::default();
        self.apply(actor, cause, Intent::Update, admitted.expectations, changes)
    }
}
