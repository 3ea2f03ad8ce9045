//! The targets that a request may touch. The API has checked its operation before.

use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::Arc;

use zephyrfs_core::Rejection;
use zephyrfs_core::command::Author;
use zephyrfs_core::id::{FileId, NodeId};
use zephyrfs_core::row::Ownership;
use zephyrfs_runtime::prefix;
use zephyrfs_tls::Permission;

use super::error::ServiceError;
use super::identity::{Identity, Reach};

/// The sender of a request, and its entries in the audit log.
pub trait Caller: fmt::Debug + Send + Sync {
    /// Returns who it is, if it has valid credentials.
    fn identity(&self) -> Option<&Identity>;
    /// Returns its IP address.
    fn address(&self) -> Option<IpAddr>;
    /// Returns where it has the permission for its operation.
    fn reach(&self) -> &Reach;
    /// Returns true if missing permissions lead to denials.
    fn is_enforced(&self) -> bool;
    /// Checks a caller that is admitted only if it turns out to be this registered node.
    ///
    /// # Errors
    /// The reason for refusing it.
    fn check_outsider(&self, node: &str) -> Result<(), String>;
    /// Records that it lacks a permission.
    fn report_refusal(&self, reason: &dyn fmt::Display);
    /// Records that it has changed a file, or may have.
    fn report_change(&self, file: &str, result: &str);
    /// Adds to the details of an administrative change.
    fn describe(&self, detail: fmt::Arguments<'_>);
}

/// The targets that a request may touch. The default, for the coordinator's own work, has no limits.
#[derive(Debug, Clone, Default)]
pub struct Scope(Option<Arc<dyn Caller>>);

impl Scope {
    /// Creates the scope of a request.
    pub fn of(caller: Arc<dyn Caller>) -> Self {
        Self(Some(caller))
    }

    /// Returns the caller, if it has valid credentials.
    pub fn identity(&self) -> Option<&Identity> {
        self.0.as_ref()?.identity()
    }

    /// Returns the user that the caller's token belongs to.
    pub(crate) fn ownership(&self) -> Option<&Ownership> {
        self.identity()?.ownership.as_deref()
    }

    /// Returns the IP address of the caller.
    pub fn address(&self) -> Option<IpAddr> {
        self.0.as_ref()?.address()
    }

    /// Returns a number for the credentials, by which callers share limits. All anonymous ones have 0.
    pub fn party(&self) -> u64 {
        self.identity().map_or(0, |identity| {
            BuildHasherDefault::<DefaultHasher>::new().hash_one(&identity.credential)
        })
    }

    pub(crate) fn reach(&self) -> &Reach {
        static ALL: Reach = Reach::All;
        self.0.as_ref().map_or(&ALL, |caller| caller.reach())
    }

    pub(crate) fn is_enforced(&self) -> bool {
        self.0.as_ref().is_some_and(|caller| caller.is_enforced())
    }

    /// Adds to the details of an administrative change in the audit log.
    pub fn describe(&self, detail: fmt::Arguments<'_>) {
        if let Some(caller) = &self.0 {
            caller.describe(detail);
        }
    }

    /// Records a missing permission. Every denial of a target passes here, so the mode `log` reports exactly these.
    ///
    /// # Errors
    /// The given one, if permissions are enforced.
    pub fn refuse(&self, error: ServiceError) -> Result<(), ServiceError> {
        if let Some(caller) = &self.0 {
            caller.report_refusal(&error);
        }
        if self.is_enforced() { Err(error) } else { Ok(()) }
    }

    pub(crate) fn forbid(&self, reason: String) -> Result<(), ServiceError> {
        self.refuse(ServiceError::Forbidden { reason })
    }

    /// Returns the client if it may only act for its own storage node.
    pub(crate) fn node(&self) -> Option<&Identity> {
        self.identity().filter(|_| *self.reach() == Reach::OwnNode)
    }

    /// Returns the owner of the files that the request registers, if that is a storage node.
    pub(crate) fn owner(&self) -> Option<NodeId> {
        self.node().map(Identity::owner)
    }

    /// See [`Caller::check_outsider`].
    pub(crate) fn check_outsider(&self, node: &str) -> Result<(), ServiceError> {
        let checked = self
            .0
            .as_ref()
            .map_or(Ok(()), |caller| caller.check_outsider(node));
        checked.map_err(|reason| ServiceError::Forbidden { reason })
    }

    /// Checks that the request may act for a node. An empty id is no node; its validation says so.
    ///
    /// # Errors
    /// [`ServiceError::ForeignNode`], or [`ServiceError::Forbidden`] because of the caller's address.
    pub fn check(&self, node: &str) -> Result<(), ServiceError> {
        self.check_outsider(node)?;
        let own = match self
            .node()
            .filter(|_| !node.is_empty())
            .map(|identity| &identity.node)
        {
            None => return Ok(()),
            Some(Some(own)) if own.as_str() == node => return Ok(()),
            Some(Some(own)) => own.to_string(),
            Some(None) => "that it registers first".to_owned(),
        };
        self.refuse(ServiceError::ForeignNode {
            node: super::validate::quoted(node),
            own,
        })
    }

    /// Returns the prefixes that limit the request, if any.
    pub(crate) fn prefixes(&self) -> Option<&[String]> {
        match self.reach() {
            Reach::Files(prefixes) => Some(prefixes),
            Reach::All | Reach::OwnNode => None,
        }
    }

    /// Returns the starts of the ids for which the caller has a permission, whatever its operation is. An empty one covers all.
    pub(crate) fn prefixes_with(&self, permission: Permission) -> Vec<String> {
        let reach = match self.identity() {
            _ if !self.is_enforced() => Some(Reach::All),
            identity => identity.and_then(|identity| identity.reach(permission)),
        };
        match reach {
            Some(Reach::All) => vec![String::new()],
            Some(Reach::Files(prefixes)) => prefixes,
            Some(Reach::OwnNode) | None => Vec::new(),
        }
    }

    /// Returns true if the caller may do all that operators may, whatever its operation is.
    pub(crate) fn is_operator(&self) -> bool {
        !self.prefixes_with(Permission::Operate).is_empty()
    }

    /// Returns true if the file with this public id may appear in a response.
    pub(crate) fn shows(&self, file: &str) -> bool {
        self.reach().includes(file) || !self.is_enforced()
    }

    /// Returns true if all files with this start may appear in a response.
    pub(crate) fn shows_all(&self, start: &str) -> bool {
        self.reach().includes_all(start) || !self.is_enforced()
    }

    /// Refuses a request about `what` unless it is within the prefixes.
    pub(crate) fn require(&self, is_within: bool, what: fmt::Arguments<'_>) -> Result<(), ServiceError> {
        match self.prefixes().filter(|_| !is_within) {
            None => Ok(()),
            Some(prefixes) => self.forbid(format!(
                "{what}: these credentials only apply to {:?}",
                prefix::from_starts(prefixes)
            )),
        }
    }

    /// Checks that the request may touch a file in any stage.
    pub(crate) fn check_file(&self, file: &FileId) -> Result<(), ServiceError> {
        let id = file.parts().0;
        self.require(self.reach().includes(id), format_args!("file {id}"))
    }

    /// Returns true if an id is outside of the prefixes, but names a folder on the way to one. Clients look for a file before they
    /// take a name for a folder.
    pub(crate) fn is_parent(&self, file: &FileId) -> bool {
        let is_below = |prefix: &String| {
            let rest = prefix.strip_prefix(file.as_str().trim_end_matches('/'));
            rest.is_some_and(|rest| rest.starts_with('/'))
        };
        !self.reach().includes(file.as_str())
            && self
                .prefixes()
                .is_some_and(|prefixes| prefixes.iter().any(is_below))
    }

    /// Returns the prefixes that a list of the files below `prefix` consists of, in ascending order. One that ends with
    /// [`prefix::END`] stands for a single file.
    pub(crate) fn narrow<'p>(&'p self, prefix: &'p str) -> Result<Vec<&'p str>, ServiceError> {
        let Some(own) = self.prefixes().filter(|_| !self.reach().includes_all(prefix)) else {
            return Ok(vec![prefix]);
        };
        let within: Vec<&str> = own
            .iter()
            .map(String::as_str)
            .filter(|own| own.starts_with(prefix))
            .collect();
        self.require(!within.is_empty(), format_args!("prefix {prefix:?}"))?;
        Ok(if self.is_enforced() { within } else { vec![prefix] })
    }

    /// Returns the limits that apply when the request registers or uploads a file.
    pub(crate) fn author(&self) -> Author {
        match (self.node(), self.prefixes()) {
            (Some(node), _) => node.as_node(),
            (None, Some(_)) => Author::Limited,
            (None, None) => Author::Trusted,
        }
    }

    /// Waits for a change of a file, and records it if `result_of` names its effect, or if that is unknown.
    pub(crate) fn audit<T>(
        &self,
        file: &FileId,
        change: impl Future<Output = Result<T, ServiceError>>,
        result_of: impl FnOnce(&T) -> Option<&'static str>,
    ) -> impl Future<Output = Result<T, ServiceError>> {
        self.audit_all(std::slice::from_ref(file), change, result_of)
    }

    /// Like [`Self::audit`], for a change of several files.
    pub(crate) async fn audit_all<T>(
        &self,
        files: &[FileId],
        change: impl Future<Output = Result<T, ServiceError>>,
        result_of: impl FnOnce(&T) -> Option<&'static str>,
    ) -> Result<T, ServiceError> {
        let mut entry = AuditEntry {
            scope: self,
            files,
            result: Some("unknown"),
        };
        let changed = change.await;
        entry.result = match &changed {
            Ok(value) => result_of(value),
            Err(ServiceError::UnknownOutcome { .. }) => entry.result,
            Err(_) => None,
        };
        changed.inspect_err(|error| self.note_rejection(error))
    }

    /// Records a missing permission that the rules have found.
    pub(crate) fn note_rejection(&self, error: &ServiceError) {
        if let (
            Some(caller),
            ServiceError::Rejected {
                rejection: Rejection::ForeignFile { .. },
                ..
            },
        ) = (&self.0, error)
        {
            caller.report_refusal(error);
        }
    }
}

/// Written when it is dropped, which also happens if the client disconnects while its change takes effect.
struct AuditEntry<'s> {
    scope: &'s Scope,
    files: &'s [FileId],
    result: Option<&'static str>,
}

impl Drop for AuditEntry<'_> {
    fn drop(&mut self) {
        if let (Some(caller), Some(result)) = (&self.scope.0, self.result) {
            for file in self.files {
                caller.report_change(file.parts().0, result);
            }
        }
    }
}
