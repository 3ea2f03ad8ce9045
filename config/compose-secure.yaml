# The replicas of compose.yaml with TLS and permissions. Create the certificates first, for the user of the image:
#
#   coordinator cert ca
#   for n in 1 2 3; do coordinator cert replica coordinator-$n; done
#   coordinator cert client operator --role operator
#   sudo chown 65532 certs/coordinator-*.key
#   docker compose -f config/compose-secure.yaml up --build --wait
#   coordinator status --endpoint https://localhost:8090 --ca-file certs/ca.crt \
#     --cert-file certs/operator.crt --key-file certs/operator.key
#
# CERTS names another directory than certs. Keep ca.key out of it, and the key of the operator.
name: zephyrfs-coordinator

x-settings: &settings
  TLS_MODE: required
  TLS_CA_FILE: /certs/ca.crt
  AUTH_MODE: enforce

services:
  coordinator-1:
    extends:
      file: compose.yaml
      service: coordinator-1
    environment:
      <<: *settings
      TLS_CERT_FILE: /certs/coordinator-1.crt
      TLS_KEY_FILE: /certs/coordinator-1.key
    volumes:
      - ${CERTS:-../certs}:/certs:ro

  coordinator-2:
    extends:
      file: compose.yaml
      service: coordinator-2
    environment:
      <<: *settings
      TLS_CERT_FILE: /certs/coordinator-2.crt
      TLS_KEY_FILE: /certs/coordinator-2.key
    volumes:
      - ${CERTS:-../certs}:/certs:ro

  coordinator-3:
    extends:
      file: compose.yaml
      service: coordinator-3
    environment:
      <<: *settings
      TLS_CERT_FILE: /certs/coordinator-3.crt
      TLS_KEY_FILE: /certs/coordinator-3.key
    volumes:
      - ${CERTS:-../certs}:/certs:ro

volumes:
  data-1:
  data-2:
  data-3:
