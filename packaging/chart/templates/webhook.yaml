{{- if (.Values.admissionWebhook).enabled }}
{{- if semverCompare "<1.28.0-0" .Capabilities.KubeVersion.Version }}
{{- fail "admissionWebhook needs Kubernetes 1.28 or later, because an earlier one would also send it tokens and Secrets" }}
{{- end }}
{{- $name := print .Release.Name "-webhook" }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
{{- $ca := genCA $name 3650 }}
{{- $pair := genSignedCert $name nil (list (printf "%s.%s.svc" $name .Release.Namespace)) 3650 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}}
type: kubernetes.io/tls
data: {{ toJson $data }}
---
# It has a name of its own, because the mirror chooses its certificate by the name.
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}}
spec:
  selector: {app.kubernetes.io/name: {{ .Chart.Name }}, app.kubernetes.io/instance: {{ quote .Release.Name }}}
  ports:
    - {name: https, port: 443, targetPort: 6490}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ .Release.Name }}.{{ .Release.Namespace }}
webhooks:
  - name: authors.mirror.reckon.dev
    admissionReviewVersions: [v1]
    failurePolicy: Ignore
    timeoutSeconds: 1
    sideEffects: NoneOnDryRun
    clientConfig:
      service: {namespace: {{ quote .Release.Namespace }}, name: {{ $name }}, path: /reckon/v1/source-admission}
      caBundle: {{ get $data "ca.crt" }}
    rules:
      - {apiGroups: ["*"], apiVersions: ["*"], operations: [CREATE, UPDATE, DELETE], resources: ["*", "*/scale", pods/eviction]}
    matchConditions:
      - name: no-dry-runs
        expression: "!request.dryRun"
      # A TokenReview has a token.
      - name: no-leases-events-or-reviews
        expression: >-
          !(request.resource.group in ['coordination.k8s.io', 'events.k8s.io', 'authentication.k8s.io', 'authorization.k8s.io'])
          && !(request.resource.group == '' && request.resource.resource == 'events')
      {{- if not .Values.admissionWebhook.secrets }}
      - name: no-secrets
        expression: "!(request.resource.group == '' && request.resource.resource == 'secrets')"
      {{- end }}
{{- end }}
