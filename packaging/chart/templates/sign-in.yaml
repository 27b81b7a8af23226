{{- if (.Values.oidc).issuer }}
{{- $oidc := .Values.oidc }}
{{- $issuer := dict "url" $oidc.issuer "audiences" (list (required "set oidc.clientId" $oidc.clientId)) "certificateAuthority" $oidc.certificateAuthority }}
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Release.Name }}-oidc}
data:
  authentication.json: |
    {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
     "jwt": [{"issuer": {{ toJson $issuer }}, "claimMappings": {{ toJson $oidc.claimMappings }}}]}
{{- end }}
{{- if (.Values.ingress).host }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .Release.Name }}
  annotations: {{ toJson .Values.ingress.annotations }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - {hosts: [{{ quote .Values.ingress.host }}], secretName: {{ .Values.tlsSecret | default "" | quote }}}
  rules:
    - host: {{ quote .Values.ingress.host }}
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: {{ .Release.Name }}, port: {name: https}}}}
{{- end }}
