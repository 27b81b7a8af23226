//! Plays Helm, kubectl and `reckon undo`: what each records besides the objects that it writes.

use eventstore::{Facts, Intent, Operation};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::cluster::Cluster;

/// The operation that a user's writes belong to.
pub struct Running {
    pub user: String,
    tool: Tool,
}

enum Tool {
    /// With its record, and whether that goes at the end.
    Helm {
        record: String,
        uninstalls: bool,
    },
    Kubectl {
        session: Uuid,
    },
    Undo,
}

impl Running {
    pub fn recorded(&self, intent: Intent) -> (Intent, Facts) {
        let mut facts = Facts::default();
        match self.tool {
            Tool::Helm { .. } => {}
            Tool::Kubectl { session } => {
                facts.session = Some(session);
                facts.command = Some("kubectl apply".into());
            }
            Tool::Undo => {
                facts.operation = Some(Operation::Restore { at: 1 });
                return (Intent::Restore { at: 1 }, facts);
            }
        }
        (intent, facts)
    }

    /// The annotations by which an object names its release.
    pub fn marks(&self) -> Value {
        let Tool::Helm { .. } = self.tool else {
            return json!({});
        };
        let annotations = json!({"meta.helm.sh/release-name": "shop", "meta.helm.sh/release-namespace": "default"});
        json!({"metadata": {"annotations": annotations}})
    }
}

impl Cluster {
    /// `line` is `WHO helm ACTION VERSION`, `WHO kubectl` or `WHO undo`.
    pub fn begin(&mut self, line: &str) {
        let words = Vec::from_iter(line.split(' '));
        let user = words[0].to_owned();
        let tool = match words[1..] {
            ["helm", action, version] => {
                let record = format!("secrets/sh.helm.release.v1.shop.v{version}");
                let uninstalls = action == "uninstall";
                let (verb, status) = if uninstalls {
                    ("patch", "uninstalling".to_owned())
                } else {
                    ("create", format!("pending-{action}"))
                };
                self.line(&format!("{user} {verb} {record} {}", with_status(&status)));
                Tool::Helm { record, uninstalls }
            }
            ["kubectl"] => Tool::Kubectl {
                session: Uuid::from_u128(self.memory.state.view().revision.into()),
            },
            ["undo"] => Tool::Undo,
            _ => panic!("unknown operation {line}"),
        };
        self.running = Some(Running { user, tool });
    }

    pub fn end(&mut self) {
        let Running { user, tool } = self.running.take().unwrap();
        if let Tool::Helm { record, uninstalls } = tool {
            let verb = if uninstalls { "delete" } else { "patch" };
            self.line(&format!(
                "{user} {verb} {record} {}",
                with_status("deployed")
            ));
        }
    }
}

fn with_status(status: &str) -> Value {
    json!({"metadata": {"labels": {"status": status}}})
}
