# PostgreSQL as a non-root user, on a volume of the default StorageClass. Run build-image first.
apiVersion: v1
kind: Secret
metadata:
  name: postgres
stringData:
  password: change-me
---
apiVersion: v1
kind: Service
metadata:
  name: postgres
spec:
  clusterIP: None
  selector: {app: postgres}
  ports: [{port: 5432}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: postgres
spec:
  serviceName: postgres
  selector:
    matchLabels: {app: postgres}
  template:
    metadata:
      labels: {app: postgres}
    spec:
      securityContext:
        runAsUser: 70
        runAsGroup: 70
        fsGroup: 70
        # PostgreSQL refuses a data directory that its group can write to, which the default policy would make it at the second start.
        fsGroupChangePolicy: OnRootMismatch
      containers:
      - name: postgres
        image: reckon.local/postgres:1
        env:
        - {name: PGDATA, value: /data/postgres}
        - name: POSTGRES_PASSWORD
          valueFrom:
            secretKeyRef: {name: postgres, key: password}
        ports: [{containerPort: 5432}]
        readinessProbe:
          exec: {command: [pg_isready]}
          periodSeconds: 2
          timeoutSeconds: 5
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 1Gi}
