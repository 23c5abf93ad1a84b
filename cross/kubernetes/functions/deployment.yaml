apiVersion: apps/v1
kind: Deployment
metadata:
  name: fogfun-functions
  labels: { app.kubernetes.io/name: fogfun-functions }
spec:
  # There is no `replicas`, so that `kubectl apply` does not undo `kubectl scale` or an autoscaler.
  selector:
    matchLabels: { app.kubernetes.io/name: fogfun-functions }
  template:
    metadata:
      labels: { app.kubernetes.io/name: fogfun-functions }
    spec:
      # As process 1, Python ignores SIGTERM. It answers for this long, while the Service stops sending it calls.
      terminationGracePeriodSeconds: 5
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: functions
          image: fogfun-python
          imagePullPolicy: IfNotPresent
          # examples/greeter/functions.py takes these arguments.
          command: [python3, /functions/functions.py, "8000", 0.0.0.0]
          ports:
            - { name: http, containerPort: 8000 }
          readinessProbe:
            tcpSocket: { port: http }
            periodSeconds: 2
          resources:
            requests: { cpu: 100m, memory: 64Mi }
            limits: { memory: 128Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: functions, mountPath: /functions, readOnly: true }
      volumes:
        - name: functions
          configMap: { name: fogfun-functions }
---
apiVersion: v1
kind: Service
metadata:
  name: fogfun-functions
  labels: { app.kubernetes.io/name: fogfun-functions }
spec:
  selector: { app.kubernetes.io/name: fogfun-functions }
  ports:
    - { name: http, port: 8000 }
