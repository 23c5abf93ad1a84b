apiVersion: apps/v1
kind: Deployment
metadata:
  name: fogfun-replicas
  labels: { app.kubernetes.io/name: fogfun-replicas }
spec:
  # There is no `replicas`, so that `kubectl apply` does not undo `kubectl scale` or an autoscaler.
  selector:
    matchLabels: { app.kubernetes.io/name: fogfun-replicas }
  # In an update, the active board needs a replica of the old version until its own turn has come.
  minReadySeconds: 20
  template:
    metadata:
      labels: { app.kubernetes.io/name: fogfun-replicas }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: replica
          image: fogfun-python
          imagePullPolicy: IfNotPresent
          args: [replica, /etc/fogfun/module.yaml, --listen, "0.0.0.0:8000", --secret, /etc/fogfun/replica.key]
          envFrom:
            - configMapRef: { name: fogfun-settings }
          ports:
            - { name: http, containerPort: 8000 }
          # A replica listens only once its programs serve.
          readinessProbe:
            tcpSocket: { port: http }
            periodSeconds: 2
          resources:
            requests: { cpu: 100m, memory: 64Mi }
            limits: { memory: 256Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: application, mountPath: /etc/fogfun, readOnly: true }
            - { name: sockets, mountPath: /tmp }
      volumes:
        - name: application
          projected:
            defaultMode: 0440
            sources:
              - configMap: { name: fogfun-application }
              - secret: { name: fogfun-secrets }
        - name: sockets
          emptyDir: { medium: Memory }
---
# The name has the address of each pod, so the node chooses the replica for each call.
apiVersion: v1
kind: Service
metadata:
  name: fogfun-replicas
  labels: { app.kubernetes.io/name: fogfun-replicas }
spec:
  clusterIP: None
  selector: { app.kubernetes.io/name: fogfun-replicas }
  ports:
    - { name: http, port: 8000 }
