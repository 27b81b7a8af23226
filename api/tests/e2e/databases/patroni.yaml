# Two Patroni members with asynchronous replication. Their leader lock and their configuration are in Endpoints.
apiVersion: v1
kind: ServiceAccount
metadata: {name: patroni}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: patroni}
rules:
- {apiGroups: [""], resources: [endpoints, pods, services], verbs: [get, list, watch, create, patch, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: patroni}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: patroni}
subjects: [{kind: ServiceAccount, name: patroni}]
---
# The leader writes its own address into this Service's Endpoints.
apiVersion: v1
kind: Service
metadata: {name: pg}
spec:
  ports: [{port: 5432}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: patroni}
data:
  patroni.yaml: |
    scope: pg
    kubernetes: {namespace: db, labels: {app: pg}, use_endpoints: true}
    restapi: {listen: "0.0.0.0:8008"}
    bootstrap:
      dcs: {loop_wait: 2, postgresql: {use_pg_rewind: true}}
    postgresql:
      listen: 0.0.0.0:5432
      data_dir: /data/postgres
      parameters: {unix_socket_directories: /tmp}
      basebackup: {checkpoint: fast}
      authentication: {superuser: {username: postgres}, replication: {username: replicator}}
      pg_hba: [local all all trust, host all all all trust, host replication all all trust]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: pg}
spec:
  replicas: 2
  selector:
    matchLabels: {app: pg}
  template:
    metadata:
      labels: {app: pg, cluster-name: pg}
    spec:
      serviceAccountName: patroni
      securityContext: {runAsUser: 70, runAsGroup: 70}
      terminationGracePeriodSeconds: 1
      containers:
      - name: patroni
        image: reckon.local/patroni:1
        imagePullPolicy: Never
        env:
        - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: PATRONI_KUBERNETES_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):8008"}
        - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):5432"}
        readinessProbe: {httpGet: {path: /readiness, port: 8008}, periodSeconds: 1, timeoutSeconds: 5}
        volumeMounts: [{name: data, mountPath: /data}, {name: config, mountPath: /config}]
      volumes: [{name: config, configMap: {name: patroni}}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
# Inserts through the Service, and prints the id of each acknowledged row. Like a pool, it keeps a connection for many rows.
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: client
    image: reckon.local/patroni:1
    imagePullPolicy: Never
    env: [{name: PGCONNECT_TIMEOUT, value: "2"}]
    command:
    - sh
    - -c
    - |
      while sleep 0.2; do
        while echo 'insert into log values (gen_random_uuid()) returning id;'; do sleep 0.02; done |
          psql --host pg --username postgres --set ON_ERROR_STOP=1 -qAt 2>/dev/null
      done
