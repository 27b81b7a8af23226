# Each hook leaves a ConfigMap of its name, which needs no controller to complete.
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
