//! The user that Kubernetes would see behind a write of a controller, an agent or a server.

use eventstore::Actor;
use types::access::User;
use types::scheduler_config::DEFAULT_SCHEDULER;

const AUTHENTICATED: &str = "system:authenticated";

/// The reconcilers whose service account in Kubernetes has another name.
const ACCOUNTS: [(&str, &str); 17] = [
    ("attached-volumes-controller", "attachdetach-controller"),
    ("daemonset-controller", "daemon-set-controller"),
    ("endpoint-cleanup-controller", "endpoint-controller"),
    (
        "endpointslice-mirroring-controller",
        "endpointslicemirroring-controller",
    ),
    ("job-tracking-controller", "job-controller"),
    ("local-volume-provisioner", "persistent-volume-binder"),
    ("local-volume-reclaimer", "persistent-volume-binder"),
    ("node-heartbeat-monitor", "node-controller"),
    ("node-ipam-controller", "node-controller"),
    ("persistentvolume-binder", "persistent-volume-binder"),
    ("persistentvolume-controller", "persistent-volume-binder"),
    ("pvc-usage-controller", "pvc-protection-controller"),
    ("service-cidr-controller", "service-cidrs-controller"),
    ("serviceaccount-controller", "service-account-controller"),
    ("stale-disruption-controller", "disruption-controller"),
    ("taint-eviction-controller", "node-controller"),
    (
        "vac-protection-controller",
        "volumeattributesclass-protection-controller",
    ),
];

/// The reconcilers whose work kube-apiserver does itself.
const IN_API_SERVER: [&str; 3] = ["crd-controller", "event-retention", "flowschema-controller"];

/// An actor that is a user has no uid and no extra fields. Prefer the request's own [`User`].
pub fn user_of(actor: &Actor) -> User {
    match actor {
        Actor::User {
            user,
            groups,
            impersonator,
            ..
        } => User {
            name: user.to_string(),
            groups: groups.iter().map(ToString::to_string).collect(),
            impersonator: impersonator.as_ref().map(ToString::to_string),
            ..User::default()
        },
        Actor::Reconciler { name, .. } if name == DEFAULT_SCHEDULER => {
            named("system:kube-scheduler".to_owned(), &[])
        }
        Actor::Reconciler { name, .. } if !IN_API_SERVER.contains(&name.as_str()) => {
            let renamed = ACCOUNTS.iter().find(|(reconciler, _)| name == reconciler);
            let account = renamed.map_or(name.as_str(), |(_, account)| account);
            named(
                format!("system:serviceaccount:kube-system:{account}"),
                &[
                    "system:serviceaccounts",
                    "system:serviceaccounts:kube-system",
                ],
            )
        }
        Actor::Agent { node, .. } => named(format!("system:node:{node}"), &["system:nodes"]),
        Actor::Reconciler { .. } | Actor::Server { .. } | Actor::Mirrored(_) => {
            named("system:apiserver".to_owned(), &["system:masters"])
        }
    }
}

fn named(name: String, groups: &[&str]) -> User {
    let groups = groups.iter().chain([&AUTHENTICATED]);
    User {
        name,
        groups: groups.map(ToString::to_string).collect(),
        ..User::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actors_have_the_users_of_kubernetes() {
        let reconciler = |name: &str| Actor::Reconciler {
            name: name.into(),
            term: 1,
        };
        let agent = Actor::Agent {
            node: "n1".into(),
            epoch: 1,
        };
        let accounts =
            "system:serviceaccounts system:serviceaccounts:kube-system system:authenticated";
        for (actor, name, groups) in [
            (
                reconciler("replicaset-controller"),
                "system:serviceaccount:kube-system:replicaset-controller",
                accounts,
            ),
            (
                reconciler("daemonset-controller"),
                "system:serviceaccount:kube-system:daemon-set-controller",
                accounts,
            ),
            (
                reconciler("default-scheduler"),
                "system:kube-scheduler",
                "system:authenticated",
            ),
            (
                reconciler("crd-controller"),
                "system:apiserver",
                "system:masters system:authenticated",
            ),
            (agent, "system:node:n1", "system:nodes system:authenticated"),
            (
                Actor::Server { name: "a".into() },
                "system:apiserver",
                "system:masters system:authenticated",
            ),
        ] {
            let user = user_of(&actor);
            assert_eq!(
                (user.name.as_str(), user.groups.join(" ").as_str()),
                (name, groups)
            );
        }
    }
}
