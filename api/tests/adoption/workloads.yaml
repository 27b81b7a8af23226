# What runs across both moves. The Deployment web also serves a webhook.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.test}
spec:
  group: example.test
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
    - {name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: reckon.local/box:1
          command: [socat, "OPENSSL-LISTEN:8443,fork,cert=/crt,key=/key,verify=0", "EXEC:sh /deny"]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: reckon.local/box:1
          command: [sh, -c, "true && sleep 9999"]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: canary}
spec:
  replicas: 2
  updateStrategy: {rollingUpdate: {partition: 1}}
  selector: {matchLabels: {app: canary}}
  template:
    metadata: {labels: {app: canary}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: reckon.local/box:1
          command: [sleep, "9999"]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: daemon}
spec:
  selector: {matchLabels: {app: daemon}}
  template:
    metadata: {labels: {app: daemon}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: reckon.local/box:1
          command: [sh, -c, "true && sleep 9999 >/dev/null"]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: operator}
spec:
  selector: {matchLabels: {app: operator}}
  template:
    metadata: {labels: {app: operator}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: reckon.local/box:1
          command:
            - sh
            - -c
            - |
              while sleep 1; do
                kubectl get widgets --watch -o name | while read -r name; do
                  # Until kube-proxy has the new endpoints, a connection may go to a server that was stopped.
                  until kubectl patch "$name" --subresource status --type merge -p '{"status": {"seen": true}}'; do sleep 1; done
                done
              done
