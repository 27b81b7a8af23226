apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      containers:
      - {name: web, image: "reckon.local/web:1"}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80}]
---
apiVersion: helm.example.com/v1
kind: Berth
metadata: {name: north}
spec:
  length: {{ .Values.length }}
{{- if .Values.banner }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: banner}
data:
  discovered: {{ .Capabilities.APIVersions.Has "helm.example.com/v1/Berth" | quote }}
{{- end }}
