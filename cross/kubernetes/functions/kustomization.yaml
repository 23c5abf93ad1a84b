# An overlay that runs the functions in pods of their own, at http://fogfun-functions:8000.
# Name this folder under `components`, and generate the ConfigMap fogfun-functions with functions.py, as
# docs/reference/kubernetes.md shows.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - deployment.yaml
