//! Operations for tokens, certificates and tickets.

use zephyrfs_proto::coordinator::{
    CreateInvitationRequest, CreateInvitationResponse, IssueTicketsRequest, IssueTicketsResponse,
};
use zephyrfs_proto::rest::{
    CallerRecord, CheckRelayPassResponse, CreateTokenRequest, CreatedToken, List, RevokeCertificateRequest,
    Success, TokenRecord,
};

routes! {
    /// Create a token
    ///
    /// Only this response contains the token. Send it in the header `Authorization: Bearer TOKEN`.
    CreateToken {
        route: post "/api/v1/tokens",
        tag: "access",
        permission: Operate,
        flags: [StrictQuery],
        // Only the response has the token.
        retry: Unsafe,
        request: CreateTokenRequest,
        response: 201 CreatedToken = "The token",
        errors: [409 ErrorBody = "This role does not allow a storage node or prefixes."],
    }

    /// List tokens
    ///
    /// Revoked certificates follow them, with the id `revoked-SERIAL`. The credentials of users are listed with their users.
    ListTokens {
        route: get "/api/v1/tokens",
        tag: "access",
        permission: Operate,
        flags: [WorksWithoutQuorum],
        retry: ReadOnly,
        shared: [PageParams, FreshnessParams],
        response: 200 List<TokenRecord> = "A page of tokens, without their secret parts",
    }

    /// Get the name and the rights of the caller
    GetCaller {
        route: get "/api/v1/caller",
        tag: "access",
        permission: ReadCluster,
        retry: ReadOnly,
        response: 200 CallerRecord = "The caller",
    }

    /// Revoke a token
    ///
    /// Other replicas accept it for another second.
    RevokeToken {
        route: delete "/api/v1/tokens/{id}",
        tag: "access",
        permission: Operate,
        retry: Keyed,
        path: "id": Id = "Id of the token",
        shared: [IdempotencyParams],
        response: 200 Success = "The token is revoked.",
        errors: [404 ErrorBody = "There is no such token."],
    }

    /// Revoke a certificate
    ///
    /// Within seconds, all replicas close its connections, and storage nodes refuse it. This cannot be undone.
    RevokeCertificate {
        route: post "/api/v1/certificates/revoke",
        tag: "access",
        permission: Operate,
        retry: Idempotent,
        request: RevokeCertificateRequest,
        response: 200 Success = "The certificate is revoked.",
    }

    /// Issue tickets for storage nodes
    ///
    /// Each permits one operation on one chunk at one node, for about ten minutes.
    IssueTickets {
        route: post "/api/v1/tickets",
        tag: "access",
        permission: UseNodes,
        flags: [StrictQuery],
        retry: ReadOnly,
        request: IssueTicketsRequest,
        response: 200 IssueTicketsResponse = "The tickets",
    }

    /// Check whether a node may use relays
    ///
    /// Relays call this without credentials, when a node connects and every few seconds afterwards.
    CheckRelayPass {
        route: get "/api/v1/relay-admission",
        tag: "access",
        // A relay has no credentials either. It shows the pass of a node.
        permission: Nothing,
        retry: ReadOnly,
        query: [
            "node_id": String [min_length = 1] = "Id of the node.",
            "certificates": String [min_length = 1] = "The certificates from its handshake, in PEM format.",
            "pass": String [min_length = 1] = "Proof that the owner of the certificate has the node's current token. It permits nothing else.",
        ],
        response: 200 CheckRelayPassResponse = "The decision",
    }

    /// Create an invitation for storage nodes
    ///
    /// It is listed and revoked like a token.
    CreateInvitation {
        route: post "/api/v1/invitations",
        tag: "access",
        permission: Operate,
        flags: [StrictQuery],
        // Only the response has the token.
        retry: Unsafe,
        query: ["name": Option<Id> = "Name of the node, and its default zone. Unlike with `node_id`, no machine can take the place of a working node."],
        request: CreateInvitationRequest,
        response: 200 CreateInvitationResponse = "The invitation",
        errors: [409 ErrorBody = "The cluster is not configured for joining."],
    }
}
