# An overlay for a module that uses an outside broker instead of the listener: it opens no port on the machines.
# Name this folder under `components`, as docs/reference/kubernetes.md shows.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - patch: |
      $patch: delete
      apiVersion: v1
      kind: Service
      metadata:
        name: fogfun-mqtt
