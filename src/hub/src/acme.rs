//! Orders a certificate from a public CA (ACME, RFC 8555).

use std::io;
use std::path::Path;
use std::time::Duration;

use instant_acme::{
    Account, AccountBuilder, AuthorizationStatus, ChallengeType, Identifier, NewAccount, NewOrder, Order,
    OrderStatus, Problem, RetryPolicy,
};
use serde::{Deserialize, Serialize};
use zephyrfs_runtime::errors::root_cause;
use zephyrfs_runtime::text;
use zephyrfs_tls::{Issued, write_whole};

use crate::certificate::CertificateError;
use crate::challenge::Challenge;

/// The directory of the default CA.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

const ACCOUNT: &str = "acme-account.json";
const AUTHORITIES: &str = "acme-ca.crt";

/// The library's requests have no timeout of their own.
const ORDER_TIMEOUT: Duration = Duration::from_secs(100);
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.3).timeout(Duration::from_secs(60));

/// A CA whose terms the operator has agreed to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeServer {
    /// URL of its directory.
    pub directory: String,
    /// The CA of that URL in PEM format, unless the system trusts it.
    pub authority: Option<String>,
}

/// An account is valid only at the CA that has created it.
#[derive(Serialize, Deserialize)]
struct SavedAccount {
    directory: String,
    credentials: instant_acme::AccountCredentials,
}

/// One attempt to get a certificate.
pub(crate) struct Attempt<'a> {
    pub(crate) server: &'a AcmeServer,
    pub(crate) host: &'a str,
    /// Holds the account.
    pub(crate) folder: &'a Path,
    pub(crate) challenge: &'a Challenge,
}

impl Attempt<'_> {
    pub(crate) async fn run(&self) -> Result<Issued, CertificateError> {
        let issued = tokio::time::timeout(ORDER_TIMEOUT, Box::pin(self.order())).await;
        self.challenge.clear();
        issued.unwrap_or_else(|_| Err(self.failed(instant_acme::Error::Timeout(None))))
    }

    async fn order(&self) -> Result<Issued, CertificateError> {
        let failed = |error| self.failed(error);
        let mut order = self.begin_order().await?;
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization.map_err(failed)?;
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let Some(mut offered) = authorization.challenge(ChallengeType::TlsAlpn01) else {
                return Err(failed(instant_acme::Error::Unsupported("TLS-ALPN-01")));
            };
            let digest = offered.key_authorization().digest().as_ref().to_vec();
            self.challenge.set(self.host, &digest)?;
            offered.set_ready().await.map_err(failed)?;
        }

        match order.poll_ready(&POLLING).await {
            Ok(OrderStatus::Ready) => {}
            // The challenge says more than the order.
            Ok(_) | Err(instant_acme::Error::Api(_)) => return Err(self.failed_challenge(order).await),
            Err(error) => return Err(failed(error)),
        }
        let key = order.finalize().await.map_err(failed)?;
        let certificate = order.poll_certificate(&POLLING).await.map_err(failed)?;
        Ok(Issued { certificate, key })
    }

    async fn begin_order(&self) -> Result<Order, CertificateError> {
        let names = [Identifier::Dns(self.host.to_owned())];
        let request = NewOrder::new(&names);
        if let Some(account) = self.saved_account().await? {
            match account.new_order(&request).await {
                Err(instant_acme::Error::Api(problem)) if is_about_account(&problem) => {
                    tracing::warn!(%problem, "The CA no longer accepts the hub's account; creating another");
                }
                order => return order.map_err(|error| self.failed(error)),
            }
        }
        let order = self.create_account().await?.new_order(&request).await;
        order.map_err(|error| self.failed(error))
    }

    fn client(&self) -> Result<AccountBuilder, CertificateError> {
        let builder = match &self.server.authority {
            Some(authority) => {
                // The library takes a CA only from a file.
                self.write(AUTHORITIES, authority)?;
                Account::builder_with_root(self.folder.join(AUTHORITIES))
            }
            None => Account::builder(),
        };
        builder.map_err(|error| self.failed(error))
    }

    async fn saved_account(&self) -> Result<Option<Account>, CertificateError> {
        let read = || -> io::Result<SavedAccount> {
            let content = text::read_file(&self.folder.join(ACCOUNT))?;
            Ok(serde_json::from_str(&content)?)
        };
        let saved = match read() {
            Ok(saved) if saved.directory == self.server.directory => saved,
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                // The text of the error could quote the key.
                tracing::warn!(file = ACCOUNT, kind = %error.kind(), "Cannot read the hub's account; creating another");
                return Ok(None);
            }
            Ok(_) | Err(_) => return Ok(None),
        };
        let account = self.client()?.from_credentials(saved.credentials).await;
        account.map(Some).map_err(|error| self.failed(error))
    }

    async fn create_account(&self) -> Result<Account, CertificateError> {
        let request = NewAccount {
            contact: &[],
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let directory = self.server.directory.clone();
        let created = self.client()?.create(&request, directory.clone(), None).await;
        let (account, credentials) = created.map_err(|error| self.failed(error))?;
        let saved = serde_json::to_string(&SavedAccount {
            directory,
            credentials,
        });
        self.write(ACCOUNT, &saved.map_err(|error| self.failed(error.into()))?)?;
        Ok(account)
    }

    fn write(&self, name: &str, content: &str) -> Result<(), CertificateError> {
        let path = self.folder.join(name);
        write_whole(&path, content, 0o600).map_err(|source| CertificateError::File { path, source })
    }

    async fn failed_challenge(&self, mut order: Order) -> CertificateError {
        let mut problem = order.state().error.clone();
        let mut authorizations = order.authorizations();
        while let Some(Ok(mut authorization)) = authorizations.next().await {
            if let Ok(state) = authorization.refresh().await {
                let of_challenge = state.challenges.iter().find_map(|tried| tried.error.clone());
                problem = of_challenge.or(problem);
            }
        }
        let detail = problem.and_then(|problem| problem.detail);
        CertificateError::NotValidated {
            host: self.host.to_owned(),
            reason: detail.unwrap_or_else(|| "it names no reason".to_owned()),
        }
    }

    #[allow(clippy::needless_pass_by_value, reason = "`map_err` passes errors by value")]
    fn failed(&self, error: instant_acme::Error) -> CertificateError {
        CertificateError::Acme {
            directory: self.server.directory.clone(),
            reason: root_cause(&error),
        }
    }
}

fn is_about_account(problem: &Problem) -> bool {
    matches!(
        problem.r#type.as_deref(),
        Some("urn:ietf:params:acme:error:accountDoesNotExist" | "urn:ietf:params:acme:error:unauthorized")
    )
}
