# Each hook leaves a ConfigMap of its name.
{{- range list "pre-install" "post-install" "pre-upgrade" "post-upgrade" "pre-rollback" "post-rollback" "pre-delete" "post-delete" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ . }}
  labels: {hook: kept}
  annotations: {helm.sh/hook: {{ . }}}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: temporary
  labels: {hook: temporary}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: hook-succeeded
---
# helm waits until this Job is complete. The annotation makes its pod end on a simulated node.
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  labels: {hook: job}
  annotations: {helm.sh/hook: pre-install}
spec:
  template:
    metadata:
      annotations: {reckon.dev/simulated-seconds: "0"}
    spec:
      restartPolicy: Never
      containers:
      - {name: migrate, image: "reckon.local/web:1"}
