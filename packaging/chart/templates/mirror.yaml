{{- $labels := dict "app.kubernetes.io/name" .Chart.Name "app.kubernetes.io/instance" .Release.Name | toJson }}
{{- /* After `helm upgrade --reuse-values`, a value that an earlier chart lacked is absent. */}}
{{- $webhook := (.Values.admissionWebhook).enabled }}
{{- $issuer := (.Values.oidc).issuer }}
{{- $secrets := dict }}
{{- if $webhook }}{{ $_ := set $secrets "webhook" (print .Release.Name "-webhook") }}{{ end }}
{{- with (.Values.oidc).existingSecret }}{{ $_ := set $secrets "oidc-client" . }}{{ end }}
{{- with .Values.tlsSecret }}{{ $_ := set $secrets "tls" . }}{{ end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec:
  selector: {{ $labels }}
  ports:
    - {name: https, port: 6490, appProtocol: https}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec:
  replicas: 1
  serviceName: {{ .Release.Name }}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      serviceAccountName: {{ .Release.Name }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        fsGroup: 65534
        # Otherwise each start would make the key files readable by the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: mirror
          image: {{ required "set image to where you have pushed Reckon's image" .Values.image | quote }}
          command: [reckon, mirror, --in-cluster, --delegate-auth, --data-dir=/data/mirror, "--listen=0.0.0.0:6490"]
          args:
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
            {{- if .Values.secretValues }}
            - --secret-values
            {{- end }}
            {{- if $webhook }}
            - --admission-webhook
            - --tls-sni-cert-key=/webhook/tls.crt,/webhook/tls.key
            {{- end }}
            {{- if .Values.tlsSecret }}
            - --tls-sni-cert-key=/tls/tls.crt,/tls/tls.key
            {{- end }}
            {{- if $issuer }}
            - --authentication-config=/oidc/authentication.json
            - {{ print "--console-oidc-issuer=" $issuer | quote }}
            - {{ print "--console-oidc-client-id=" .Values.oidc.clientId | quote }}
            {{- with .Values.oidc.scopes }}
            - {{ print "--console-oidc-scopes=" . | quote }}
            {{- end }}
            {{- if .Values.oidc.existingSecret }}
            - --console-oidc-client-secret-file=/oidc-client/client-secret
            {{- end }}
            {{- end }}
            - --tls-san={{ .Release.Name }}.{{ .Release.Namespace }}.svc
          env:
            - {name: KUBECONFIG, value: /data/mirror/admin.kubeconfig}
          envFrom: {{ toJson .Values.envFrom }}
          ports:
            - {name: https, containerPort: 6490}
          readinessProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            {{- range $name, $_ := $secrets }}
            - {name: {{ $name }}, mountPath: /{{ $name }}}
            {{- end }}
            {{- if $issuer }}
            - {name: oidc, mountPath: /oidc}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- range $name, $secret := $secrets }}
        - {name: {{ $name }}, secret: {secretName: {{ quote $secret }}}}
        {{- end }}
        {{- if $issuer }}
        - {name: oidc, configMap: {name: {{ .Release.Name }}-oidc}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
