//! `coordinator user s3-key`. The coordinator creates the token, and only a gateway can turn it into a key.

use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use zephyrfs_client::ClientFiles;
use zephyrfs_proto::rest::{CreateCredentialRequest, CredentialKind};
use zephyrfs_runtime::errors::root_cause;

use crate::display::{self, escaped};
use crate::exit::CliError;
use crate::session::Session;
use crate::{table, values};

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub(crate) struct S3KeyArgs {
    /// Name of the user
    #[arg(value_parser = values::id)]
    user: String,
    /// Name by which the user recognizes the key
    #[arg(long, default_value = "S3 key")]
    name: String,
    /// Limit the key to a folder inside the user's, such as anna/backups [default: the whole folder]
    #[arg(long)]
    folder: Option<String>,
    /// Address of the file manager [default: the coordinator's http.file_manager_url]
    #[arg(long, value_name = "URL")]
    file_manager: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct AccessKey {
    access_key_id: String,
    secret_access_key: String,
}

pub(super) async fn run(args: S3KeyArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let api = session.api();
    let caller = session.send(api.caller()).await?.read()?;
    let gateway = args.file_manager.unwrap_or(caller.file_manager_url);
    if gateway.is_empty() {
        return Err(CliError::Local(
            "an S3 key needs a gateway; name it with --file-manager, or set http.file_manager_url".to_owned(),
        ));
    }
    let request = CreateCredentialRequest {
        name: args.name,
        kind: CredentialKind::S3Key,
        folder: args.folder,
    };
    let creation = api.create_user_credential(&args.user, &request);
    let created = session.send(creation).await?.read()?;
    let ca = session.args.credentials.ca_file.clone();
    let key = match fetch_key(&gateway, &created.token, ClientFiles { ca, identity: None }).await {
        Ok(key) => key,
        Err(problem) => {
            session.send(api.revoke_token(&created.credential.id)).await?;
            let message = format!("the gateway at {gateway} made no S3 key: {problem}");
            return Err(CliError::Local(escaped(&message)));
        }
    };
    session.output.result(&key, |key| {
        table::fields([
            ("Access key id", display::text(&key.access_key_id)),
            ("Secret", display::text(&key.secret_access_key)),
            ("Folder", display::text(&created.credential.folder)),
        ])
    })
}

/// A gateway has its certificate from the cluster's CA, or from a public one.
async fn fetch_key(gateway: &str, token: &str, trusted: ClientFiles) -> Result<AccessKey, String> {
    let url = format!("{}/api/access-key", gateway.trim_end_matches('/'));
    let request = |files: &ClientFiles| -> Result<_, String> {
        let tls = files.config("http/1.1").map_err(|error| error.to_string())?;
        let builder = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .no_proxy();
        let client = builder
            .timeout(TIMEOUT)
            .build()
            .map_err(|error| root_cause(&error))?;
        let post = client.post(&url).bearer_auth(token);
        Ok(post.header("content-type", "application/json").body("{}"))
    };
    let mut sent = request(&trusted)?.send().await;
    if trusted.ca.is_some() && sent.as_ref().is_err_and(reqwest::Error::is_connect) {
        sent = request(&ClientFiles::default())?.send().await;
    }
    let response = sent.map_err(|error| root_cause(&error))?;
    let status = response.status();
    let body = response.bytes().await.map_err(|error| root_cause(&error))?;
    serde_json::from_slice(&body).map_err(|_| {
        let start: String = String::from_utf8_lossy(&body).chars().take(300).collect();
        format!("{status} {start}")
    })
}
