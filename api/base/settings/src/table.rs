//! Every flag of `reckon server` with its class. A test of the command line fails for a flag that is missing here.
//!
//! The command line's arguments for the cluster's settings, the schema of ClusterSettings, the flags of a join and those of a recovery
//! bundle are all generated from these rows.

use crate::kind::Kind::{
    self, Age, Bool, Count, Days, Document, HostFile, List, Millis, OutputFile, Repeated, Seconds,
    Switch, Text,
};
use crate::setting::{Class, Flag, Section, Setting};
use crate::{parse, ranges};

macro_rules! table {
    (own: [$($own:expr,)*] $($section:ident { $($name:ident = $setting:expr;)* })*) => {
        $($(pub static $name: Setting = $setting.in_section(Section::$section);)*)*

        pub static FLAGS: &[Flag] = &[$($own,)* $($(Flag::of_cluster(&$name),)*)*];
    };
}

/// By its name without dashes.
pub fn flag(name: &str) -> Option<&'static Flag> {
    FLAGS.iter().find(|flag| flag.name == name)
}

/// The cluster's settings.
pub fn all() -> impl Iterator<Item = &'static Setting> + Clone {
    FLAGS.iter().filter_map(Flag::setting)
}

const fn machine(name: &'static str) -> Flag {
    Flag::new(name, Class::Machine)
}

const fn start(name: &'static str) -> Flag {
    Flag::new(name, Class::Start)
}

const fn setting(flag: &'static str, field: &'static str, kind: Kind) -> Setting {
    Setting::new(flag, field, kind)
}

const fn list(name: &'static str) -> Kind {
    let parse = parse::any;
    List { name, parse }
}

/// The longest of any duration, so that sums of milliseconds cannot overflow.
const MAX_S: u64 = 1 << 40;
const SECONDS: Kind = Seconds { min: 0, max: MAX_S };
const MILLIS: Kind = Millis { min: 0, max: MAX_S };
const VERSION: Kind = Text {
    name: "VERSION",
    parse: parse::review_version,
};
const HTTPS_URL: Kind = Text {
    name: "URL",
    parse: parse::https_url,
};
const POSITIVE: Kind = Count { name: "N", min: 1 };

const TOKEN_WEBHOOK: &[&str] = &["authentication-token-webhook-config-file"];
const FRONT_PROXY: &[&str] = &["requestheader-client-ca-file"];
const CONSOLE: &[&str] = &["console-oidc-issuer"];
const ACCESS_WEBHOOK: &[&str] = &["authorization-webhook-config-file"];
const LOG: &[&str] = &["audit-log-path"];
const AUDIT_WEBHOOK: &[&str] = &["audit-webhook-config-file"];

table! {
    own: [
        machine("name"),
        machine("data-dir"),
        machine("listen").saved(),
        machine("advertise"),
        machine("virtual-ip-interface").saved(),
        machine("pod-facing-ip").saved(),
        machine("manifests-dir").path().saved(),
        machine("ca"),
        machine("cert"),
        machine("key"),
        machine("ca-key"),
        // A recovery writes the key into `pki/`, and a joining server receives it.
        machine("secrets-key-file").path(),
        machine("kms-endpoint").saved(),
        // The cluster's retention is its policy. These two take precedence while their server leads.
        machine("history-retention").saved().printed(),
        machine("ephemeral-history-retention").saved().printed(),
        machine("disk-reserve").saved().printed(),
        machine("snapshot-log-bytes").saved().printed(),
        machine("snapshot-keep-entries").saved().printed(),
        machine("snapshot-keep-bytes").saved().printed(),
        machine("scrub-rate").saved().printed(),

        start("config"),
        start("init"),
        start("join"),
        start("token"),
        start("token-file"),
        start("initial-cluster"),
        start("inspect"),
        start("set-address"),
        start("recover-from-disk"),
        start("at"),
        start("accept-unreadable"),
        start("revision-gap"),
        start("even-if-fenced"),
        start("without-secrets"),
        start("output"),
        start("ignore-other-cluster"),
        start("no-controllers"),
        start("no-packing"),
        start("follow-parent"),
        start("log-level").saved(),
        start("log-format").saved(),
        start("manual-upgrade").printed(),
        start("max-level"),
    ]

    Archive {
        ARCHIVE = setting("archive", "archive", Text { name: "URL", parse: parse::any })
            .help("Continuously back up history to this URL, for point-in-time recovery: file:///DIR or s3://BUCKET/PREFIX. Credentials come \
                from each server's environment (AWS_ACCESS_KEY_ID, …); see 'reckon backup create --help'");
        ARCHIVE_RETENTION = setting("archive-retention", "archiveRetention", Age).requires(&["archive"])
            .help("Delete archived history that is older than this, such as 1y, as 'reckon backup expire' does [default: keep everything]");
    }

    Address {
        VIRTUAL_IP = setting("virtual-ip", "virtualIP", Text { name: "ADDRESS", parse: parse::virtual_ip }).or(parse::NO_VIRTUAL_IP)
            .help("A free address of the servers' subnet, which the leader holds and announces. Certificates and kubeconfigs use it");
        TLS_SAN = setting("tls-san", "tlsSANs", List { name: "NAME,…", parse: parse::certificate_name })
            .help("Additional DNS names or IP addresses (SANs) for the servers' certificates, such as a load balancer's");
    }

    Controllers {
        CLUSTER_CIDR = setting("cluster-cidr", "clusterCIDR", Text { name: "CIDR[,CIDR]", parse: ranges::cluster_cidr }).or(ranges::PODS).fixed()
            .help("The range for pod addresses, or an IPv4 and an IPv6 range; each node gets a /24 or a /64 of each, or with 'none' nothing. \
                'reckon up' skips ranges that this machine has routes for");
        SERVICE_CIDR = setting("service-cidr", "serviceCIDR", Text { name: "CIDR[,CIDR]", parse: ranges::service_cidr }).or(ranges::SERVICES).fixed()
            .help("The range for Service addresses, or an IPv4 and an IPv6 range. The first cannot be changed later. 'reckon up' skips ranges \
                that this machine has routes for");
        NODE_GRACE = setting("node-grace", "nodeGrace", SECONDS).or("40s")
            .help("How long a node may be unreachable before it is marked NotReady");
        NOT_READY_TOLERATION = setting("default-not-ready-toleration-seconds", "defaultNotReadyToleration", SECONDS).or("5m")
            .help("How long pods without their own toleration stay on a NotReady node before they are evicted");
        ELECTION_TIMEOUT = setting("election-timeout", "electionTimeout", Millis { min: 550, max: 1_500 }).or("550ms").at_restart()
            .help("How long a follower waits without hearing from the leader before it starts an election. Use at least three round trips \
                between servers. The heartbeat interval is derived from it. A number without a unit is milliseconds");
        NO_LOAD_BALANCER = setting("no-load-balancer", "noLoadBalancer", Switch)
            .help("Do not assign node addresses to LoadBalancer Services; leave them to another controller");
        NO_DEFAULT_STORAGE_CLASS = setting("no-default-storage-class", "noDefaultStorageClass", Switch)
            .help("Do not create the default StorageClass 'local', whose volumes are directories on the nodes");
        SIGNING_DURATION = setting("cluster-signing-duration", "clusterSigningDuration", Seconds { min: 600, max: MAX_S }).or("365d")
            .help("The longest lifetime of a certificate that is issued for a CertificateSigningRequest");
    }

    Admission {
        ADMISSION_CONFIG = setting("admission-control-config-file", "admissionControlConfig", Document)
            .help("An AdmissionConfiguration with Pod Security's defaults and exemptions, and the webhooks' credentials");
    }

    Audit {
        NO_ACCESS_HISTORY = setting("no-access-history", "noAccessHistory", Switch).at_restart()
            .help("Do not record reads of Secrets, exec, attach, port-forward and issued tokens in history");
        RECORD_EXEC_ARGUMENTS = setting("record-exec-arguments", "recordExecArguments", Switch).excludes(&["no-access-history"]).at_restart()
            .help("Record the arguments of exec commands in history. They may contain passwords, and are not encrypted");
        AUDIT_POLICY = setting("audit-policy-file", "auditPolicy", Document)
            .help("An audit.k8s.io/v1 Policy that chooses the requests to record [default: only refused requests]");
        AUDIT_LOG_PATH = setting("audit-log-path", "auditLogPath", OutputFile)
            .help("Append audit events to this file; '-' is standard output");
        AUDIT_LOG_MAX_SIZE = setting("audit-log-maxsize", "auditLogMaxSize", Count { name: "MIB", min: 1 }).or("100").requires(LOG)
            .help("Rotate the audit log at this size, in MiB");
        AUDIT_LOG_MAX_AGE = setting("audit-log-maxage", "auditLogMaxAge", Days).or("0").requires(LOG)
            .help("Rotate the audit log daily, and remove rotated files that are older than this, such as 90d or 6mo; 0 is no limit");
        AUDIT_LOG_MAX_BACKUP = setting("audit-log-maxbackup", "auditLogMaxBackup", Count { name: "N", min: 0 }).or("100").requires(LOG)
            .help("Keep this many rotated audit logs; 0 keeps all");
        AUDIT_WEBHOOK_FILE = setting("audit-webhook-config-file", "auditWebhookConfigFile", HostFile)
            .help("A kubeconfig that names a service to post audit events to");
        AUDIT_WEBHOOK_BUFFER = setting("audit-webhook-batch-buffer-size", "auditWebhookBatchBufferSize", POSITIVE).or("10000").requires(AUDIT_WEBHOOK)
            .help("Audit events that may wait for the webhook; further ones are dropped");
        AUDIT_WEBHOOK_BATCH = setting("audit-webhook-batch-max-size", "auditWebhookBatchMaxSize", POSITIVE).or("400").requires(AUDIT_WEBHOOK)
            .help("The most audit events in one request to the webhook");
        AUDIT_WEBHOOK_WAIT = setting("audit-webhook-batch-max-wait", "auditWebhookBatchMaxWait", MILLIS).or("1s").requires(AUDIT_WEBHOOK)
            .help("How long an audit event waits for its batch to fill");
        AUDIT_WEBHOOK_BACKOFF = setting("audit-webhook-initial-backoff", "auditWebhookInitialBackoff", MILLIS).or("10s").requires(AUDIT_WEBHOOK)
            .help("The wait before the first of four retries of a batch; it doubles each time");
    }

    Authentication {
        AUTHENTICATION_CONFIG = setting("authentication-config", "authenticationConfig", Document)
            .help("An AuthenticationConfiguration with OIDC issuers and the paths that anonymous requests may reach");
        BOOTSTRAP_TOKENS = setting("enable-bootstrap-token-auth", "enableBootstrapTokenAuth", Bool).or("true")
            .help("Accept the bootstrap tokens that are stored as Secrets in kube-system");
        TOKEN_WEBHOOK_FILE = setting("authentication-token-webhook-config-file", "authenticationTokenWebhookConfigFile", HostFile)
            .help("A kubeconfig that names a webhook, which is asked about bearer tokens that nothing else accepts");
        TOKEN_WEBHOOK_VERSION = setting("authentication-token-webhook-version", "authenticationTokenWebhookVersion", VERSION)
            .or("v1beta1").requires(TOKEN_WEBHOOK)
            .help("The version of the TokenReviews that the webhook gets: v1 or v1beta1");
        TOKEN_WEBHOOK_TTL = setting("authentication-token-webhook-cache-ttl", "authenticationTokenWebhookCacheTTL", SECONDS)
            .or("2m").requires(TOKEN_WEBHOOK)
            .help("How long the webhook's answers are cached");
        FRONT_PROXY_CA = setting("requestheader-client-ca-file", "requestheaderClientCAFile", HostFile).requires(&["requestheader-username-headers"])
            .help("The CA of an authenticating proxy, whose requests name their user in headers. It must not be the cluster's CA");
        FRONT_PROXY_NAMES = setting("requestheader-allowed-names", "requestheaderAllowedNames", list("NAMES")).requires(FRONT_PROXY)
            .help("The common names that the proxy's certificate may have [default: any]");
        USERNAME_HEADERS = setting("requestheader-username-headers", "requestheaderUsernameHeaders", list("HEADERS")).requires(FRONT_PROXY)
            .help("The headers in which the proxy names the user, such as X-Remote-User");
        UID_HEADERS = setting("requestheader-uid-headers", "requestheaderUIDHeaders", list("HEADERS")).requires(FRONT_PROXY)
            .help("The headers with the user's uid, such as X-Remote-Uid");
        GROUP_HEADERS = setting("requestheader-group-headers", "requestheaderGroupHeaders", list("HEADERS")).requires(FRONT_PROXY)
            .help("The headers with the user's groups, such as X-Remote-Group");
        EXTRA_HEADER_PREFIXES = setting("requestheader-extra-headers-prefix", "requestheaderExtraHeadersPrefix", list("PREFIXES")).requires(FRONT_PROXY)
            .help("The prefixes of the headers with the user's extra values, such as X-Remote-Extra-");
        CONSOLE_ISSUER = setting("console-oidc-issuer", "consoleOIDCIssuer", HTTPS_URL).requires(&["console-oidc-client-id", "authentication-config"])
            .help("The OIDC issuer at which the web console signs users in; --authentication-config must accept its ID tokens");
        CONSOLE_CLIENT_ID = setting("console-oidc-client-id", "consoleOIDCClientID", Text { name: "ID", parse: parse::any }).requires(CONSOLE)
            .help("The console's client id at that issuer, which must know the redirect URI https://SERVER/console/callback");
        CONSOLE_SECRET_FILE = setting("console-oidc-client-secret-file", "consoleOIDCClientSecretFile", HostFile).requires(CONSOLE)
            .help("A file with that client's secret, which stays on the server [default: a public client]");
        CONSOLE_SCOPES = setting("console-oidc-scopes", "consoleOIDCScopes", Text { name: "SCOPES", parse: parse::scopes }).requires(CONSOLE)
            .help("The scopes that the console asks for, separated by spaces [default: openid email profile, and groups if the issuer offers it]");
    }

    Authorization {
        AUTHORIZATION_CONFIG = setting("authorization-config", "authorizationConfig", Document)
            .excludes(&["authorization-mode", "authorization-webhook-config-file"])
            .help("An AuthorizationConfiguration with the authorizers in order");
        AUTHORIZATION_MODE = setting("authorization-mode", "authorizationMode", list("MODES"))
            .help("The authorizers in order: Node, RBAC, Webhook, AlwaysAllow, AlwaysDeny [default: Node,RBAC, and Webhook if it is configured]");
        ACCESS_WEBHOOK_FILE = setting("authorization-webhook-config-file", "authorizationWebhookConfigFile", HostFile)
            .help("A kubeconfig that names an authorization webhook");
        ACCESS_WEBHOOK_VERSION = setting("authorization-webhook-version", "authorizationWebhookVersion", VERSION).or("v1beta1").requires(ACCESS_WEBHOOK)
            .help("The version of SubjectAccessReview that the webhook is sent: v1 or v1beta1");
        AUTHORIZED_TTL = setting("authorization-webhook-cache-authorized-ttl", "authorizationWebhookCacheAuthorizedTTL", SECONDS)
            .or("5m").requires(ACCESS_WEBHOOK)
            .help("How long the webhook's allows are cached");
        UNAUTHORIZED_TTL = setting("authorization-webhook-cache-unauthorized-ttl", "authorizationWebhookCacheUnauthorizedTTL", SECONDS)
            .or("30s").requires(ACCESS_WEBHOOK)
            .help("How long the webhook's other answers are cached");
    }

    ServiceAccounts {
        TOKEN_ISSUER = setting("service-account-issuer", "serviceAccountIssuer", Repeated { name: "ISSUER", parse: parse::token_issuer })
            .or("https://kubernetes.default.svc.cluster.local")
            .help("The issuer of service account tokens. Of several, the first signs and all are accepted. OpenID discovery needs an https URL");
        API_AUDIENCES = setting("api-audiences", "apiAudiences", list("AUDIENCES"))
            .help("The audiences of the tokens that the API accepts [default: the issuers]");
        JWKS_URI = setting("service-account-jwks-uri", "serviceAccountJWKSURI", HTTPS_URL)
            .help("The URL of the public keys in the OpenID discovery document [default: /openid/v1/jwks below the issuer]");
        MAX_TOKEN_EXPIRATION = setting("service-account-max-token-expiration", "serviceAccountMaxTokenExpiration", Seconds { min: 3_600, max: 1 << 32 })
            .help("Shorten the lifetime of requested tokens to this; at least 1h [default: no limit]");
    }

    Outbound {
        PROXY_CLIENT_CERT = setting("proxy-client-cert-file", "proxyClientCertFile", HostFile)
            .requires(&["proxy-client-key-file", "requestheader-client-ca-file"])
            .help("The client certificate for extension API servers, signed by --requestheader-client-ca-file [default: one that the server makes]");
        PROXY_CLIENT_KEY = setting("proxy-client-key-file", "proxyClientKeyFile", HostFile).requires(&["proxy-client-cert-file"])
            .help("The key of --proxy-client-cert-file");
        KUBELET_CA = setting("kubelet-certificate-authority", "kubeletCertificateAuthority", HostFile)
            .help("The CA of the kubelets' serving certificates [default: the cluster's]");
        KUBELET_CLIENT_CERT = setting("kubelet-client-certificate", "kubeletClientCertificate", HostFile).requires(&["kubelet-client-key"])
            .help("The certificate that kubelets are shown [default: the server's own]");
        KUBELET_CLIENT_KEY = setting("kubelet-client-key", "kubeletClientKey", HostFile).requires(&["kubelet-client-certificate"])
            .help("The private key for --kubelet-client-certificate");
    }
}
