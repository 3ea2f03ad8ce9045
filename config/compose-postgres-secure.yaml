# The instances of compose-postgres.yaml with TLS and permissions. Create the password and the certificates first, the keys for
# the user of the image:
#
#   openssl rand -hex 24 > config/database-password             # once; git ignores the file
#   coordinator cert ca
#   for n in 1 2; do coordinator cert replica coordinator-$n; done
#   coordinator cert client operator --role operator
#   sudo chown 65532 certs/coordinator-*.key
#   docker compose -f config/compose-postgres-secure.yaml up --build --wait
#   coordinator status --endpoint https://localhost:8090 --ca-file certs/ca.crt \
#     --cert-file certs/operator.crt --key-file certs/operator.key
#
# CERTS names another directory than certs. Keep ca.key out of it, and the key of the operator. Connections to the database are
# not encrypted, but never leave this host.
name: zephyrfs-coordinator-postgres

x-settings: &settings
  TLS_MODE: required
  TLS_CA_FILE: /certs/ca.crt
  AUTH_MODE: enforce

services:
  postgres:
    extends:
      file: compose-postgres.yaml
      service: postgres

  coordinator-1:
    extends:
      file: compose-postgres.yaml
      service: coordinator-1
    environment:
      <<: *settings
      TLS_CERT_FILE: /certs/coordinator-1.crt
      TLS_KEY_FILE: /certs/coordinator-1.key
    volumes:
      - ${CERTS:-../certs}:/certs:ro

  coordinator-2:
    extends:
      file: compose-postgres.yaml
      service: coordinator-2
    environment:
      <<: *settings
      TLS_CERT_FILE: /certs/coordinator-2.crt
      TLS_KEY_FILE: /certs/coordinator-2.key
    volumes:
      - ${CERTS:-../certs}:/certs:ro

volumes:
  database:

secrets:
  database-password:
    file: ./database-password
