//! Routes for tokens, invitations and certificates.

use zephyrfs_proto::coordinator::{CreateInvitationRequest, CreateInvitationResponse};
use zephyrfs_proto::rest::{
    CheckRelayPassResponse, CreateTokenRequest, CreatedToken, List, RevokeCertificateRequest, Success,
    TokenRecord,
};
use zephyrfs_tls::joined::RelayCredentials;

use super::{Api, ApiCall, Pages};
use crate::{Request, RetrySafety};

impl Api {
    /// Lists tokens, without their secret parts, and revoked certificates.
    pub fn tokens(&self) -> Pages<List<TokenRecord>> {
        Pages::new(self, Request::get(["tokens"]))
    }

    /// Creates a token. The request is not retried once it may have arrived, because that would create another one.
    pub fn create_token(&self, token: &CreateTokenRequest) -> ApiCall<'static, CreatedToken> {
        self.post(&["tokens"], token, RetrySafety::Unsafe)
    }

    /// Revokes the token with this id.
    pub fn revoke_token<'r>(&self, id: &'r str) -> ApiCall<'r, Success> {
        self.call(Request::delete(["tokens", id], self.new_key()))
    }

    /// Creates an invitation for storage nodes. Like [`Self::create_token`], it is not retried.
    pub fn create_invitation(
        &self,
        invitation: &CreateInvitationRequest,
    ) -> ApiCall<'static, CreateInvitationResponse> {
        self.post(&["invitations"], invitation, RetrySafety::Unsafe)
    }

    /// Asks whether a relay may serve a node. This needs no credentials.
    pub fn check_relay_pass(&self, shown: &RelayCredentials) -> ApiCall<'static, CheckRelayPassResponse> {
        let request = Request::get(["relay-admission"])
            .query("node_id", &shown.node_id)
            .query("certificates", &shown.certificates)
            .query("pass", &shown.pass);
        self.call(request)
    }

    /// Revokes a certificate.
    pub fn revoke_certificate(&self, certificate: &RevokeCertificateRequest) -> ApiCall<'static, Success> {
        self.post(&["certificates", "revoke"], certificate, RetrySafety::Idempotent)
    }
}
