{{- $name := printf "%s:%s" .Release.Namespace .Release.Name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}
  annotations: {{ toJson .Values.serviceAccountAnnotations }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
rules:
  # Not `get`, which on `nodes/proxy` would allow running commands in pods.
  - {apiGroups: ["*"], resources: ["*"], verbs: [list, watch]}
  - {apiGroups: ["", apiextensions.k8s.io, networking.k8s.io], resources: [namespaces, services, customresourcedefinitions, servicecidrs], verbs: [get]}
  - {apiGroups: [authentication.k8s.io, authorization.k8s.io], resources: [tokenreviews, subjectaccessreviews], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $name }}}
subjects:
  - {kind: ServiceAccount, namespace: {{ quote .Release.Namespace }}, name: {{ quote .Release.Name }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}:user
rules:
  # The mirror also authorizes each object that these routes show.
  - {apiGroups: [reckon.dev], resources: [history], verbs: [get]}
  - {apiGroups: [reckon.dev], resources: [plans, restores], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}:user
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "{{ $name }}:user"}
subjects: {{ toJson .Values.users }}
