# What the test adds to the guestbook: a load balancer, a front end on a host port, and a pod with curl.
apiVersion: v1
kind: Service
metadata: {name: balanced}
spec:
  type: LoadBalancer
  selector: {app: guestbook, tier: frontend}
  ports: [{port: 8081, targetPort: 80}]
---
apiVersion: v1
kind: Pod
metadata: {name: host-port}
spec:
  nodeName: agent-2
  terminationGracePeriodSeconds: 1
  containers:
  - name: frontend
    image: gcr.io/google-samples/gb-frontend:v5
    ports: [{containerPort: 80, hostPort: 8082}]
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  nodeName: agent-1
  containers: [{name: curl, image: "reckon.test/curl:1"}]
