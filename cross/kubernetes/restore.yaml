# A new volume for the pod fogfun-0, and a pod without a node, in which `kubectl exec` restores a snapshot.
# This file is not part of the base. docs/guide/kubernetes.md has the steps of a restore.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-fogfun-0
  labels: { app.kubernetes.io/name: fogfun }
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 2Gi }
---
apiVersion: v1
kind: Pod
metadata:
  name: fogfun-restore
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: restore
      image: fogfun-python
      imagePullPolicy: IfNotPresent
      # An image without a shell has no `sleep`. This command waits for an input that never comes.
      args: [snapshot, inspect, "-"]
      stdin: true
      securityContext:
        readOnlyRootFilesystem: true
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: data, mountPath: /var/lib/fogfun }
  volumes:
    - name: data
      persistentVolumeClaim: { claimName: data-fogfun-0 }
