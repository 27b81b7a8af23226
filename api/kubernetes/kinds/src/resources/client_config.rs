//! Validates a WebhookClientConfig: the URL or Service at which a webhook is called, and its CA bundle.

use super::checks::Findings;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use types::json::text;
use types::names;
use x509_parser::pem::Pem;

const FORM: &str = "desired format: https://host[/path]";

/// Checks `url` and `service`. `path` is the config's own.
pub fn validate(config: &Value, path: &str, found: &mut Findings) {
    match (config["url"].as_str(), &config["service"]) {
        (Some(url), Value::Null) => validate_url(url, &format!("{path}.url"), found),
        (None, service @ Value::Object(_)) => {
            validate_service(service, &format!("{path}.service"), found)
        }
        _ => found.required(path, "exactly one of url or service is required"),
    }
}

/// True if a `caBundle` is absent, or holds at least one certificate.
pub fn is_valid_ca_bundle(bundle: &Value) -> bool {
    let pem = STANDARD.decode(text(bundle)).unwrap_or_default();
    let mut blocks = Pem::iter_from_buffer(&pem).map_while(Result::ok);
    text(bundle).is_empty()
        || blocks.any(|block| block.label == "CERTIFICATE" && block.parse_x509().is_ok())
}

fn validate_url(url: &str, path: &str, found: &mut Findings) {
    let (rest, fragment) = url.split_once('#').unwrap_or((url, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (scheme, rest) = rest.split_once("://").unwrap_or_default();
    let authority = rest.split('/').next().unwrap_or_default();
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    if let (false, Err(error)) = (host.is_empty(), url::Url::parse(url)) {
        return found.required(path, format!("url must be a valid URL: {error}; {FORM}"));
    }
    if !scheme.eq_ignore_ascii_case("https") {
        found.invalid(
            path,
            scheme,
            format!("'https' is the only allowed URL scheme; {FORM}"),
        );
    }
    if host.is_empty() {
        found.invalid(path, host, format!("host must be specified; {FORM}"));
    }
    for (part, what) in [
        (user, "user information is"),
        (fragment, "fragments are"),
        (query, "query parameters are"),
    ] {
        if !part.is_empty() {
            found.invalid(path, part, format!("{what} not permitted in the URL"));
        }
    }
}

fn validate_service(service: &Value, path: &str, found: &mut Findings) {
    for key in ["name", "namespace"] {
        if text(&service[key]).is_empty() {
            found.required(format!("{path}.{key}"), "");
        }
    }
    let port = service["port"].as_i64().unwrap_or_default();
    if !(1..=65535).contains(&port) {
        found.invalid(
            format!("{path}.port"),
            port,
            "port is not valid: must be between 1 and 65535, inclusive",
        );
    }
    let (at, url_path) = (format!("{path}.path"), text(&service["path"]));
    if matches!(url_path, "" | "/") {
        return;
    }
    if !url_path.starts_with('/') {
        found.invalid(&at, url_path, "must start with a '/'");
    }
    let segments = url_path.trim_prefix('/');
    let segments = segments.trim_suffix('/');
    // Each error repeats the whole path, so only the first bad segment is reported.
    for (index, segment) in segments.split('/').enumerate() {
        if segment.is_empty() {
            return found.invalid(at, url_path, format!("segment[{index}] may not be empty"));
        }
        if let Some(message) = names::subdomain(segment).first() {
            return found.invalid(at, url_path, format!("segment[{index}]: {message}"));
        }
    }
}
