# Required: where you have pushed the image of `make package`.
image: ""
imagePullSecrets: []

# The volume outlives the release. History is kept within half of it.
storage:
  size: 20Gi
  # Empty for the default class.
  className: ""

# Record the values of Secrets, encrypted with a key on the volume.
secretValues: false
# Further flags of `reckon mirror`, such as --history-retention=30d or --archive=s3://BUCKET/PREFIX.
extraArgs: []
# For the archive's credentials.
envFrom: []
serviceAccountAnnotations: {}

# These may read the history of the objects that they may read, run plans, and get a restore's manifests.
users:
  - {kind: Group, name: "system:authenticated"}

# Learns who makes each change, through an admission webhook that always allows. While the mirror is down, a write waits up to 1 s.
admissionWebhook:
  enabled: false
  # Also send it writes of Secrets, with their values, which it does not keep.
  secrets: false

# Signs users in to the console. Register a client with the redirect URI https://HOST/console/callback.
oidc:
  issuer: ""
  clientId: ""
  # A Secret whose key client-secret has the client's secret. Empty for a public client.
  existingSecret: ""
  # Empty for "openid email profile", and "groups" if the issuer offers it.
  scopes: ""
  # The issuer's CA as PEM. Empty for the system's.
  certificateAuthority: ""
  # As in an AuthenticationConfiguration. Users have the rights that these names have in the cluster.
  claimMappings:
    username: {claim: email, prefix: ""}
    groups: {claim: groups, prefix: "oidc:"}

# A Secret of the type kubernetes.io/tls. The mirror and the Ingress show its certificate.
tlsSecret: ""

ingress:
  # Empty for no Ingress.
  host: ""
  className: ""
  # The controller must speak HTTPS to the mirror.
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS

resources:
  requests: {cpu: 100m, memory: 384Mi}
nodeSelector: {}
tolerations: []
