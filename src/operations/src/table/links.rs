//! Operations for the links of gateways. Each caller reaches only its own.

use zephyrfs_proto::rest::{CountDropRequest, CreateLinkRequest, LinkRecord, List, Success};

routes! {
    /// Record a link
    ///
    /// Gateways call this for their users. The record gives no rights by itself; it lets the author list and withdraw the link.
    CreateLink {
        route: post "/api/v1/links",
        tag: "access",
        permission: Share,
        // A second record expires unused.
        retry: Idempotent,
        request: CreateLinkRequest,
        response: 201 LinkRecord = "The link",
        errors: [
            404 ErrorBody = "There is no such file, or no entry of such a folder.",
            409 ErrorBody = "The fields do not fit the operation, or the caller has 1,000 links.",
        ],
    }

    /// List the caller's links
    ListLinks {
        route: get "/api/v1/links",
        tag: "access",
        permission: Share,
        flags: [ChangesNothing],
        retry: ReadOnly,
        response: 200 List<LinkRecord> = "All that are still valid",
    }

    /// Check a link
    GetLink {
        route: get "/api/v1/links/{id}",
        tag: "access",
        permission: Share,
        flags: [ChangesNothing],
        retry: ReadOnly,
        path: "id": Id = "Id of the link",
        response: 200 LinkRecord = "The link is valid.",
        errors: [404 ErrorBody = "It has expired or was withdrawn, or its file was deleted or moved."],
    }

    /// Withdraw a link
    WithdrawLink {
        route: delete "/api/v1/links/{id}",
        tag: "access",
        permission: Share,
        retry: Keyed,
        path: "id": Id = "Id of the link",
        shared: [IdempotencyParams],
        response: 200 Success = "The link has ended.",
        errors: [404 ErrorBody = "The caller has no such link."],
    }

    /// Count a file that is dropped through a link
    CountDrop {
        route: post "/api/v1/links/{id}/drops",
        tag: "access",
        permission: Share,
        retry: Keyed,
        path: "id": Id = "Id of the link",
        shared: [IdempotencyParams],
        request: CountDropRequest,
        response: 200 Success = "The file is counted.",
        errors: [
            404 ErrorBody = "The caller has no such link for dropping files.",
            409 ErrorBody = "The link has no room for the file.",
        ],
    }
}
