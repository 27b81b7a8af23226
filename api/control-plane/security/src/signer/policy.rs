//! What each built-in signer accepts. The messages are Kubernetes' where it has the same rule.
//!
//! A client certificate lacks `serverAuth` and the reserved groups. The names in a serving certificate are checked by `serving`.

use crate::authority::request::{Purpose, Terms, hosts, requested_names};
use crate::authority::{Authority, NODE_USER_PREFIX, NODES_GROUP, Now};
use crate::revocation::{RevocationList, Target};
use eventstore::Time;
use kinds::resources::certificates::request::{CLIENT_SIGNER, RESERVED_GROUPS, pem};
use rcgen::{KeyUsagePurpose, SanType};
use serde_json::Value;
use types::json::{items, text};
use x509_parser::x509::AttributeTypeAndValue;

const NODE_CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client-kubelet";
const NODE_SERVING_SIGNER: &str = "kubernetes.io/kubelet-serving";
const MAX_HOSTS: usize = 64;
const SIGNATURE: &str = "digital signature";
const ENCIPHERMENT: &str = "key encipherment";
const CLIENT_AUTH: &str = "client auth";
const SERVER_AUTH: &str = "server auth";
/// A request that was made this soon after its requester's revocation may have come through a server that had not applied it yet.
const REVOCATION_LAG_MS: i64 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signer {
    Client,
    NodeClient,
    NodeServing,
}

impl Signer {
    pub fn of(spec: &Value) -> Option<Self> {
        match text(&spec["signerName"]) {
            CLIENT_SIGNER => Some(Self::Client),
            NODE_CLIENT_SIGNER => Some(Self::NodeClient),
            NODE_SERVING_SIGNER => Some(Self::NodeServing),
            _ => None,
        }
    }

    /// The certificate as PEM, or why the request has failed. `duration_s`: the longest lifetime.
    pub fn sign(
        self,
        spec: &Value,
        authority: &Authority,
        duration_s: u64,
        now: Now,
    ) -> Result<String, String> {
        pem::verify(&spec["request"])?;
        self.validate(spec)?;
        let key_usages = usages(spec).into_iter().filter_map(|usage| match usage {
            SIGNATURE => Some(KeyUsagePurpose::DigitalSignature),
            ENCIPHERMENT => Some(KeyUsagePurpose::KeyEncipherment),
            _ => None,
        });
        let asked_s = spec["expirationSeconds"].as_u64().unwrap_or(u64::MAX);
        let terms = Terms {
            purpose: match self {
                Self::Client | Self::NodeClient => Purpose::Client,
                Self::NodeServing => Purpose::Serving,
            },
            key_usages: key_usages.collect(),
            ttl_s: i64::try_from(asked_s.min(duration_s)).unwrap_or(i64::MAX),
        };
        let der = pem::request_der(&spec["request"])?;
        authority.sign_request(&pem::parse(&der)?, terms, now)
    }

    pub fn validate(self, spec: &Value) -> Result<(), String> {
        let der = pem::request_der(&spec["request"])?;
        let request = pem::parse(&der)?;
        let subject = &request.certification_request_info.subject;
        let names = strings(subject.iter_common_name())?;
        let groups = strings(subject.iter_organization())?;
        // kubectl shows an approver the last one, and a server reads the first.
        if names.len() > 1 {
            return Err("subject has more than one common name".to_owned());
        }
        let (usages, hosts) = (usages(spec), requested_names(&request)?);
        if self == Self::Client {
            return validate_client(&groups, &usages);
        }
        if groups != [NODES_GROUP] {
            return Err(format!("subject organization is not {NODES_GROUP}"));
        }
        self.validate_node_hosts(&hosts)?;
        if !names.iter().any(|name| name.starts_with(NODE_USER_PREFIX)) {
            return Err(format!(
                "subject common name does not begin with {NODE_USER_PREFIX}"
            ));
        }
        let allowed = match self {
            Self::NodeServing => [SIGNATURE, ENCIPHERMENT, SERVER_AUTH],
            Self::Client | Self::NodeClient => [CLIENT_AUTH, SIGNATURE, ENCIPHERMENT],
        };
        let is_met = |usage: &&str| *usage == ENCIPHERMENT || usages.contains(usage);
        if allowed.iter().all(is_met) && usages.iter().all(|usage| allowed.contains(usage)) {
            return Ok(());
        }
        Err(format!("usages did not match [{}]", allowed.join(" ")))
    }

    fn validate_node_hosts(self, hosts: &[SanType]) -> Result<(), String> {
        let types: Vec<&str> = hosts.iter().map(type_of).collect();
        let forbidden: &[&str] = match self {
            Self::NodeServing if !types.contains(&"DNS") && !types.contains(&"IP") => {
                return Err("DNS or IP subjectAltName is required".to_owned());
            }
            Self::NodeServing => &["Email", "URI"],
            Self::Client | Self::NodeClient => &["DNS", "Email", "IP", "URI"],
        };
        match forbidden.iter().find(|name| types.contains(name)) {
            Some(name) => Err(format!("{name} subjectAltNames are not allowed")),
            None => Ok(()),
        }
    }
}

fn type_of(host: &SanType) -> &'static str {
    match host {
        SanType::DnsName(_) => "DNS",
        SanType::IpAddress(_) => "IP",
        SanType::Rfc822Name(_) => "Email",
        _ => "URI",
    }
}

fn validate_client(groups: &[&str], usages: &[&str]) -> Result<(), String> {
    // Admission refuses these too, but an earlier release may have stored the request.
    if let Some(group) = groups.iter().find(|group| RESERVED_GROUPS.contains(group)) {
        return Err(format!(
            "use of {CLIENT_SIGNER} signer with {group} group is not allowed"
        ));
    }
    let allowed = [CLIENT_AUTH, SIGNATURE, ENCIPHERMENT];
    if let Some(usage) = usages.iter().find(|usage| !allowed.contains(usage)) {
        return Err(format!("invalid usage for client certificate: {usage}"));
    }
    if usages.contains(&CLIENT_AUTH) {
        Ok(())
    } else {
        Err(format!(
            "missing required usage for client certificate: {CLIENT_AUTH}"
        ))
    }
}

/// A request from before a revocation must not replace the revoked certificate. `created` is rounded down to seconds.
pub(super) fn ensure_unrevoked(
    spec: &Value,
    created: Time,
    revocations: &RevocationList,
) -> Result<(), String> {
    let requester = text(&spec["username"]).to_owned();
    let subject = common_name(spec).unwrap_or_default();
    for (name, margin_ms) in [(requester, REVOCATION_LAG_MS), (subject, 0)] {
        if let Some(revocation) = revocations.of_target(&Target::User(name))
            && created.ms() <= revocation.at_ms + margin_ms
        {
            return Err(format!(
                "the certificates of {} were revoked at {}: create a new request",
                revocation.target,
                Time::from_ms(revocation.at_ms)
            ));
        }
    }
    Ok(())
}

pub(super) fn common_name(spec: &Value) -> Option<String> {
    let der = pem::request_der(&spec["request"]).ok()?;
    let request = pem::parse(&der).ok()?;
    let subject = &request.certification_request_info.subject;
    let name = subject.iter_common_name().next()?;
    name.as_str().ok().map(str::to_owned)
}

fn usages(spec: &Value) -> Vec<&str> {
    items(&spec["usages"]).iter().map(text).collect()
}

fn strings<'a, 'b: 'a>(
    attributes: impl Iterator<Item = &'a AttributeTypeAndValue<'b>>,
) -> Result<Vec<&'a str>, String> {
    let unreadable = "subject has a name that is not a UTF8String, PrintableString or IA5String";
    attributes
        .map(|attribute| attribute.as_str().map_err(|_| unreadable.to_owned()))
        .collect()
}

/// The node that a valid serving request is for, and its addresses and DNS names.
pub(super) fn served_hosts(spec: &Value) -> Result<(String, Vec<String>), String> {
    Signer::NodeServing.validate(spec)?;
    let (der, name) = (
        pem::request_der(&spec["request"])?,
        common_name(spec).unwrap_or_default(),
    );
    let hosts = hosts(&requested_names(&pem::parse(&der)?)?);
    if hosts.len() > MAX_HOSTS {
        return Err(format!(
            "a node's certificate has at most {MAX_HOSTS} names"
        ));
    }
    Ok((
        name.strip_prefix(NODE_USER_PREFIX)
            .unwrap_or_default()
            .to_owned(),
        hosts,
    ))
}
