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

resources:
  requests: {cpu: 100m, memory: 384Mi}
nodeSelector: {}
tolerations: []
