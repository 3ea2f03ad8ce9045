//! Routes for receivers of messages, scheduled mirrors, and mass changes of folders.

use zephyrfs_operations as op;
use zephyrfs_proto::rest::{
    AddReceiverRequest, AnnounceMirrorRequest, List, MassChangeRecord, MirrorRecord, ReceiverRecord, Success,
};

use super::{Api, ApiCall};

impl Api {
    /// Adds a receiver of messages about problems. If one has this URL already, it is changed.
    pub fn add_receiver(&self, receiver: &AddReceiverRequest) -> ApiCall<'static, ReceiverRecord> {
        self.call_with(op::AddReceiver, [], receiver)
    }

    /// Lists the receivers, without their URLs.
    pub fn receivers(&self) -> ApiCall<'static, List<ReceiverRecord>> {
        self.call(op::ListReceivers, [])
    }

    /// Removes a receiver.
    pub fn remove_receiver<'r>(&self, id: &'r str) -> ApiCall<'r, Success> {
        self.call(op::RemoveReceiver, [id])
    }

    /// Sends a test message. The call fails with status 409 if the receiver does not take it.
    pub fn test_receiver<'r>(&self, id: &'r str) -> ApiCall<'r, Success> {
        self.call(op::TestReceiver, [id])
    }

    /// Announces a scheduled mirror, or its success. Two periods without a success are a problem of the cluster.
    pub fn announce_mirror(&self, mirror: &AnnounceMirrorRequest) -> ApiCall<'static, MirrorRecord> {
        self.call_with(op::AnnounceMirror, [], mirror)
    }

    /// Lists the scheduled mirrors of the folders that this client may read.
    pub fn mirrors(&self) -> ApiCall<'static, List<MirrorRecord>> {
        self.call(op::ListMirrors, [])
    }

    /// Ends the watch over a mirror. The call fails with status 404 if the folder has none.
    pub fn forget_mirror(&self, folder: &str) -> ApiCall<'static, Success> {
        self.call(op::ForgetMirror, []).query("folder", folder)
    }

    /// Lists the moments before a large part of a folder, or of a direct subfolder, was deleted or replaced.
    pub fn mass_changes(&self, folder: &str) -> ApiCall<'static, List<MassChangeRecord>> {
        self.call(op::ListMassChanges, []).query("folder", folder)
    }
}
