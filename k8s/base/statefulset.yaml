apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coordinator
  labels:
    app.kubernetes.io/name: coordinator
spec:
  # Always change CLUSTER_REPLICAS below to the same number. In an existing cluster, additional replicas join
  # automatically. Before you reduce the number, run `coordinator cluster resize` to remove voters.
  replicas: 3
  serviceName: coordinator-peers
  # Starts all replicas at once, because a new cluster forms when they all reach each other. Updates still restart one
  # replica at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # Keeps the data if the StatefulSet is deleted or scaled down by mistake. After you remove a replica permanently,
  # delete its volume before you start a replica with the same name again.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: coordinator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: coordinator
    spec:
      serviceAccountName: coordinator
      automountServiceAccountToken: false
      # Otherwise a Service named `grpc`, `http` or `metrics` in the same namespace would set GRPC_PORT, HTTP_PORT or
      # METRICS_PORT to a URL, and the coordinator would not start.
      enableServiceLinks: false
      # On SIGTERM a replica reports that it is not ready, transfers leadership, finishes requests for some seconds and
      # writes its state. It accepts new connections for SHUTDOWN_DELAY (3 s), until the Service has noticed, so it needs no
      # preStop hook that sleeps.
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
          # Required, because the failure of a machine with two of three replicas would lose the quorum.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: coordinator
      topologySpreadConstraints:
        # Preferred only: a cluster in one zone also works.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: coordinator
      containers:
        - name: coordinator
          image: zephyrfs/coordinator:0.21.0
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: REPLICA_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: CLUSTER_REPLICAS
              value: "3"
            # This DNS name resolves to all replicas, so the value does not depend on their number.
            - name: CLUSTER_PEERS
              value: coordinator-peers:8092
            # Ends in `svc`: the resolver of each pod appends the domain of the Kubernetes cluster.
            - name: PEER_ADVERTISE
              value: $(REPLICA_NAME).coordinator-peers.$(POD_NAMESPACE).svc:8092
          ports:
            - name: grpc
              containerPort: 8080
            - name: http
              containerPort: 8090
            - name: metrics
              containerPort: 8091
            - name: peers
              containerPort: 8092
          # Checks only this process, not the cluster: without a leader, Kubernetes would otherwise restart all
          # replicas, which does not help. The process responds immediately after its start, also while it replays a
          # long log, so no startupProbe is needed.
          livenessProbe:
            httpGet:
              path: /live
              port: metrics
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          # Succeeds if this replica is a member of the cluster and in contact with the leader.
          readinessProbe:
            httpGet:
              path: /ready
              port: metrics
            initialDelaySeconds: 5
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          resources:
            requests:
              cpu: 250m
              memory: 256Mi
            limits:
              # No CPU limit: throttling pauses a process for up to 100 ms at a time, and replicas elect a new leader
              # after about 250 ms without a heartbeat. If a policy requires a limit, set at least 2 CPUs.
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /config
              readOnly: true
      volumes:
        # Optional: without this ConfigMap or its config.yaml, the defaults apply.
        - name: config
          configMap:
            name: coordinator-config
            optional: true
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        # Every write waits for the disks of a majority of the replicas: use a storage class with SSDs.
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
