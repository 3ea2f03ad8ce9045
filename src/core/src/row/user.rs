//! Users, and the part of a token that makes it the credential of one.

use serde::{Deserialize, Serialize};

use crate::id::form::composed;
use crate::units::Timestamp;

/// A user with the time at which it was added.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserRow {
    /// The user.
    pub user: Box<User>,
    /// Time of the creation.
    pub created_at: Timestamp,
}

/// A person with a top-level folder. The quota is that of the folder's policy, and the credentials are tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Name, as the operator wrote it.
    pub name: String,
    /// Random. A later user with the same name has another one, and so inherits no credentials or links.
    pub id: u64,
    /// The folder, with its final slash.
    pub folder: String,
    /// The user may not change files.
    pub is_read_only: bool,
    /// The removal has begun, so the user gets no new credentials.
    pub is_leaving: bool,
}

/// The user of a token, and what the token is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ownership {
    /// The user when the token was created.
    pub user: User,
    /// Name of the credential, such as that of a device.
    pub label: String,
    /// Kind of the credential.
    pub purpose: Purpose,
    /// The token opens only a part of the user's folder.
    pub is_narrowed: bool,
}

/// The kind of a user's credential.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// The token in a sign-in link.
    Browser,
    /// The token of the command line on one machine.
    Device,
    /// The token in an S3 key.
    S3Key,
    /// The token in the link with this id. It is valid only as long as the link.
    Link(String),
}

impl User {
    /// Start of the ids of the rows of users.
    pub const ROWS: &str = "person-";

    /// Returns the id of the row for a name. Names that differ only in case or in the form of their accents share it.
    pub fn row_id(name: &str) -> String {
        format!("{}{}", Self::ROWS, composed(&name.to_lowercase()))
    }

    /// Returns the first half of the ids of the user's tokens, so that one short scan finds them. Other tokens can have it too.
    pub fn start_of_tokens(&self) -> String {
        format!("{:08x}", self.id >> 32)
    }
}

impl Ownership {
    /// Returns true if the token stands for the whole user: it manages the user's credentials and links.
    pub const fn is_principal(&self) -> bool {
        matches!(self.purpose, Purpose::Browser | Purpose::Device) && !self.is_narrowed
    }
}
