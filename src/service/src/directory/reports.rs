//! Checks and records what a node has learned.

use zephyrfs_core::Rejection;
use zephyrfs_core::command::RecordKnowledge;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::Knowledge;
use zephyrfs_core::row::capability::JOINED;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::MAX_REPORTED;
use zephyrfs_tls::from_pem;
use zephyrfs_tls::succession::{is_signed_by, key_id, vouch_for};

use super::DirectoryKeeper;
use crate::base::{RequestContext, ServiceError, validate};

/// Each of a node's certificates costs several checks of signatures.
const MAX_CHAIN: usize = 3;
const MAX_CERTIFICATE_BYTES: usize = 16 << 10;
const MAX_DIGEST_LENGTH: usize = 16;

impl DirectoryKeeper {
    /// Records the report of a node, and tells it what to do next.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node is not registered.
    pub async fn report(
        &self,
        request: wire::ReportKnowledgeRequest,
        context: RequestContext,
    ) -> Result<wire::ReportKnowledgeResponse, ServiceError> {
        let wire::ReportKnowledgeRequest {
            node_id,
            replicas,
            authorities,
            mut certificates,
            backups,
        } = request;
        let node: NodeId = validate::id(&self.base.limits, "node_id", node_id)?;
        context.scope.check(node.as_str())?;
        check_digests("replicas", &replicas)?;
        check_digests("authorities", &authorities)?;
        validate::at_most("backups", "backups", backups.len(), MAX_REPORTED)?;
        certificates.truncate(MAX_CHAIN);
        for certificate in &certificates {
            validate::at_most("certificates", "bytes", certificate.len(), MAX_CERTIFICATE_BYTES)?;
        }
        if let Some(reason) = self.access.node_ca_conflict() {
            return Err(ServiceError::Unavailable { reason });
        }

        let At { index, value: view } = self
            .base
            .view_of_node(&node, Freshness::default(), context.deadline)
            .await?;
        let Some(row) = view.nodes.get(&node) else {
            let rejection = Rejection::NodeNotFound { node };
            return Err(ServiceError::Rejected { rejection, index });
        };
        let review = self.backups.review(&node, row, &backups);
        let cluster = self.base.cluster_state.get();
        let lost = cluster
            .and_then(|row| row.predecessor)
            .or(self.known().recovered_from);
        let knowledge = Knowledge {
            replicas,
            authorities,
            issuer: certificates
                .first()
                .and_then(|own| self.issuer_of(own))
                .unwrap_or_default(),
            backup: review.kept,
            newer_backup_of: lost
                .filter(|lost| self.backups.has_newer(&backups, *lost))
                .map(|lost| lost.cluster),
        };
        let return_backups = self.backups.wants_back(node.as_str());
        if row.knowledge.as_deref() != Some(&knowledge) {
            let command = RecordKnowledge {
                node,
                knowledge,
                only_backup: false,
            };
            self.base.propose(command, None, context.deadline).await?;
        }
        Ok(wire::ReportKnowledgeResponse {
            must_renew: row.capabilities.contains_key(JOINED) && self.is_outdated(&certificates),
            backup: review.offer.map(|label| label.to_string()).unwrap_or_default(),
            return_backups,
        })
    }

    fn issuer_of(&self, certificate: &[u8]) -> Option<String> {
        let main = from_pem(&self.known().message.authorities.concat());
        let mut all = self.access.node_authorities().into_iter().chain(main);
        all.find(|ca| is_signed_by(certificate, ca)).map(|ca| key_id(&ca))
    }

    /// A certificate from the successor of this replica's CA is current too. Otherwise, nodes would change back and forth during a replacement.
    fn is_outdated(&self, chain: &[Vec<u8>]) -> bool {
        match (self.access.node_authorities().get(..1), chain) {
            (Some(issuing), [own, intermediates @ ..]) => !vouch_for(issuing, intermediates, own),
            _ => false,
        }
    }
}

fn check_digests(field: &'static str, digests: &[String]) -> Result<(), ServiceError> {
    validate::at_most(field, "ids", digests.len(), MAX_REPORTED)?;
    let is_digest = |text: &String| {
        (1..=MAX_DIGEST_LENGTH).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    if digests.iter().all(is_digest) {
        Ok(())
    } else {
        validate::invalid(field, "must be ids of up to 16 hex digits")
    }
}
