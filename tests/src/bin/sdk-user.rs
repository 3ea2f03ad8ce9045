//! A program that uses only the SDK, for the tests in other languages.

use std::io::{Read as _, Write as _, stdin, stdout};
use std::path::PathBuf;
use std::sync::Arc;

use clap::{Parser, ValueEnum};
use zephyrfs_client::{Access, Client, ClientFiles, Files, NodeClient, PutOptions, Token};

const USER_AGENT: &str = "sdk-user/1.0";

/// Stores standard input in a secure cluster, or writes a file to standard output
#[derive(Parser)]
struct Args {
    action: Action,
    id: String,
    #[arg(long)]
    endpoint: String,
    #[arg(long)]
    ca_file: PathBuf,
    #[arg(long)]
    token_file: PathBuf,
}

#[derive(Clone, Copy, ValueEnum)]
enum Action {
    Put,
    Get,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args = Args::parse();
    let certificates = ClientFiles {
        ca: Some(args.ca_file),
        ..ClientFiles::default()
    };
    let token = Token::in_file(&args.token_file)?;
    let access = Access::new(&certificates, Some(token))?;
    let client = Client::with_access(args.endpoint.parse()?, USER_AGENT, access);
    let files = Files::new(
        Arc::new(client),
        NodeClient::new(USER_AGENT, &certificates, None)?,
    );
    match args.action {
        Action::Put => {
            let mut content = Vec::new();
            stdin().read_to_end(&mut content)?;
            files
                .put_bytes(&args.id, content.into(), &PutOptions::default())
                .await?;
        }
        Action::Get => stdout().write_all(&files.get_bytes(&args.id).await?)?,
    }
    Ok(())
}
