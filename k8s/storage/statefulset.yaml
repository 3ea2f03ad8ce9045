apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: store
  labels:
    app.kubernetes.io/name: store
spec:
  # Each chunk has three copies on different nodes. Before you reduce the number, run
  # `coordinator node decommission store-N --wait` for the nodes with the highest numbers.
  replicas: 3
  serviceName: store
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: store
  template:
    metadata:
      labels:
        app.kubernetes.io/name: store
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          # Preferred only: the coordinator spreads copies over the machines, which STORE_HOST names.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: store
      containers:
        - name: store
          image: zephyrfs/coordinator:0.21.0
          command: [store]
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: STORE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: STORE_HOST
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: STORE_ADVERTISE
              value: $(STORE_ID).store.$(POD_NAMESPACE).svc:9000
            # A new pod has a new address, and CoreDNS caches the old one for 30 s. The pod is ready only after that, so
            # that an update or a drain does not stop the next node while clients cannot reach this one.
            - name: STORE_DNS_TTL
              value: 30s
            - name: STORE_COORDINATOR
              value: http://coordinator:8080
            - name: STORE_DATA
              value: /data
          ports:
            - name: chunks
              containerPort: 9000
          livenessProbe:
            httpGet:
              path: /live
              port: chunks
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /ready
              port: chunks
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Gi
