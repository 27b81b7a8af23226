# These replace kube-prometheus' ServiceMonitors of the same names. The scheduler and the controllers run inside the servers, so each job
# scrapes the servers and keeps its own series. See docs/operate/monitoring.md.
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: kube-scheduler, namespace: monitoring}
spec:
  namespaceSelector: {matchNames: [default]}
  selector:
    matchLabels: {component: apiserver, provider: kubernetes}
  endpoints:
  - port: https
    scheme: https
    interval: 30s
    bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
    tlsConfig: {caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt, serverName: kubernetes}
    relabelings: [{targetLabel: job, replacement: kube-scheduler}]
    metricRelabelings: [{sourceLabels: [__name__], action: keep, regex: "(scheduler|process)_.*"}]
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: kube-controller-manager, namespace: monitoring}
spec:
  namespaceSelector: {matchNames: [default]}
  selector:
    matchLabels: {component: apiserver, provider: kubernetes}
  endpoints:
  - port: https
    scheme: https
    interval: 30s
    bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
    tlsConfig: {caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt, serverName: kubernetes}
    relabelings: [{targetLabel: job, replacement: kube-controller-manager}]
    metricRelabelings: [{sourceLabels: [__name__], action: keep, regex: "(workqueue|job_controller|cronjob_controller|node_collector|process)_.*"}]
