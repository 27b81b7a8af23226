//! The subresources that a version of a resource can have.

/// A path below an object that reads or writes one part of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subresource {
    /// PUT and PATCH change `status` (and metadata as Kubernetes lets them) alone.
    Status,
    /// CertificateSigningRequest: PUT and PATCH change its conditions.
    Approval,
    /// `autoscaling/v1` Scale over `.spec.replicas`.
    Scale,
    /// Pod: POST a Binding.
    Binding,
    /// Pod: PUT and PATCH add ephemeral containers.
    EphemeralContainers,
    /// Pod: PUT and PATCH change its containers' CPU and memory.
    Resize,
    /// Pod: POST an Eviction.
    Eviction,
    /// Pod: GET its container's log. Served by the agent.
    Log,
    /// Namespace: PUT its finalizers.
    Finalize,
    /// ServiceAccount: POST a TokenRequest.
    Token,
    /// Pod: run a command in a container, over an upgraded connection.
    Exec,
    /// Pod: connect to a container's standard streams, over an upgraded connection.
    Attach,
    /// Pod: connect to its TCP ports, over an upgraded connection.
    PortForward,
    /// Pod, Service and Node: pass an HTTP request on to a pod or a node.
    Proxy,
}

impl Subresource {
    /// The word that stands last in its path.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Status => "status",
            Self::Approval => "approval",
            Self::Scale => "scale",
            Self::Binding => "binding",
            Self::EphemeralContainers => "ephemeralcontainers",
            Self::Resize => "resize",
            Self::Eviction => "eviction",
            Self::Log => "log",
            Self::Finalize => "finalize",
            Self::Token => "token",
            Self::Exec => "exec",
            Self::Attach => "attach",
            Self::PortForward => "portforward",
            Self::Proxy => "proxy",
        }
    }

    pub const fn verbs(self) -> &'static [&'static str] {
        match self {
            Self::Status | Self::Approval | Self::Scale => &["get", "patch", "update"],
            Self::Binding | Self::Eviction | Self::Token => &["create"],
            Self::Log => &["get"],
            Self::EphemeralContainers | Self::Resize => &["get", "patch", "update"],
            Self::Finalize => &["update"],
            Self::Exec | Self::Attach | Self::PortForward => &["create", "get"],
            Self::Proxy => &["create", "delete", "get", "patch", "update"],
        }
    }

    /// The (group, version, kind) of the request and response bodies, if it differs from `of`, the object's own kind.
    pub fn other_kind(self, of: &str) -> Option<(&'static str, &'static str, &'static str)> {
        match self {
            Self::Status | Self::Approval | Self::Log | Self::Finalize => None,
            Self::Scale => Some(("autoscaling", "v1", "Scale")),
            Self::EphemeralContainers | Self::Resize => None,
            Self::Binding => Some(("", "v1", "Binding")),
            Self::Eviction => Some(("policy", "v1", "Eviction")),
            Self::Token => Some(("authentication.k8s.io", "v1", "TokenRequest")),
            Self::Exec => Some(("", "v1", "PodExecOptions")),
            Self::Attach => Some(("", "v1", "PodAttachOptions")),
            Self::PortForward => Some(("", "v1", "PodPortForwardOptions")),
            Self::Proxy if of == "Service" => Some(("", "v1", "ServiceProxyOptions")),
            Self::Proxy if of == "Node" => Some(("", "v1", "NodeProxyOptions")),
            Self::Proxy => Some(("", "v1", "PodProxyOptions")),
        }
    }
}
