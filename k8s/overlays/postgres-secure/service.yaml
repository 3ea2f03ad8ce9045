# Gateways and service meshes choose their protocol by `appProtocol`.
apiVersion: v1
kind: Service
metadata:
  name: coordinator
spec:
  ports:
    - port: 8080
      appProtocol: https
    - port: 8090
      appProtocol: https
