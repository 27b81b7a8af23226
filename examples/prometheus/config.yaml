# `discover` writes the files of targets. If your Prometheus has Kubernetes discovery, as the project's own builds do, replace each
# file_sd_configs by the line above it.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
# Each server, found among the endpoints of the Service default/kubernetes. The alerts expect this job's name.
- job_name: reckon
  scheme: https
  tls_config: &tls
    ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
    server_name: kubernetes.default.svc
  authorization: &token
    credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token
  # kubernetes_sd_configs: [{role: endpointslice, namespaces: {names: [default]}}]
  file_sd_configs: [{files: [/targets/servers.json]}]
  relabel_configs:
  - {source_labels: [__meta_kubernetes_service_name], action: keep, regex: kubernetes}

# Each node's agent, through the node proxy.
- job_name: nodes
  scheme: https
  tls_config: *tls
  authorization: *token
  # kubernetes_sd_configs: [{role: node}]
  file_sd_configs: [{files: [/targets/nodes.json]}]
  relabel_configs:
  - {target_label: __address__, replacement: "kubernetes.default.svc:443"}
  - {source_labels: [__meta_kubernetes_node_name], target_label: __metrics_path__, replacement: /api/v1/nodes/$1/proxy/metrics}

# The CPU and memory of nodes, pods and containers.
- job_name: node-resources
  scheme: https
  tls_config: *tls
  authorization: *token
  # kubernetes_sd_configs: [{role: node}]
  file_sd_configs: [{files: [/targets/nodes.json]}]
  relabel_configs:
  - {target_label: __address__, replacement: "kubernetes.default.svc:443"}
  - {source_labels: [__meta_kubernetes_node_name], target_label: __metrics_path__, replacement: /api/v1/nodes/$1/proxy/metrics/resource}

# Running pods with the annotations prometheus.io/scrape: "true" and prometheus.io/port.
- job_name: pods
  # kubernetes_sd_configs: [{role: pod}]
  file_sd_configs: [{files: [/targets/pods.json]}]
  relabel_configs:
  - source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape, __meta_kubernetes_pod_phase]
    action: keep
    regex: true;Running
  - source_labels: [__address__, __meta_kubernetes_pod_annotation_prometheus_io_port]
    regex: '(\[.+\]|[^:]+)(?::\d+)?;(\d+)'
    target_label: __address__
    replacement: $1:$2
  - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
  - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
