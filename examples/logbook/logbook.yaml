# A ship's logbook: web servers that keep their entries in Redis, which they find by its Service's DNS name.
# `build-images` makes the images.
apiVersion: v1
kind: Service
metadata:
  name: redis
spec:
  selector: {app: redis}
  ports: [{port: 6379}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: redis
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
    spec:
      securityContext: {runAsUser: 65534, runAsGroup: 65534}
      containers:
      - name: redis
        image: reckon.local/redis:1
        imagePullPolicy: Never
        command: [redis-server, --dir, /data, --appendonly, "yes", --protected-mode, "no"]
        ports: [{containerPort: 6379}]
        readinessProbe:
          tcpSocket: {port: 6379}
          periodSeconds: 1
        volumeMounts: [{name: data, mountPath: /data}]
      # The entries outlive a restart of the container, but not the pod.
      volumes: [{name: data, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata:
  name: logbook
spec:
  type: NodePort
  selector: {app: logbook}
  ports: [{port: 80, targetPort: http}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: logbook
spec:
  replicas: 3
  selector:
    matchLabels: {app: logbook}
  template:
    metadata:
      labels: {app: logbook}
    spec:
      securityContext: {runAsUser: 65534, runAsGroup: 65534}
      # httpd ignores SIGTERM as process 1, so it serves for this long while the nodes take the pod out of the Service.
      terminationGracePeriodSeconds: 3
      containers:
      - name: web
        image: reckon.local/logbook:1
        imagePullPolicy: Never
        env: [{name: REDIS_HOST, value: redis}]
        ports: [{name: http, containerPort: 8080}]
        # The page reads from Redis, so a pod is ready once it reaches the database.
        readinessProbe:
          httpGet: {path: /, port: http}
          periodSeconds: 1
          timeoutSeconds: 5
