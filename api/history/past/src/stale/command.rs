//! The command with which a user gets rid of a stale pod.

use std::fmt;

use eventstore::Key;
use protocol::shell_quote;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Command {
    /// Its controller creates another.
    DeletePod(Key),
    /// It has no controller.
    RecreatePod(Key),
    DeleteJob(Key),
    ResumeDeployment(Key),
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = |key: &Key| {
            let namespace = shell_quote(&key.namespace);
            format!("-n {namespace} {}", shell_quote(&key.name))
        };
        match self {
            Self::DeletePod(pod) => write!(f, "kubectl delete pod {}", place(pod)),
            Self::RecreatePod(pod) => write!(
                f,
                "kubectl get pod {} -o yaml | kubectl replace --force -f -",
                place(pod)
            ),
            Self::DeleteJob(job) => write!(f, "kubectl delete job {}", place(job)),
            Self::ResumeDeployment(deployment) => {
                write!(f, "kubectl rollout resume deployment {}", place(deployment))
            }
        }
    }
}
