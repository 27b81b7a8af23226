apiVersion: v2
name: harbor
description: A chart for the tests, with a CRD, a custom resource, a workload and hooks
version: 1.0.0
kubeVersion: ">=1.32.0-0"
