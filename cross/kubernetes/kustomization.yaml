# FogFun as three pods, any one of which may fail. docs/guide/kubernetes.md describes the setup.
#
# The application's own kustomization.yaml names this folder under `resources`, and generates these:
#
#   ConfigMap fogfun-application   module.yaml and the functions, which the node finds in /etc/fogfun
#   Secret    fogfun-secrets       passwords and TLS keys, in the same directory; optional
#   ConfigMap fogfun-settings      BOARDS, and any other variables for the node and its module
#
# A generated name ends in a hash of the contents, so a change restarts the pods one after the other.
# Create the Secret fogfun-key beforehand, so that the cluster's key is not stored in the application's folder.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - statefulset.yaml
  - services.yaml
labels:
  - pairs: { app.kubernetes.io/name: fogfun }
    includeSelectors: true
