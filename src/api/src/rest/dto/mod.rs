//! Converts between the bodies in [`zephyrfs_proto::rest`] and the types of the service.

mod bounded;
mod changes;
mod cluster;
mod common;
mod files;
mod nodes;
mod repair;

pub(super) use bounded::fill_in;
pub(super) use cluster::{cluster_status, new_token, welcome};
pub(super) use common::{list_of, list_page};
pub(super) use files::location_update;
pub(super) use nodes::{heartbeat_received, heartbeat_report, maintenance, node_removal};
pub(super) use zephyrfs_proto::rest::{bounded::*, *};
