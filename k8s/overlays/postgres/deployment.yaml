# The StatefulSet of the base explains the settings that both have.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: coordinator
  labels:
    app.kubernetes.io/name: coordinator
spec:
  # Any number works, because there is no quorum. With two, one can fail.
  replicas: 2
  strategy:
    type: RollingUpdate
    rollingUpdate:
      # A new instance must reach the database before an old one stops. With a wrong URL the update hangs, and the old
      # instances continue to serve.
      maxUnavailable: 0
      maxSurge: 1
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
      enableServiceLinks: false
      # On SIGTERM an instance reports that it is not ready, releases its lease and finishes requests for some seconds.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        # Preferred only: two instances on one machine are better than one, and an update needs room for a third
        # instance on two machines. Because of matchLabelKeys, instances of the previous version do not count.
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: coordinator
          matchLabelKeys: [pod-template-hash]
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: coordinator
          matchLabelKeys: [pod-template-hash]
      containers:
        - name: coordinator
          image: zephyrfs/coordinator:0.21.0
          # DATABASE_URL selects PostgreSQL already. But if it is empty, or config.yaml selects the embedded database,
          # each instance would store its own data and lose it with its pod. This argument prevents that.
          args: [--set, database.type=postgres]
          env:
            - name: REPLICA_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: DATABASE_URL
              valueFrom:
                secretKeyRef:
                  name: coordinator-database
                  key: url
          ports:
            - name: grpc
              containerPort: 8080
            - name: http
              containerPort: 8090
            - name: metrics
              containerPort: 8091
          # Succeeds also while the database is unavailable, because a restart would not help.
          livenessProbe:
            httpGet:
              path: /live
              port: metrics
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          # Succeeds if this instance reaches the database.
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
              # No CPU limit: throttling would delay requests.
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
              # Backups need BACKUP_LOCATION. In this volume they would get the pod evicted, and be lost with it.
              readOnly: true
            - name: config
              mountPath: /config
              readOnly: true
      volumes:
        # Stays empty. Replaces the volume that the image declares at this path.
        - name: data
          emptyDir:
            sizeLimit: 16Mi
        - name: config
          configMap:
            name: coordinator-config
            optional: true
