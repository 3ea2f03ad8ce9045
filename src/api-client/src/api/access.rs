//! Routes for tokens, invitations, certificates and the links of gateways.

use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::{CreateInvitationRequest, CreateInvitationResponse};
use zephyrfs_proto::rest::{
    CallerRecord, CheckRelayPassResponse, CountDropRequest, CreateLinkRequest, CreateTokenRequest,
    CreatedToken, LinkRecord, List, RevokeCertificateRequest, Success, TokenRecord,
};
use zephyrfs_tls::joined::RelayCredentials;

use super::{Api, ApiCall, Pages};

impl Api {
    /// Returns the name and the rights of this client.
    pub fn caller(&self) -> ApiCall<'static, CallerRecord> {
        self.call(op::GetCaller, [])
    }

    /// Records a link of a gateway. A retry may leave a second record, which expires unused.
    pub fn create_link(&self, link: &CreateLinkRequest) -> ApiCall<'static, LinkRecord> {
        self.call_with(op::CreateLink, [], link)
    }

    /// Lists this client's links that are still valid.
    pub fn links(&self) -> ApiCall<'static, List<LinkRecord>> {
        self.call(op::ListLinks, [])
    }

    /// Returns one of them. The call fails with status 404 if the link has ended.
    pub fn link<'r>(&self, id: &'r str) -> ApiCall<'r, LinkRecord> {
        self.call(op::GetLink, [id])
    }

    /// Ends a link.
    pub fn withdraw_link<'r>(&self, id: &'r str) -> ApiCall<'r, Success> {
        self.call(op::WithdrawLink, [id])
    }

    /// Counts a file against the room of a link. The call fails with status 409 if it does not fit.
    pub fn count_drop<'r>(&self, id: &'r str, file: &CountDropRequest) -> ApiCall<'r, Success> {
        self.call_with(op::CountDrop, [id], file)
    }

    /// Lists tokens, without their secret parts, and revoked certificates.
    pub fn tokens(&self) -> Pages<List<TokenRecord>> {
        self.pages(op::ListTokens)
    }

    /// Creates a token. The request is not retried once it may have arrived, because that would create another one.
    pub fn create_token(&self, token: &CreateTokenRequest) -> ApiCall<'static, CreatedToken> {
        self.call_with(op::CreateToken, [], token)
    }

    /// Revokes the token with this id.
    pub fn revoke_token<'r>(&self, id: &'r str) -> ApiCall<'r, Success> {
        self.call(op::RevokeToken, [id])
    }

    /// Creates an invitation for storage nodes, or for the one with a name. Like [`Self::create_token`], it is not retried.
    pub fn create_invitation(
        &self,
        invitation: &CreateInvitationRequest,
        name: Option<&str>,
    ) -> ApiCall<'static, CreateInvitationResponse> {
        self.call_with(op::CreateInvitation, [], invitation)
            .optional_query("name", name)
    }

    /// Asks whether a relay may serve a node. This needs no credentials.
    pub fn check_relay_pass(&self, shown: &RelayCredentials) -> ApiCall<'static, CheckRelayPassResponse> {
        self.call(op::CheckRelayPass, [])
            .query("node_id", &shown.node_id)
            .query("certificates", &shown.certificates)
            .query("pass", &shown.pass)
    }

    /// Revokes a certificate.
    pub fn revoke_certificate(&self, certificate: &RevokeCertificateRequest) -> ApiCall<'static, Success> {
        self.call_with(op::RevokeCertificate, [], certificate)
    }
}
