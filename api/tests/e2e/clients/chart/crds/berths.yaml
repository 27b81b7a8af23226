apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: berths.helm.example.com}
spec:
  group: helm.example.com
  scope: Namespaced
  names: {plural: berths, kind: Berth}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              length:
                type: integer
                x-kubernetes-validations:
                - {rule: self <= 400, message: no ship is that long}
