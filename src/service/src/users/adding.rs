//! Adds a user, and finds out what the user's folder would give away.

use std::collections::BTreeSet;

use unicode_normalization::UnicodeNormalization as _;
use zephyrfs_core::Rejection;
use zephyrfs_core::command::UserStep;
use zephyrfs_core::engine::At;
use zephyrfs_core::id::Stage;
use zephyrfs_core::row::{Publicity, SEAL_PREFIX, TokenKind, TokenRow, User};
use zephyrfs_proto::coordinator::SetPolicyRequest;
use zephyrfs_proto::rest::{AddUserRequest, CreatedCredential, CredentialKind};

use super::credentials::NewCredential;
use super::{Users, refusal};
use crate::base::{InvalidField, RequestContext, ServiceError, of_kind, validate};

/// Maximum length of a name or a folder in bytes. The id of a row, and so a page token, contains the name.
const MAX_NAME: usize = 64;

/// Number of other holders of a folder that a message names.
const MAX_NAMED: usize = 5;

/// Validates a name that must also work as a top-level folder and in the path of a URL.
fn simple_name(field: &str, text: &str) -> Result<String, ServiceError> {
    let name: String = text.trim().nfc().collect();
    let name = validate::plain_text(field, name, MAX_NAME)?;
    if name.is_empty() {
        return validate::invalid(field, "must not be empty");
    }
    if name.contains(['/', '\\', '*']) || name.starts_with('.') || name.starts_with(SEAL_PREFIX) {
        return refusal(format!(
            "the {field} {name:?} cannot be used; it must not contain /, \\ or *, or start with a dot or with {SEAL_PREFIX}"
        ));
    }
    Ok(name)
}

impl Users {
    /// Adds a user together with the policy of the folder, and returns the first sign-in.
    ///
    /// # Errors
    /// [`ServiceError`]; `FolderInUse` unless the folder is new or the request accepts it.
    pub async fn add(
        &self,
        request: AddUserRequest,
        context: RequestContext,
    ) -> Result<At<CreatedCredential>, ServiceError> {
        let name = simple_name("name", &request.name)?;
        let folder = match &request.folder {
            Some(folder) => simple_name("folder", folder.trim().trim_matches('/'))?,
            None => name.clone(),
        };
        let user = User {
            name,
            id: rand::random(),
            folder: folder + "/",
            is_read_only: request.is_read_only,
            is_leaving: false,
        };
        context.scope.describe(format_args!("user {}", user.name));
        let quota = i64::try_from(request.quota).map_err(|_| InvalidField::new("quota", "is too large"))?;
        let mut policy = None;
        if quota > 0 || request.keep_deleted.is_some() {
            let settings = SetPolicyRequest {
                prefix: user.folder.clone(),
                quota: (quota > 0).then_some(quota),
                keep_deleted: request.keep_deleted,
                ..SetPolicyRequest::default()
            };
            policy = Some(Box::new(self.policies.plan_policy(settings, &context).await?));
        }

        // The rules check the name too. Here it spares the operator a question about the folder.
        let At { index, value: known } = self.find(&user.name, &context).await?;
        if let Some(known) = known {
            let rejection = Rejection::name_taken(&known.user);
            return Err(ServiceError::Rejected { rejection, index });
        }
        if !request.use_existing_folder {
            let uses = self.uses_of(&user.folder, &context.following(index)).await?;
            if !uses.is_empty() {
                let reason = format!("the folder {} {}", user.folder, uses.join(", and "));
                return Err(ServiceError::FolderInUse { reason });
            }
        }

        let sign_in = NewCredential::of(&user, "first link".to_owned(), CredentialKind::Browser, None);
        let prefix = policy.as_ref().map(|change| change.prefix.clone());
        let step = UserStep::Add {
            policy,
            sign_in: sign_in.row.clone(),
        };
        let index = self.access.change_user(&user, step, &context).await?;
        // The response has the only copy of the token, so nothing may fail it now.
        if let Some(prefix) = prefix
            && let Err(error) = self
                .policies
                .settle_policy(&prefix, index, context.deadline)
                .await
        {
            tracing::debug!(%error, prefix, "The leader will apply the policy");
        }
        Ok(At {
            index,
            value: sign_in.into_response(self.base.now()),
        })
    }

    /// Describes what a new user would get with a folder, and who would get the user's files.
    async fn uses_of(&self, folder: &str, context: &RequestContext) -> Result<Vec<String>, ServiceError> {
        let mut uses = Vec::new();
        if self.has_rows(Stage::Current, folder, context).await? {
            uses.push("has files, which the new user would see".to_owned());
        }
        if self.has_rows(Stage::Deleted, folder, context).await? {
            uses.push("has deleted files or earlier versions, which the new user could restore".to_owned());
        }
        let policies = self.base.policies(context.freshness, context.deadline).await?;
        let is_public = policies.value.0.iter().any(|(prefix, row)| {
            let is_inside = prefix.trim_start_matches('/').starts_with(folder);
            is_inside && row.settings.public > Some(Publicity::Off)
        });
        if is_public {
            uses.push("is public, or has a public folder".to_owned());
        }
        let holders = self.holders_of(folder).await?;
        if !holders.is_empty() {
            let named: Vec<&str> = holders.iter().take(MAX_NAMED).map(String::as_str).collect();
            let rest = if holders.len() > MAX_NAMED {
                " and others"
            } else {
                ""
            };
            uses.push(format!("would be shared with {}{rest}", named.join(", ")));
        }
        Ok(uses)
    }

    async fn has_rows(
        &self,
        stage: Stage,
        folder: &str,
        context: &RequestContext,
    ) -> Result<bool, ServiceError> {
        let mut scan = self
            .base
            .scan_files((stage, folder), context.freshness, context.deadline);
        while let Some(page) = scan.next_page().await? {
            if !page.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the names of the users, and of the tokens with prefixes, that open a part of a folder.
    pub(super) async fn holders_of(&self, folder: &str) -> Result<BTreeSet<String>, ServiceError> {
        let overlaps = |start: &String| start.starts_with(folder) || folder.starts_with(start.as_str());
        let now = self.base.now();
        let users = self.all().await?.into_iter().map(|row| row.user);
        let mut holders: BTreeSet<String> = users
            .filter(|user| user.folder == folder)
            .map(|user| user.name)
            .collect();
        let mut scan = self.base.scan_named_rows();
        while let Some(page) = scan.next_page().await? {
            for (_, token) in of_kind::<TokenRow>(page) {
                if token.kind == TokenKind::Token
                    && !token.is_expired(now)
                    && token.prefixes.iter().any(overlaps)
                {
                    holders.insert(format!("the token {}", token.name));
                }
            }
        }
        Ok(holders)
    }
}
