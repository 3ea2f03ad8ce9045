//! Routes for users and their credentials.

use zephyrfs_operations as op;
use zephyrfs_proto::rest::{
    AddUserRequest, CreateCredentialRequest, CreatedCredential, CredentialRecord, List, Success, UserFiles,
    UserRecord, UserRemoval,
};

use super::{Api, ApiCall, Pages};

impl Api {
    /// Adds a user, and returns the first sign-in. The request is not retried, because only its response has the token.
    pub fn add_user(&self, user: &AddUserRequest) -> ApiCall<'static, CreatedCredential> {
        self.call_with(op::AddUser, [], user)
    }

    /// Lists the users with their credentials.
    pub fn users(&self) -> Pages<List<UserRecord>> {
        self.pages(op::ListUsers)
    }

    /// Returns one of them.
    pub fn user<'r>(&self, name: &'r str) -> ApiCall<'r, UserRecord> {
        self.call(op::GetUser, [name])
    }

    /// Removes a user. Repeat the call until the removal is complete.
    pub fn remove_user<'r>(&self, name: &'r str, files: UserFiles) -> ApiCall<'r, UserRemoval> {
        let files = match files {
            UserFiles::Keep => "keep",
            UserFiles::Delete => "delete",
        };
        self.call(op::RemoveUser, [name])
            .query("files", files)
            .slow_on_purpose()
    }

    /// Creates a credential for a user, as an operator. Like [`Self::create_token`], it is not retried.
    pub fn create_user_credential<'r>(
        &self,
        name: &'r str,
        credential: &CreateCredentialRequest,
    ) -> ApiCall<'r, CreatedCredential> {
        self.call_with(op::CreateUserCredential, [name], credential)
    }

    /// Creates a further credential for this client's user. Like [`Self::create_token`], it is not retried.
    pub fn create_credential(
        &self,
        credential: &CreateCredentialRequest,
    ) -> ApiCall<'static, CreatedCredential> {
        self.call_with(op::CreateCredential, [], credential)
    }

    /// Lists the credentials of this client's user. An S3 key or a narrowed credential sees only itself.
    pub fn credentials(&self) -> ApiCall<'static, List<CredentialRecord>> {
        self.call(op::ListCredentials, [])
    }

    /// Revokes one of them.
    pub fn revoke_credential<'r>(&self, id: &'r str) -> ApiCall<'r, Success> {
        self.call(op::RevokeCredential, [id])
    }
}
