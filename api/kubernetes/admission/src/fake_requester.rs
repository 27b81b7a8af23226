//! For tests: a requester whose rights are a list, and which keeps its audit annotations.

use std::collections::BTreeMap;
use std::sync::Mutex;
use types::access::{Access, Decision, Requester, User};

#[derive(Default)]
pub(crate) struct FakeRequester {
    pub user: User,
    /// `USER VERB GROUP/RESOURCE/SUBRESOURCE NAMESPACE/NAME`, or `USER VERB PATH`. The verb `fail` is an error.
    pub allowed: Vec<String>,
    annotations: Mutex<BTreeMap<String, String>>,
}

impl FakeRequester {
    pub fn new(name: &str, group: &str, allowed: &[&str]) -> Self {
        Self {
            user: User {
                name: name.to_owned(),
                groups: vec![group.to_owned()],
                ..User::default()
            },
            allowed: allowed.iter().map(ToString::to_string).collect(),
            ..Self::default()
        }
    }

    /// As `KEY=VALUE`, since the last call.
    pub fn take_annotations(&self) -> Vec<String> {
        let annotations = std::mem::take(&mut *self.annotations.lock().unwrap()).into_iter();
        annotations
            .map(|(key, value)| format!("{key}={value}"))
            .collect()
    }
}

impl Requester for FakeRequester {
    fn user(&self) -> &User {
        &self.user
    }

    fn decide(&self, user: &User, access: &Access) -> Decision {
        let target = match access.path.as_str() {
            "" => format!(
                "{}/{}/{} {}/{}",
                access.group, access.resource, access.subresource, access.namespace, access.name
            ),
            path => path.to_owned(),
        };
        let asked = format!("{} {} {target}", user.name, access.verb);
        if access.verb == "fail" {
            Decision::Error("the authorizer is down".to_owned())
        } else if self.allowed.contains(&asked) {
            Decision::Allow("listed".to_owned())
        } else {
            Decision::NoOpinion(String::new())
        }
    }

    fn annotate(&self, key: &str, value: String) {
        self.annotations
            .lock()
            .unwrap()
            .insert(key.to_owned(), value);
    }
}
