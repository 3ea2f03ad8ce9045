//! Users and their credentials.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use super::bounded::{ByteCount, FilePrefix, Id, Span};
use crate::ToSchema;

/// A user to add.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"name": "anna", "quota": 200_000_000_000_u64})))]
#[serde(deny_unknown_fields)]
pub struct AddUserRequest {
    /// Name of the user. Names that differ only in case are the same.
    #[schema(value_type = Id)]
    pub name: String,
    /// The user's top-level folder. Null or omitted: the name.
    #[schema(value_type = Option<Id>)]
    pub folder: Option<String>,
    /// Quota of the folder in bytes. 0 or omitted: it stays as it is.
    #[serde(default)]
    #[schema(value_type = ByteCount)]
    pub quota: u64,
    /// Time for which the folder's deleted files are kept. Null or omitted: it stays as it is.
    #[schema(value_type = Option<Span>)]
    pub keep_deleted: Option<String>,
    /// The user may not change files.
    #[serde(default)]
    pub is_read_only: bool,
    /// Give the user the folder even if it has files or history, is public, or is open to others.
    #[serde(default)]
    pub use_existing_folder: bool,
}

/// A person with a top-level folder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserRecord {
    pub name: String,
    /// The folder, with its final slash.
    pub folder: String,
    /// The user may not change files.
    pub is_read_only: bool,
    /// A removal has begun, and must be repeated to finish.
    pub is_leaving: bool,
    /// In Unix seconds.
    pub created_at: i64,
    /// Quota of the folder in bytes; 0 if it has none.
    pub quota: u64,
    /// Size of the folder's files. Null if it has no policy, because only a policy counts them.
    #[schema(required)]
    pub used_bytes: Option<u64>,
    /// The credentials, the oldest first.
    pub credentials: Vec<CredentialRecord>,
}

/// What a credential is for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CredentialKind {
    /// A sign-in link, and the browsers that have opened it.
    Browser,
    /// The command line on one machine.
    #[default]
    Device,
    /// An S3 key. A gateway makes the key from the token.
    S3Key,
}

/// A credential to create.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"name": "laptop", "kind": "device"})))]
#[serde(deny_unknown_fields)]
pub struct CreateCredentialRequest {
    /// Name by which the user recognizes it.
    #[schema(value_type = Id)]
    pub name: String,
    pub kind: CredentialKind,
    /// Limits it to a folder inside the user's, such as `anna/Pictures/`. Null or omitted: the whole folder.
    #[schema(value_type = Option<FilePrefix>)]
    pub folder: Option<String>,
}

/// A credential of a user, without its secret part.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CredentialRecord {
    /// Id of its token.
    pub id: String,
    pub name: String,
    pub kind: CredentialKind,
    /// The folder that it opens, with its final slash.
    pub folder: String,
    /// In Unix seconds.
    pub created_at: i64,
    /// This request was sent with it.
    pub is_current: bool,
}

/// A new credential.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedCredential {
    /// Name of its user.
    pub user: String,
    pub credential: CredentialRecord,
    /// The token. No other response contains it.
    pub token: String,
}

impl std::fmt::Debug for CreatedCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedCredential")
            .field("user", &self.user)
            .field("credential", &self.credential)
            .finish_non_exhaustive()
    }
}

/// What happens to the files of a user who is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UserFiles {
    /// They stay, and operators can read them.
    Keep,
    /// They are deleted, and can be restored as long as other deleted files.
    Delete,
}

/// The progress of a user's removal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserRemoval {
    /// False if files are left to delete; repeat the request then. The credentials have ended in any case.
    pub is_complete: bool,
    /// Number of files that this request has deleted.
    pub deleted_files: u64,
}

/// The user that a caller's credential belongs to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CallerUser {
    pub name: String,
    /// The user's whole folder, with its final slash.
    pub folder: String,
    /// The credential may create, list and revoke the user's credentials. S3 keys and narrowed credentials may not.
    pub manages_credentials: bool,
}
