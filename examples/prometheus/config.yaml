global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
# Each server, found among the endpoints of the Service default/kubernetes. The alerts expect this job's name.
- job_name: reckon
  scheme: https
  tls_config:
    ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
    server_name: kubernetes.default.svc
  authorization: &token
    credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token
  kubernetes_sd_configs: [{role: endpoints, namespaces: {names: [default]}}]
  relabel_configs:
  - {source_labels: [__meta_kubernetes_service_name], action: keep, regex: kubernetes}

# Each node's agent, on port 10250.
- job_name: nodes
  scheme: https
  tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
  authorization: *token
  kubernetes_sd_configs: [{role: node}]

# The CPU and memory of nodes, pods and containers.
- job_name: node-resources
  scheme: https
  metrics_path: /metrics/resource
  tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
  authorization: *token
  kubernetes_sd_configs: [{role: node}]

# Running pods with the annotations prometheus.io/scrape: "true" and prometheus.io/port.
- job_name: pods
  kubernetes_sd_configs: [{role: pod}]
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
