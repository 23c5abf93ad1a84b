# For `--peers`. The name resolves to all pods, because a pod becomes ready only after it has found the others.
apiVersion: v1
kind: Service
metadata:
  name: fogfun-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - { name: cluster, port: 7077 }
---
# The listener, for devices outside Kubernetes.
apiVersion: v1
kind: Service
metadata:
  name: fogfun-mqtt
spec:
  type: NodePort
  # Keeps each device's address, so that one wrong password does not delay the logins of the others. It also
  # sends no device on to a machine that has lost its power.
  externalTrafficPolicy: Local
  ports:
    - { name: mqtt, port: 1883, nodePort: 31883 }
    - { name: mqtts, port: 8883, nodePort: 31884 }
---
# The HTTP ingress has no login, so only clients inside Kubernetes reach it.
apiVersion: v1
kind: Service
metadata:
  name: fogfun-http
spec:
  ports:
    - { name: http, port: 8090 }
---
# Each pod has its own metrics, and those of a pod that is not ready matter most.
apiVersion: v1
kind: Service
metadata:
  name: fogfun-metrics
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - { name: metrics, port: 9464 }
