apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: store
spec:
  template:
    spec:
      containers:
        - name: store
          env:
            # Repeated, because kustomize puts the variables of a patch first, and later ones refer to these two.
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: STORE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: STORE_COORDINATOR
              value: https://coordinator.$(POD_NAMESPACE).svc:8080
            - name: COORDINATOR_CA_FILE
              value: /tls/ca.crt
            - name: COORDINATOR_CERT_FILE
              value: /tls/$(STORE_ID).crt
            - name: COORDINATOR_KEY_FILE
              value: /tls/$(STORE_ID).key
          livenessProbe:
            httpGet:
              scheme: HTTPS
          readinessProbe:
            httpGet:
              scheme: HTTPS
          volumeMounts:
            - name: tls
              mountPath: /tls
              readOnly: true
      volumes:
        # Each pod gets the keys of all nodes. With `subPath`, it would not get renewed certificates.
        - name: tls
          secret:
            secretName: store-tls
            defaultMode: 0440
