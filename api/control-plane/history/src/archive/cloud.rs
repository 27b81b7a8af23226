//! Settings of the object stores, from the environment.
//!
//! object_store also accepts its keys without a prefix, so an unrelated `BASE_URL` or `ENDPOINT` would send a backup, and
//! the credentials, elsewhere. Only the store's own variables are passed on, as object_store does itself for S3.

use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use outbound::proxy;
use std::ffi::OsString;

/// The settings for a `gs` or `az` URL, as `object_store::parse_url_opts` takes them.
pub(super) fn settings(
    scheme: &str,
    environment: impl Iterator<Item = (OsString, OsString)>,
) -> Vec<(String, String)> {
    let is_own = |name: &str| match scheme {
        "gs" => name.starts_with("GOOGLE_"),
        // Azure's platform sets IDENTITY_ENDPOINT for managed identities.
        "az" => name.starts_with("AZURE_") || name == "IDENTITY_ENDPOINT",
        _ => false,
    };
    environment
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| is_own(name))
        .map(|(name, value)| (name.to_ascii_lowercase(), value))
        .collect()
}

/// object_store follows the proxy variables by itself, but would also send an S3 server inside the cluster through the proxy.
pub(super) fn with_proxy_exceptions(
    s3: AmazonS3Builder,
    variable: fn(&str) -> Option<String>,
) -> AmazonS3Builder {
    let exceptions = proxy::exceptions();
    let endpoint = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint]
        .iter()
        .find_map(|key| s3.get_config_value(key)?.parse().ok());
    let is_direct = endpoint.is_some_and(|url| proxy::is_excepted(&url, &exceptions));
    let chosen = s3.get_config_value(&AmazonS3ConfigKey::Client(ClientConfigKey::ProxyUrl));
    match ["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY"]
        .into_iter()
        .find_map(variable)
    {
        Some(url) if is_direct && chosen.is_none() => {
            s3.with_proxy_url(url).with_proxy_excludes(exceptions)
        }
        _ => s3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::ffi::OsStringExt;

    #[test]
    fn an_s3_server_in_the_cluster_is_not_proxied() {
        for (endpoint, expected) in [
            ("http://minio.backup.svc:9000", true),
            ("https://s3.example.com", false),
        ] {
            let s3 = AmazonS3Builder::new().with_endpoint(endpoint);
            let s3 = with_proxy_exceptions(s3, |_| Some("http://proxy.test".to_owned()));
            let excluded =
                s3.get_config_value(&AmazonS3ConfigKey::Client(ClientConfigKey::ProxyExcludes));
            assert_eq!(
                excluded.is_some_and(|list| list.contains(".svc")),
                expected,
                "{endpoint}"
            );
        }
    }

    #[test]
    fn a_store_gets_only_its_own_variables() {
        let names = "BASE_URL ENDPOINT TOKEN ACCESS_KEY CLIENT_ID TIMEOUT PROXY_URL SERVICE_ACCOUNT AWS_ENDPOINT google_base_url \
            GOOGLE_SERVICE_ACCOUNT GOOGLE_BASE_URL AZURE_STORAGE_ACCOUNT_NAME AZURE_ENDPOINT IDENTITY_ENDPOINT";
        for (scheme, expected) in [
            ("gs", "google_service_account google_base_url"),
            (
                "az",
                "azure_storage_account_name azure_endpoint identity_endpoint",
            ),
        ] {
            let not_unicode = (OsString::from_vec(vec![0xff]), OsString::from("x"));
            let environment = names
                .split_whitespace()
                .map(|name| (OsString::from(name), OsString::from("x")));
            let found = settings(scheme, environment.chain([not_unicode]));
            let found: Vec<&str> = found.iter().map(|(name, _)| name.as_str()).collect();
            assert_eq!(found.join(" "), expected);
        }
    }
}
