# Configuration of the coordinator. /usr/share/doc/zephyrfs-coordinator/config.yaml explains all settings and their defaults.
# After a change: systemctl restart zephyrfs-coordinator

data_path: /var/lib/zephyrfs-coordinator

# Without TLS and permissions, everybody who reaches the ports can change data, so only this machine does. Configure `tls` and
# `auth` before you delete these addresses; /usr/share/doc/zephyrfs-coordinator/certificates.md explains how.
grpc:
  listen_address: 127.0.0.1
http:
  listen_address: 127.0.0.1
health:
  listen_address: 127.0.0.1
cluster:
  listen_address: 127.0.0.1
