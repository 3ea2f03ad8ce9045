//! Operations for users, and for the credentials that each user manages.

use zephyrfs_proto::rest::{
    AddUserRequest, CreateCredentialRequest, CreatedCredential, CredentialRecord, List, Success, UserRecord,
    UserRemoval,
};

routes! {
    /// Add a user
    ///
    /// The user, the policy of the folder and the first sign-in are created together, or not at all.
    AddUser {
        route: post "/api/v1/users",
        tag: "access",
        permission: Operate,
        flags: [StrictQuery],
        // Only the response has the token.
        retry: Unsafe,
        request: AddUserRequest,
        response: 201 CreatedCredential = "The first sign-in",
        errors: [409 ErrorBody = "The name is taken or cannot be used, or the error is `folder in use`."],
    }

    /// List users
    ListUsers {
        route: get "/api/v1/users",
        tag: "access",
        permission: Operate,
        flags: [WorksWithoutQuorum],
        retry: ReadOnly,
        shared: [PageParams, FreshnessParams],
        response: 200 List<UserRecord> = "A page of users",
    }

    /// Get a user
    GetUser {
        route: get "/api/v1/users/{name}",
        tag: "access",
        permission: Operate,
        flags: [WorksWithoutQuorum],
        retry: ReadOnly,
        path: "name": Id = "Name of the user",
        shared: [FreshnessParams],
        response: 200 UserRecord = "The user",
        errors: [404 ErrorBody = "There is no such user."],
    }

    /// Remove a user
    ///
    /// All credentials and links of the user end. The policy of the folder stays.
    RemoveUser {
        route: delete "/api/v1/users/{name}",
        tag: "access",
        permission: Operate,
        flags: [StrictQuery],
        retry: Idempotent,
        path: "name": Id = "Name of the user",
        query: ["files": inline(UserFiles) = "What happens to the files in the user's folder"],
        response: 200 UserRemoval = "The progress of the removal",
        errors: [
            404 ErrorBody = "There is no such user.",
            409 ErrorBody = "The files are to be deleted, but another user has the same folder.",
        ],
    }

    /// Create a credential for a user
    ///
    /// Only this response contains the token. `DELETE /api/v1/tokens/{id}` revokes it.
    CreateUserCredential {
        route: post "/api/v1/users/{name}/credentials",
        tag: "access",
        permission: Operate,
        flags: [StrictQuery],
        // Only the response has the token.
        retry: Unsafe,
        path: "name": Id = "Name of the user",
        request: CreateCredentialRequest,
        response: 201 CreatedCredential = "The credential",
        errors: [
            404 ErrorBody = "There is no such user.",
            409 ErrorBody = "The folder is not the user's, or the user has 100 credentials.",
        ],
    }

    /// Create a credential for the caller's user
    ///
    /// Only this response contains the token. S3 keys and narrowed credentials cannot create any.
    CreateCredential {
        route: post "/api/v1/credentials",
        tag: "access",
        permission: Share,
        flags: [StrictQuery],
        // Only the response has the token.
        retry: Unsafe,
        request: CreateCredentialRequest,
        response: 201 CreatedCredential = "The credential",
        errors: [
            404 ErrorBody = "The caller's user or credential has just been removed.",
            409 ErrorBody = "The caller is no user, the folder is not the user's, or the user has 100 credentials.",
        ],
    }

    /// List the credentials of the caller's user
    ///
    /// An S3 key or a narrowed credential sees only itself. The list is empty if the caller is no user.
    ListCredentials {
        route: get "/api/v1/credentials",
        tag: "access",
        permission: Share,
        flags: [ChangesNothing],
        retry: ReadOnly,
        shared: [FreshnessParams],
        response: 200 List<CredentialRecord> = "All credentials, the oldest first",
    }

    /// Revoke a credential of the caller's user
    ///
    /// Other replicas accept it for another second.
    RevokeCredential {
        route: delete "/api/v1/credentials/{id}",
        tag: "access",
        permission: Share,
        retry: Keyed,
        path: "id": Id = "Id of the credential",
        shared: [IdempotencyParams],
        response: 200 Success = "The credential is revoked.",
        errors: [404 ErrorBody = "The caller sees no such credential."],
    }
}
