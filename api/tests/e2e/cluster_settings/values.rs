//! A value for every setting of the table that is not its default. A new setting needs a row here.

use serde_json::{Value, json};
use settings::{Settings, table};

use super::effects::{AUDIT_LOG, audit_policy, pod_security};
use super::servers::LONG_TIMEOUT;
use super::services::{CLIENT_ID, Services, WEBHOOK_FILE};
use crate::five_hosts::install::VIRTUAL_IP;

const CONFIG_VERSION: &str = "apiserver.config.k8s.io/v1";

/// What differs from run to run.
pub struct Places {
    /// The directory of each host's own files.
    pub etc: String,
    pub archive: String,
    pub issuer: String,
    /// In PEM.
    pub issuer_ca: String,
}

impl Places {
    fn file(&self, name: &str) -> Value {
        json!(format!("{}/{name}", self.etc.trim_end_matches('/')))
    }
}

/// The names and contents of the files that the values refer to.
pub fn credential_files(services: &Services) -> [(&'static str, String); 5] {
    let (certificate, key) = services.client_certificate("front-proxy");
    [
        (WEBHOOK_FILE, services.kubeconfig()),
        ("ca.crt", services.ca_pem()),
        ("client.crt", certificate),
        ("client.key", key),
        ("client-secret", "sample".to_owned()),
    ]
}

/// Two specs, because some settings exclude each other. Fails unless they have every setting between them.
pub fn specs(places: &Places) -> [Value; 2] {
    let specs = [most(places), alternatives(places)];
    let read = specs.each_ref().map(|spec| Settings::read(spec).0);
    assert_eq!(json!(read), json!(specs), "a field or a value is invalid");

    let defaults = Settings::default();
    let is_covered = |setting: &settings::Setting| {
        let mut values = read.iter().map(|it| it.effective(setting));
        values.any(|it| it != defaults.effective(setting))
    };
    let missing = Vec::from_iter(table::all().filter(|it| !is_covered(it)).map(|it| it.field));
    assert!(missing.is_empty(), "these need a value: {missing:?}");
    specs
}

fn most(places: &Places) -> Value {
    let issuer = json!({"url": places.issuer, "audiences": [CLIENT_ID], "certificateAuthority": places.issuer_ca});
    let jwt = json!({"issuer": issuer, "claimMappings": {"username": {"claim": "sub", "prefix": "oidc:"}}});
    let authentication =
        json!({"apiVersion": CONFIG_VERSION, "kind": "AuthenticationConfiguration", "jwt": [jwt]});

    #[rustfmt::skip]
    let rows = [
        ("archive", json!(places.archive)),
        ("archiveRetention", json!("400d")),

        ("virtualIP", json!(VIRTUAL_IP)),
        ("tlsSANs", json!(["api.example.test"])),

        ("clusterCIDR", json!("10.60.0.0/16")),
        ("serviceCIDR", json!("10.97.0.0/16")),
        ("nodeGrace", json!("50s")),
        ("defaultNotReadyToleration", json!("2m")),
        ("electionTimeout", json!(LONG_TIMEOUT)),
        ("noLoadBalancer", json!(true)),
        ("noDefaultStorageClass", json!(true)),
        ("clusterSigningDuration", json!("30d")),

        ("admissionControlConfig", pod_security()),

        ("recordExecArguments", json!(true)),
        ("auditPolicy", audit_policy()),
        ("auditLogPath", places.file(AUDIT_LOG)),
        ("auditLogMaxSize", json!(50)),
        ("auditLogMaxAge", json!("30d")),
        ("auditLogMaxBackup", json!(7)),
        ("auditWebhookConfigFile", places.file(WEBHOOK_FILE)),
        ("auditWebhookBatchBufferSize", json!(500)),
        ("auditWebhookBatchMaxSize", json!(50)),
        ("auditWebhookBatchMaxWait", json!("200ms")),
        ("auditWebhookInitialBackoff", json!("2s")),

        ("authenticationConfig", authentication),
        ("enableBootstrapTokenAuth", json!(false)),
        ("authenticationTokenWebhookConfigFile", places.file(WEBHOOK_FILE)),
        ("authenticationTokenWebhookVersion", json!("v1")),
        ("authenticationTokenWebhookCacheTTL", json!("1m")),
        ("requestheaderClientCAFile", places.file("ca.crt")),
        ("requestheaderAllowedNames", json!(["front-proxy"])),
        ("requestheaderUsernameHeaders", json!(["X-Remote-User"])),
        ("requestheaderUIDHeaders", json!(["X-Remote-Uid"])),
        ("requestheaderGroupHeaders", json!(["X-Remote-Group"])),
        ("requestheaderExtraHeadersPrefix", json!(["X-Remote-Extra-"])),
        ("consoleOIDCIssuer", json!(places.issuer)),
        ("consoleOIDCClientID", json!(CLIENT_ID)),
        ("consoleOIDCClientSecretFile", places.file("client-secret")),
        ("consoleOIDCScopes", json!("openid email")),

        ("authorizationMode", json!(["Node", "RBAC", "Webhook"])),
        ("authorizationWebhookConfigFile", places.file(WEBHOOK_FILE)),
        ("authorizationWebhookVersion", json!("v1")),
        ("authorizationWebhookCacheAuthorizedTTL", json!("1m")),
        ("authorizationWebhookCacheUnauthorizedTTL", json!("10s")),

        ("serviceAccountIssuer", json!(["https://new.example.test", "https://old.example.test"])),
        ("apiAudiences", json!(["api", "other"])),
        ("serviceAccountJWKSURI", json!("https://new.example.test/keys")),
        ("serviceAccountMaxTokenExpiration", json!("2h")),

        ("proxyClientCertFile", places.file("client.crt")),
        ("proxyClientKeyFile", places.file("client.key")),
        ("kubeletCertificateAuthority", places.file("ca.crt")),
        ("kubeletClientCertificate", places.file("client.crt")),
        ("kubeletClientKey", places.file("client.key")),
    ];
    Value::from_iter(rows)
}

/// The settings that those of [`most`] exclude, and the three that a replacement and a recovery need.
fn alternatives(places: &Places) -> Value {
    let webhook = json!({
        "timeout": "5s", "subjectAccessReviewVersion": "v1", "failurePolicy": "NoOpinion",
        "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": places.file(WEBHOOK_FILE)},
    });
    let authorizers = json!([
        {"type": "Node", "name": "node"}, {"type": "RBAC", "name": "rbac"}, {"type": "Webhook", "name": "webhook", "webhook": webhook},
    ]);

    json!({
        "archive": places.archive, "virtualIP": VIRTUAL_IP, "electionTimeout": LONG_TIMEOUT, "noAccessHistory": true,
        "authorizationConfig": {"apiVersion": CONFIG_VERSION, "kind": "AuthorizationConfiguration", "authorizers": authorizers},
    })
}

/// So that a setting without a value fails in the quick tier too.
#[test]
fn every_setting_has_a_value_to_test() {
    specs(&Places {
        etc: "/etc/reckon".to_owned(),
        archive: "file:///srv/backups".to_owned(),
        issuer: "https://issuer.example.test".to_owned(),
        issuer_ca: String::new(),
    });
}
