//! AuthenticationConfiguration (`apiserver.config.k8s.io/v1`): its validation, and the mapping of a verified token's claims to a user.

mod file;
mod issuer;
mod mapping;
#[cfg(test)]
mod tests;

pub use file::{Anonymous, File, Issuer};
pub use mapping::Mapping;

use std::collections::BTreeSet;

const MAX_ISSUERS: usize = 64;
const API_VERSIONS: [&str; 3] = [
    "apiserver.config.k8s.io/v1",
    "apiserver.config.k8s.io/v1beta1",
    "apiserver.config.k8s.io/v1alpha1",
];

#[derive(Debug)]
pub struct Configuration {
    pub jwt: Vec<(Issuer, Mapping)>,
    pub anonymous: Option<Anonymous>,
}

impl Configuration {
    /// `reserved_issuers` are those of service account tokens. An error starts with the path of its field.
    pub fn compile(file: File, reserved_issuers: &[String]) -> Result<Self, String> {
        if !API_VERSIONS.contains(&file.api_version.as_str()) {
            return Err(format!("apiVersion: must be {}", API_VERSIONS[0]));
        }
        if file.kind != "AuthenticationConfiguration" {
            return Err("kind: must be AuthenticationConfiguration".to_owned());
        }
        if file.jwt.len() > MAX_ISSUERS {
            return Err(format!("jwt: must have at most {MAX_ISSUERS} items"));
        }
        if let Some(anonymous) = &file.anonymous
            && !anonymous.enabled
            && !anonymous.conditions.is_empty()
        {
            return Err(
                "anonymous.conditions: enabled should be set to true when conditions are defined"
                    .to_owned(),
            );
        }
        let (mut jwt, mut urls) = (Vec::new(), BTreeSet::new());
        for (index, authenticator) in file.jwt.into_iter().enumerate() {
            let at = |why: String| format!("jwt[{index}].{why}");
            let issuer = &authenticator.issuer;
            issuer::validate(issuer, reserved_issuers).map_err(at)?;
            for (field, url) in [
                ("url", &issuer.url),
                ("discoveryURL", &issuer.discovery_url),
            ] {
                if !url.is_empty() && !urls.insert((field, url.clone())) {
                    return Err(at(format!("issuer.{field}: duplicate value {url:?}")));
                }
            }
            let mapping = Mapping::compile(&authenticator).map_err(at)?;
            jwt.push((authenticator.issuer, mapping));
        }
        Ok(Self {
            jwt,
            anonymous: file.anonymous,
        })
    }
}
