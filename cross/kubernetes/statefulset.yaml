apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fogfun
spec:
  serviceName: fogfun-peers
  replicas: 3
  # No pod is ready before it has found the others, so all must start at once. Updates still go one by one.
  podManagementPolicy: Parallel
  template:
    spec:
      # A stop can take about 95 s, of which the node waits up to 50 s until its peers can continue without it.
      terminationGracePeriodSeconds: 100
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # Without it, the node can neither read its secrets nor write to a new volume.
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Three machines get one pod each. With fewer machines, the pods share them.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app.kubernetes.io/name: fogfun }
      containers:
        - name: fogfun
          image: fogfun-python
          # No registry has this image, and Kubernetes would try to pull one without a tag at each start.
          imagePullPolicy: IfNotPresent
          args:
            - run
            - /etc/fogfun/module.yaml
            - --data
            - /var/lib/fogfun
            - --peers
            - fogfun-peers
            - --boards
            - $(BOARDS)
            - --cluster-key
            - /etc/fogfun-key/cluster.key
            # A pod whose volume was lost returns as a new board, and takes its old place after this time.
            - --replace-after
            - 30s
            - --metrics
            - 0.0.0.0:9464
          envFrom:
            - configMapRef: { name: fogfun-settings }
          ports:
            - { name: mqtt, containerPort: 1883 }
            - { name: mqtts, containerPort: 8883 }
            - { name: http, containerPort: 8090 }
            - { name: cluster, containerPort: 7077 }
            - { name: metrics, containerPort: 9464 }
          # The port answers before the node reads its log, so a slow start needs no startup probe.
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 5
          # An election is shorter than three periods, so it takes no pod out of the Services.
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            # For a Pi 3B+ (1 GB): four times `memory_bytes`, see boards/README.md.
            limits: { memory: 256Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/fogfun }
            - { name: application, mountPath: /etc/fogfun, readOnly: true }
            - { name: key, mountPath: /etc/fogfun-key, readOnly: true }
      volumes:
        # One directory, so that the relative paths in module.yaml mean the same as in the application's folder.
        - name: application
          projected:
            defaultMode: 0440
            sources:
              - configMap: { name: fogfun-application }
              - secret: { name: fogfun-secrets, optional: true }
        - name: key
          secret: { secretName: fogfun-key, defaultMode: 0440 }
  # Each pod has a copy of everything, so a volume on the machine's own disk is enough.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 2Gi }
---
# A drain waits until all other pods are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fogfun
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: fogfun }
