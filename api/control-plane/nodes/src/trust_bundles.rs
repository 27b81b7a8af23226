//! Computes the files of a pod's `clusterTrustBundle` sources: the distinct certificates of the bundles that each selects.

use std::collections::{BTreeMap, BTreeSet};

use agent_protocol::proto::TrustFile;
use eventstore::{Key, View};
use kinds::resources::certificates::request::pem::certificates;
use pem::{EncodeConfig, LineEnding, Pem};
use serde_json::Value;
use types::certificates::{TRUST_BUNDLES, bundle_prefix, projected};
use types::json::text;
use types::selector::LabelSelector;

/// Of the bundles that one pod selects, each counted for every source that does.
const BYTES_MAX: usize = 4 << 20;

pub(crate) fn files(pod: &Value, view: &View) -> Vec<TrustFile> {
    let mut bundles = Bundles {
        view,
        decoded: BTreeMap::new(),
        bytes: 0,
    };
    projected(pod, "clusterTrustBundle")
        .map(|(volume, source)| {
            let mut file = TrustFile {
                volume: volume.to_owned(),
                path: text(&source["path"]).to_owned(),
                ..TrustFile::default()
            };
            match bundles.merge(source) {
                Ok(pem) => file.pem = pem,
                Err(why) => file.error = why,
            }
            file
        })
        .collect()
}

struct Bundles<'a> {
    view: &'a View,
    decoded: BTreeMap<Key, Value>,
    bytes: usize,
}

impl Bundles<'_> {
    fn merge(&mut self, source: &Value) -> Result<String, String> {
        let (name, signer) = (source["name"].as_str(), text(&source["signerName"]));
        let selector = source
            .get("labelSelector")
            .map(|it| LabelSelector::from_object(Some(it)))
            .transpose()
            .map_err(|it| it.to_string())?;
        let (prefix, mut roots) = (bundle_prefix(signer), BTreeSet::new());
        for object in self
            .view
            .list(TRUST_BUNDLES, None)
            .filter(|it| name.map_or(it.key.name.starts_with(&prefix), |name| it.key.name == name))
        {
            let bundle = &*self
                .decoded
                .entry(object.key.clone())
                .or_insert_with(|| object.to_value());
            if name.is_some()
                || selector
                    .as_ref()
                    .is_some_and(|it| it.matches(&bundle["metadata"]["labels"]))
            {
                let pem = text(&bundle["spec"]["trustBundle"]);
                self.bytes += pem.len();
                if self.bytes > BYTES_MAX {
                    return Err(format!(
                        "the pod selects more than {} MiB of ClusterTrustBundles",
                        BYTES_MAX >> 20
                    ));
                }
                roots.extend(certificates(pem)?);
            }
        }
        if roots.is_empty() && source["optional"] != true {
            return Err(match name {
                Some(name) => format!("ClusterTrustBundle {name:?} not found"),
                None => format!(
                    "no ClusterTrustBundle of the signer {signer} matches the labelSelector"
                ),
            });
        }
        let unix = EncodeConfig::new().set_line_ending(LineEnding::LF);
        Ok(roots
            .into_iter()
            .map(|der| pem::encode_config(&Pem::new("CERTIFICATE", der), unix))
            .collect())
    }
}
