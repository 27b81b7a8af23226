//! How servers and nodes join: reusable tokens, and the join itself.

use crate::Voter;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The machines that a token admits. The log stores these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum TokenRole {
    /// Servers, which receive the CA's key.
    Server,
    /// Nodes.
    Agent,
}

impl TokenRole {
    /// The name on the wire, with which a token's id starts.
    pub fn name(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Agent => "agent",
        }
    }
}

/// A reusable join token to create.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TokenRequest {
    /// The machines that it admits.
    pub role: TokenRole,
    /// Its lifetime, at most 30 days. The default is a day.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_seconds: Option<u64>,
}

/// A join token without its secret.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TokenInfo {
    /// The token's first part.
    pub id: String,
    /// `server` or `agent`.
    pub role: String,
    /// The user who created it.
    pub created_by: String,
    /// In RFC 3339.
    pub expires: String,
}

/// The join tokens that have not expired.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TokenList {
    /// In the order of their ids.
    pub tokens: Vec<TokenInfo>,
}

/// A join token that was created.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NewToken {
    /// The parts that a list shows too.
    #[serde(flatten)]
    pub info: TokenInfo,
    /// The whole token. It is shown only once.
    pub token: String,
    /// The servers to join through.
    pub servers: Vec<Voter>,
    /// The answering server's cluster-wide flags.
    pub flags: Vec<String>,
}

/// A join token or a token key that was deleted.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Deleted {
    /// Its id.
    pub id: String,
}

/// The cluster's certificate authority.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Authority {
    /// The CA bundle, in PEM.
    pub certificate: String,
}

/// A machine's request to join, or a joined server's request for a new certificate.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct JoinRequest {
    /// Without it, the key of the certificate request identifies the caller, or else the connection's certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// In PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_request: Option<String>,
    /// With a reusable server token: the new server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<JoiningServer>,
    /// With an agent token: the new node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<JoiningNode>,
}

/// A server that joins with a reusable token.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct JoiningServer {
    /// Its name.
    pub name: String,
    /// The `host:port` at which the other servers reach it.
    pub address: String,
}

/// A node that joins.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct JoiningNode {
    /// The name of its Node.
    pub name: String,
}

/// A server's identity in the cluster.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct JoinedServer {
    /// Its member id.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Its `host:port`.
    pub address: String,
    /// The cluster's name in Raft.
    pub cluster: String,
    /// Its certificate in PEM, if it sent a request.
    pub certificate: Option<String>,
    /// The CA bundle, in PEM.
    pub authority: Option<String>,
    /// With a reusable token: the CA's private key, in PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authority_key: Option<String>,
    /// With a token: the key file of the Secrets. Null if the answering server has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secrets_key: Option<Option<String>>,
    /// The answering server's flags that a joining server does not inherit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flags: Option<Vec<String>>,
    /// The cluster's settings, which the server follows until it has received the log. Absent below format level 11.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<serde_json::Value>,
}

/// A node's credentials.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct JoinedNode {
    /// Its certificate, in PEM.
    pub certificate: String,
    /// The CA bundle, in PEM.
    pub authority: String,
    /// The servers to connect to.
    pub servers: Vec<Voter>,
}
