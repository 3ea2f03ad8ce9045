//! Clusters of several replicas, and failures of their processes, disks and links.

mod export_import;
mod files;
mod forming;
mod full_disk;
mod idempotency;
mod leader_loss;
mod membership;
mod nemesis;
mod older_copies;
mod partitions;
mod quorum;
mod recover;
mod slow_connections;
mod slow_writes;
mod snapshots;
mod storage;
mod unready;
