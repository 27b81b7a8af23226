//! What servers, controllers and agents share about ClusterTrustBundles (KEP-3257) and PodCertificateRequests (KEP-4317).

use crate::json::items;
use serde_json::Value;

pub const TRUST_BUNDLES: &str = "certificates.k8s.io/clustertrustbundles";
pub const POD_REQUESTS: &str = "certificates.k8s.io/podcertificaterequests";
/// The fields of a `podCertificate` source that name a file: for the key and the chain together, the key, and the chain.
pub const PATH_FIELDS: [&str; 3] = ["credentialBundlePath", "keyPath", "certificateChainPath"];

/// A pod's projected sources of one type, each with the name of its volume.
pub fn projected<'a>(pod: &'a Value, kind: &'a str) -> impl Iterator<Item = (&'a str, &'a Value)> {
    items(&pod["spec"]["volumes"])
        .iter()
        .flat_map(move |volume| {
            items(&volume["projected"]["sources"])
                .iter()
                .filter_map(move |it| Some((volume["name"].as_str()?, it.get(kind)?)))
        })
}

/// How the names of a signer's bundles begin.
pub fn bundle_prefix(signer: &str) -> String {
    format!("{}:", signer.replace('/', ":"))
}
