//! Settings of the object stores, from the environment.
//!
//! object_store also accepts its keys without a prefix, so an unrelated `BASE_URL` or `ENDPOINT` would send a backup, and
//! the credentials, elsewhere. Only the store's own variables are passed on, as object_store does itself for S3.

use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use outbound::proxy;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;
use url::Url;

use super::profile::Profile;
use super::transfer_timeout::Connector;

/// For how long a failed request to S3 is retried: several times the 30 s after which one that hangs fails.
pub(super) const RETRY: Duration = Duration::from_secs(120);

pub(super) struct Bucket {
    pub store: Arc<dyn ObjectStore>,
    pub pages: Pages,
    pub prefix: Path,
}

pub(super) trait PagedStore: PaginatedListStore + std::fmt::Debug {}
impl<S: PaginatedListStore + std::fmt::Debug> PagedStore for S {}
pub(super) type Pages = Arc<dyn PagedStore>;

fn bucket(store: impl ObjectStore + PaginatedListStore, prefix: Path) -> Bucket {
    let store = Arc::new(store);
    Bucket {
        pages: store.clone(),
        store,
        prefix,
    }
}

/// The store of an `s3`, `gs` or `az` URL.
pub(super) fn open(
    url: &Url,
    environment: impl Iterator<Item = (OsString, OsString)>,
) -> object_store::Result<Bucket> {
    let mut settings = BTreeMap::from_iter(settings(url.scheme(), environment));
    check_plain_http(&settings)?;
    // A bucket with Object Lock refuses an upload without a checksum.
    let checksum = "aws_checksum_algorithm";
    if settings
        .entry(checksum.to_owned())
        .or_insert("sha256".to_owned())
        == "none"
    {
        settings.remove(checksum);
    }
    let has = |names: &[&str]| names.iter().any(|name| settings.contains_key(*name));
    // The builders share no trait.
    macro_rules! configured {
        ($builder:ty) => {{
            let known = settings
                .iter()
                .filter_map(|(key, value)| Some((key.parse().ok()?, value)));
            let builder = known.fold(<$builder>::new(), |it, (key, value)| {
                it.with_config(key, value)
            });
            if has(&["aws_timeout", "azure_timeout", "google_timeout"]) {
                builder.with_url(url.as_str())
            } else {
                builder
                    .with_url(url.as_str())
                    .with_http_connector(Connector)
            }
        }};
    }
    Ok(match url.scheme() {
        "gs" => bucket(
            configured!(GoogleCloudStorageBuilder).build()?,
            Path::from_url_path(url.path())?,
        ),
        "az" => bucket(
            configured!(MicrosoftAzureBuilder).build()?,
            Path::from_url_path(url.path())?,
        ),
        _ => {
            let mut s3 = with_proxy_exceptions(configured!(AmazonS3Builder), proxy::variable);
            if has(&["aws_profile"])
                && !has(&["aws_access_key_id"])
                && let Some(profile) = Profile::find()
            {
                s3 = s3.with_credentials(Arc::new(profile));
            }
            let retry = RetryConfig {
                retry_timeout: RETRY,
                ..RetryConfig::default()
            };
            // This encodes the URL's path a second time. Existing archives lie under such prefixes.
            bucket(s3.with_retry(retry).build()?, Path::from(url.path()))
        }
    })
}

/// object_store would only say "builder error".
fn check_plain_http(settings: &BTreeMap<String, String>) -> object_store::Result<()> {
    let endpoints = [
        "aws_endpoint",
        "aws_endpoint_url",
        "aws_endpoint_url_s3",
        "azure_endpoint",
        "azure_storage_endpoint",
    ];
    let plain = endpoints.into_iter().find(|name| {
        settings
            .get(*name)
            .is_some_and(|it| it.starts_with("http://"))
    });
    let is_allowed = settings
        .keys()
        .any(|name| name.ends_with("_allow_http") || name.ends_with("_use_emulator"));
    let Some(name) = plain.filter(|_| !is_allowed).map(str::to_ascii_uppercase) else {
        return Ok(());
    };
    let store = if name.starts_with("AWS") {
        "AWS"
    } else {
        "AZURE"
    };
    let source = format!("{name} has no TLS; use https://, or set {store}_ALLOW_HTTP=true").into();
    Err(object_store::Error::Generic { store, source })
}

/// The store's own variables, with their names in lower case.
fn settings(
    scheme: &str,
    environment: impl Iterator<Item = (OsString, OsString)>,
) -> Vec<(String, String)> {
    let is_own = |name: &str| match scheme {
        "s3" => name.starts_with("AWS_"),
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
fn with_proxy_exceptions(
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
