//! Operations for receivers of messages, scheduled mirrors, and mass changes of folders.

use zephyrfs_proto::rest::{
    AddReceiverRequest, AnnounceMirrorRequest, List, MassChangeRecord, MirrorRecord, ReceiverRecord, Success,
};

routes! {
    /// Add a receiver of messages about problems
    ///
    /// If a receiver has this URL already, it gets the new kind and interval. So requests are idempotent without an idempotency key.
    AddReceiver {
        route: post "/api/v1/receivers",
        tag: "monitoring",
        permission: Operate,
        flags: [SecretBody],
        retry: Idempotent,
        request: AddReceiverRequest,
        response: 200 ReceiverRecord = "The receiver",
        errors: [409 ErrorBody = "The cluster has 12 receivers."],
    }

    /// List the receivers, without their URLs
    ListReceivers {
        route: get "/api/v1/receivers",
        tag: "monitoring",
        permission: Operate,
        retry: ReadOnly,
        shared: [FreshnessParams],
        response: 200 List<ReceiverRecord> = "All receivers",
    }

    /// Remove a receiver
    RemoveReceiver {
        route: delete "/api/v1/receivers/{id}",
        tag: "monitoring",
        permission: Operate,
        retry: Idempotent,
        path: "id": Id = "Id of the receiver",
        response: 200 Success = "It gets no further messages.",
        errors: [404 ErrorBody = "There is no such receiver."],
    }

    /// Send a test message
    TestReceiver {
        route: post "/api/v1/receivers/{id}/test",
        tag: "monitoring",
        permission: Operate,
        retry: Idempotent,
        path: "id": Id = "Id of the receiver",
        response: 200 Success = "The receiver has taken the message.",
        errors: [
            404 ErrorBody = "There is no such receiver.",
            409 ErrorBody = "The receiver has not taken it.",
        ],
    }

    /// Announce a scheduled mirror, or its success
    ///
    /// A mirror that has not succeeded for two periods is a problem. Requests are idempotent without an idempotency key.
    AnnounceMirror {
        route: post "/api/v1/mirrors",
        tag: "monitoring",
        permission: DeleteFiles,
        retry: Idempotent,
        request: AnnounceMirrorRequest,
        response: 200 MirrorRecord = "The mirror",
        errors: [409 ErrorBody = "Its top-level folder has 100 mirrors, or the cluster has 5,000."],
    }

    /// List the scheduled mirrors
    ListMirrors {
        route: get "/api/v1/mirrors",
        tag: "monitoring",
        permission: Read,
        retry: ReadOnly,
        shared: [FreshnessParams],
        response: 200 List<MirrorRecord> = "Those of the folders that the caller may read",
    }

    /// Stop watching a mirror
    ForgetMirror {
        route: delete "/api/v1/mirrors",
        tag: "monitoring",
        permission: DeleteFiles,
        retry: Idempotent,
        query: ["folder": FileId = "Id of the folder or file that it writes"],
        response: 200 Success = "It is not watched until it announces itself again.",
        errors: [404 ErrorBody = "The caller has no such mirror."],
    }

    /// List the moments before a large part of a folder was deleted or replaced
    ///
    /// This reads all versions in the folder.
    ListMassChanges {
        route: get "/api/v1/mass-changes",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        query: ["folder": Option<FilePrefix> = "Id of the folder. Without it, all folders that the caller may read."],
        shared: [FreshnessParams],
        response: 200 List<MassChangeRecord> = "The changes of the folder and its direct subfolders, the latest first",
    }
}
