# The recovery key protects the keys of all files, and the backups on storage nodes. A pod does not start without its Secret.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: coordinator
spec:
  template:
    spec:
      containers:
        - name: coordinator
          env:
            - name: BACKUP_RECOVERY_KEY_FILE
              value: /recovery/recovery.key
          volumeMounts:
            - name: recovery
              mountPath: /recovery
              readOnly: true
            # A backup for the storage nodes is written here first.
            - name: scratch
              mountPath: /tmp
      volumes:
        - name: scratch
          emptyDir: {}
        - name: recovery
          secret:
            secretName: coordinator-recovery
            defaultMode: 0440
