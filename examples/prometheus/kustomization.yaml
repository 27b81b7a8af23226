# Prometheus, which discovers and scrapes the cluster that it runs in. `build-image` makes the image.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: monitoring
resources: [prometheus.yaml]
configMapGenerator:
- name: prometheus
  files: [config.yaml, alerts.yaml]
