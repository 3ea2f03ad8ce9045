# Restores a backup into a new volume of the first replica. README.md has the steps.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # The StatefulSet uses an existing claim with this name.
  name: data-coordinator-0
  labels:
    app.kubernetes.io/name: coordinator
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: coordinator-restore
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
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
      containers:
        - name: restore
          image: zephyrfs/coordinator:0.20.0
          args: [backup, restore, latest]
          envFrom:
            - secretRef:
                name: backup-credentials
                optional: true
          env:
            - name: REPLICA_NAME
              value: coordinator-0
            - name: BACKUP_LOCATION
              value: s3://BUCKET/FOLDER
          resources:
            requests:
              cpu: 250m
              memory: 256Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-coordinator-0
