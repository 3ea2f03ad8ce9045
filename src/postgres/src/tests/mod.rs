//! Tests with a PostgreSQL server.

mod alterations;
mod backlog;
mod clock;
mod concurrent_writes;
mod conformance;
mod connection_limit;
mod engine;
mod exchange;
mod failed_batch;
mod full_disk;
mod indexes;
mod lease;
mod lost_responses;
mod lost_rows;
mod merged_reads;
mod outages;
mod pooler;
mod proxy;
mod refused_writes;
mod support;
mod tls;
mod two_leaders;
mod unresponsive_server;
mod unusable_databases;
mod usage;
