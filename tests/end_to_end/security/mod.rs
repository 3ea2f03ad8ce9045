//! Encryption and permissions.

mod certificates;
mod changing_tls;
mod dishonest;
mod following;
mod missed_revocations;
mod network;
mod older_programs;
mod own_certificate;
mod policies;
mod provider;
mod roles;
mod shards;
mod shell;
mod storage_nodes;
mod targets;
mod tokens;
mod volunteers;

pub(crate) use roles::start as start_protected;
