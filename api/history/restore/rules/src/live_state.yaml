# What undo and restore leave as it is. docs/reference/restore.md describes the format, and how to add entries.
objects:
  - why: it is a lock
    resources: [coordination.k8s.io/leases]
    has: [/spec/holderIdentity]
    holder: /spec/holderIdentity
  # The leader election of client-go, and of the Java and Python clients.
  - why: it is a lock
    has: [/metadata/annotations/control-plane.alpha.kubernetes.io~1leader]
    holder: /metadata/annotations/control-plane.alpha.kubernetes.io~1leader
  # Patroni removes `leader` when it releases its lock, and keeps the others.
  - why: it is a lock
    has: [/metadata/annotations/leader, /metadata/annotations/renewTime, /metadata/annotations/acquireTime, /metadata/annotations/ttl]
    atLeast: 2
    holder: /metadata/annotations/leader
  - why: Patroni keeps its cluster's state there
    resources: [configmaps, endpoints, services]
    manager: Patroni
    nameSuffixes: [-config, -failover, -failsafe, -sync]
  - why: Patroni keeps a member's role there
    resources: [pods]
    manager: Patroni
    fields: [/metadata/annotations/status, /metadata/labels/role, /metadata/labels/spilo-role]
  - why: kopf records there what it has handled
    fields: [/metadata/annotations/kopf.zalando.org~1last-handled-configuration, /metadata/annotations/kopf.zalando.org~1touch-dummy]
  - why: Argo CD records a running sync there
    resources: [argoproj.io/applications]
    fields: [/operation, /metadata/annotations/argocd.argoproj.io~1refresh]
  - why: a driver's attacher holds the volume by a finalizer
    resources: [persistentvolumes]
    manager: csi-attacher
    fields: [/metadata/finalizers]
  - why: Kueue may have given its quota to another workload
    resources: [kueue.x-k8s.io/workloads]
    withoutStatus: true
autoscalers:
  - resource: autoscaling/horizontalpodautoscalers
    target: /spec/scaleTargetRef
deploymentTools:
  - Helm
  - Terraform
  - argocd-application-controller
  - argocd-applicationset-controller
  - argocd-controller
  - configsync.gke.io
  - fleetagent
  - helm
  - helm-controller
  - kapp
  - kluctl
  - kustomize-controller
  - pulumi-kubernetes
  - werf
