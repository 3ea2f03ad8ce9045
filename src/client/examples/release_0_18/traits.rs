//! The traits that the types implement.

use std::error::Error;
use std::fmt::{Debug, Display};

use serde::Serialize;
use zephyrfs_client::agent::{
    Confirmations, Coordinators, GrpcClient, Heartbeat, Links, LinksError, Process, SeenState, SharedLinks,
    Unconfirmed,
};
use zephyrfs_client::chunking::{Chunk, ChunkedFile};
use zephyrfs_client::{
    Access, ApiResponse, Change, CipherError, Client, ClientError, ClientFiles, CopyOptions, CredentialArgs,
    Credentials, Download, EncryptionKey, Endpoints, Exclusions, Files, FolderSummary, GetOptions,
    IdempotencyKey, InvalidEndpoint, InvalidKey, ListOptions, Listing, LocalFiles, Moment, NodeClient,
    NodeError, Outcome, PutOptions, ReadFiles, Report, Request, RestoreOptions, RetrySafety, StoreOptions,
    StoredFile, StoredFiles, Stream, TlsError, Token, TransferError, TransportError,
};

const fn is_shared<T: Send + Sync + Unpin + 'static>() {}

const _: () = {
    is_shared::<Access>();
    is_shared::<ApiResponse>();
    is_shared::<Change>();
    is_shared::<CipherError>();
    is_shared::<Client>();
    is_shared::<ClientError>();
    is_shared::<ClientFiles>();
    is_shared::<CopyOptions>();
    is_shared::<CredentialArgs>();
    is_shared::<Credentials>();
    is_shared::<Download>();
    is_shared::<EncryptionKey>();
    is_shared::<Endpoints>();
    is_shared::<Exclusions>();
    is_shared::<Files>();
    is_shared::<FolderSummary>();
    is_shared::<GetOptions>();
    is_shared::<IdempotencyKey>();
    is_shared::<ListOptions>();
    is_shared::<Listing>();
    is_shared::<LocalFiles>();
    is_shared::<Moment>();
    is_shared::<NodeClient>();
    is_shared::<Outcome>();
    is_shared::<PutOptions>();
    is_shared::<ReadFiles>();
    is_shared::<Report>();
    is_shared::<Request<'static>>();
    is_shared::<RestoreOptions>();
    is_shared::<RetrySafety>();
    is_shared::<StoreOptions>();
    is_shared::<StoredFile>();
    is_shared::<StoredFiles>();
    is_shared::<Stream>();
    is_shared::<Token>();
    is_shared::<Chunk>();
    is_shared::<ChunkedFile>();
    is_shared::<Confirmations>();
    is_shared::<Coordinators>();
    is_shared::<GrpcClient>();
    is_shared::<Heartbeat>();
    is_shared::<Links>();
    is_shared::<Process>();
    is_shared::<SeenState>();
    is_shared::<SharedLinks>();
    is_shared::<Unconfirmed>();
};

const fn is_error<T: Error + Send + Sync + 'static>() {}

const _: () = {
    is_error::<CipherError>();
    is_error::<ClientError>();
    is_error::<InvalidEndpoint>();
    is_error::<InvalidKey>();
    is_error::<LinksError>();
    is_error::<NodeError>();
    is_error::<TlsError>();
    is_error::<TransferError>();
    is_error::<TransportError>();
};

const fn is_debug<T: Debug>() {}

const _: () = {
    is_debug::<Access>();
    is_debug::<ApiResponse>();
    is_debug::<Change>();
    is_debug::<Client>();
    is_debug::<ClientFiles>();
    is_debug::<CopyOptions>();
    is_debug::<CredentialArgs>();
    is_debug::<Credentials>();
    is_debug::<Download>();
    is_debug::<EncryptionKey>();
    is_debug::<Endpoints>();
    is_debug::<Exclusions>();
    is_debug::<FolderSummary>();
    is_debug::<GetOptions>();
    is_debug::<IdempotencyKey>();
    is_debug::<ListOptions>();
    is_debug::<Listing>();
    is_debug::<LocalFiles>();
    is_debug::<Moment>();
    is_debug::<NodeClient>();
    is_debug::<Outcome>();
    is_debug::<PutOptions>();
    is_debug::<ReadFiles>();
    is_debug::<Report>();
    is_debug::<Request<'static>>();
    is_debug::<RestoreOptions>();
    is_debug::<RetrySafety>();
    is_debug::<StoreOptions>();
    is_debug::<StoredFiles>();
    is_debug::<Stream>();
    is_debug::<Token>();
    is_debug::<Chunk>();
    is_debug::<ChunkedFile>();
    is_debug::<Coordinators>();
    is_debug::<Heartbeat>();
    is_debug::<Links>();
    is_debug::<Process>();
    is_debug::<SeenState>();
    is_debug::<SharedLinks>();
    is_debug::<Unconfirmed>();
};

const fn is_clone<T: Clone>() {}

const _: () = {
    is_clone::<Access>();
    is_clone::<Change>();
    is_clone::<ClientFiles>();
    is_clone::<CopyOptions>();
    is_clone::<CredentialArgs>();
    is_clone::<Credentials>();
    is_clone::<EncryptionKey>();
    is_clone::<Endpoints>();
    is_clone::<Exclusions>();
    is_clone::<Files>();
    is_clone::<IdempotencyKey>();
    is_clone::<ListOptions>();
    is_clone::<Moment>();
    is_clone::<NodeClient>();
    is_clone::<PutOptions>();
    is_clone::<Request<'static>>();
    is_clone::<RestoreOptions>();
    is_clone::<RetrySafety>();
    is_clone::<StoreOptions>();
    is_clone::<Token>();
    is_clone::<GrpcClient>();
    is_clone::<SharedLinks>();
    is_clone::<Unconfirmed>();
};

const fn is_copy<T: Copy>() {}

const _: () = {
    is_copy::<GetOptions>();
    is_copy::<Outcome>();
    is_copy::<Chunk>();
    is_copy::<SeenState>();
};

const fn has_default<T: Default>() {}

const _: () = {
    has_default::<ClientFiles>();
    has_default::<CopyOptions>();
    has_default::<CredentialArgs>();
    has_default::<Credentials>();
    has_default::<Exclusions>();
    has_default::<GetOptions>();
    has_default::<ListOptions>();
    has_default::<Listing>();
    has_default::<LocalFiles>();
    has_default::<PutOptions>();
    has_default::<Report>();
    has_default::<RestoreOptions>();
    has_default::<StoreOptions>();
    has_default::<SeenState>();
};

const fn is_comparable<T: Eq>() {}

const _: () = {
    is_comparable::<Change>();
    is_comparable::<CipherError>();
    is_comparable::<ClientFiles>();
    is_comparable::<Credentials>();
    is_comparable::<Endpoints>();
    is_comparable::<IdempotencyKey>();
    is_comparable::<InvalidEndpoint>();
    is_comparable::<InvalidKey>();
    is_comparable::<Moment>();
    is_comparable::<RetrySafety>();
    is_comparable::<Token>();
    is_comparable::<Chunk>();
    is_comparable::<ChunkedFile>();
};

const fn is_ordered<T: Ord>() {}

const _: () = {
    is_ordered::<Outcome>();
    is_ordered::<SeenState>();
};

const fn is_displayed<T: Display>() {}

const _: () = {
    is_displayed::<IdempotencyKey>();
};

const fn is_serialized<T: Serialize>() {}

const _: () = {
    is_serialized::<Change>();
    is_serialized::<FolderSummary>();
    is_serialized::<Listing>();
    is_serialized::<Outcome>();
    is_serialized::<StoredFiles>();
};
