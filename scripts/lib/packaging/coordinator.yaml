# Configuration of the coordinator. /usr/share/doc/zephyrfs-coordinator/config.yaml explains all settings and their defaults.
# After a change: systemctl restart zephyrfs-coordinator

data_path: /var/lib/zephyrfs-coordinator

# Without TLS and authentication, everybody who reaches the ports can change data, so only this machine does. For a secure cluster,
# `zephyrfs-setup-replica` replaces this file; /usr/share/doc/zephyrfs-coordinator/install.md explains how.
grpc:
  listen_address: 127.0.0.1
http:
  listen_address: 127.0.0.1
health:
  listen_address: 127.0.0.1
cluster:
  listen_address: 127.0.0.1
