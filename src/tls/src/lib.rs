//! TLS between the coordinator, its clients and its replicas.
//!
//! Certificates are read from files and can be replaced while they are in use ([`Certificates`]). A port can accept both
//! encrypted and plain connections ([`Acceptor`]), so that a running cluster can change from one to the other.
//!
//! The subject of a client certificate says who the client is ([`Subject`]). Its organization is the role.
//!
//! Internal: any release may change this crate, except for what `zephyrfs-client` exposes.

mod accept;
pub mod alpn;
mod certificates;
mod chunk_ticket;
mod client_files;
mod client_info;
mod client_validity;
mod connect;
mod credential_args;
pub mod dns;
mod error;
mod failure_log;
mod failures;
mod files;
mod hash_tree;
mod invitation;
mod issue;
pub mod joined;
mod loaded;
mod revocation;
mod role;
mod socket;
mod subject;
pub mod succession;
#[cfg(test)]
mod tests;
mod token;
mod voucher;

pub use accept::{Acceptor, ServerStream};
pub use certificates::{Certificates, Expiry, NewFiles};
pub use chunk_ticket::{
    ChunkOperation, ChunkTicket, NEEDS_TICKET, Receipt, TicketChecker, TicketHead, TicketKey, TicketPlace,
    VISITOR_HOLDER,
};
pub use client_files::{ClientFiles, TrustedAuthorities, for_joined_node, is_joined_node, unverified};
pub use client_info::ClientInfo;
pub use connect::{ACK_TIMEOUT, Connector, Dialed, KEEPALIVE_INTERVAL, PeerStream};
pub use credential_args::{CredentialArgs, Credentials};
pub use error::TlsError;
pub use failures::Failures;
pub use files::{TlsFiles, Usage, read_private_key, write_whole};
pub use invitation::{InvalidInvitation, Invitation, from_pem, read_certificates, to_pem};
pub use issue::{Authority, Issued, Request, is_host};
pub use loaded::{Port, Validity};
pub use role::{Extent, GATEWAY_CREDENTIAL, Grant, Permission, Role};
pub use rustls::ClientConfig;
pub use subject::{ORGANIZATION_PREFIX, REPLICA, Subject, serial_number};
pub use token::{InvalidToken, PREFIX as TOKEN_PREFIX, SIGN_IN_SUFFIX, Token, secret_digest, token_id};
pub use voucher::{SignedVoucher, Voucher};
