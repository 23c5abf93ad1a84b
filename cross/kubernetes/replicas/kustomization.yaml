# An overlay that runs the application's programs as replicas, among which the active board spreads its calls.
# Name this folder under `components`, and add the file replica.key to the Secret fogfun-secrets, as
# docs/reference/kubernetes.md shows.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - deployment.yaml
patches:
  - target: { kind: StatefulSet, name: fogfun }
    patch: |
      - { op: add, path: /spec/template/spec/containers/0/args/-, value: --replicas }
      - { op: add, path: /spec/template/spec/containers/0/args/-, value: "http://fogfun-replicas:8000" }
      - { op: add, path: /spec/template/spec/containers/0/args/-, value: --replica-secret }
      - { op: add, path: /spec/template/spec/containers/0/args/-, value: /etc/fogfun/replica.key }
