//! `coordinator token`: creates, lists and revokes tokens.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use zephyrfs_cipher::key_folder_of;
use zephyrfs_proto::rest::{CreateTokenRequest, CreatedToken, Success, TokenRecord};
use zephyrfs_tls::{Role, SIGN_IN_SUFFIX, token_id};

use crate::arguments::{ClientArgs, ListArgs, WriteArgs};
use crate::display;
use crate::exit::CliError;
use crate::list;
use crate::output::Format;
use crate::session::Session;
use crate::table::{self, Align};
use crate::{user, values};

/// Create, list and revoke tokens, which identify clients without a certificate
#[derive(Debug, Args)]
pub(crate) struct TokenCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: TokenAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TokenAction {
    /// Create a token and print it. It cannot be shown again
    Create {
        /// Name of the client, for the audit log
        #[arg(value_parser = values::id)]
        name: String,
        /// Role of the client
        #[arg(long, value_enum)]
        role: Role,
        /// Storage node that the token belongs to. Without it, a token with the role `node` admits one new node
        #[arg(long, value_name = "ID", value_parser = values::id)]
        node: Option<String>,
        /// Limit a viewer or a client to a folder or a file, such as photos; 'photos*' covers all ids that start with photos. Can be repeated
        #[arg(long = "prefix", value_name = "PREFIX", value_parser = NonEmptyStringValueParser::new())]
        prefixes: Vec<String>,
        /// Validity period [default: never]
        #[arg(long, value_name = "DURATION", value_parser = values::token_validity)]
        valid_for: Option<Duration>,
    },
    /// Print a link that signs you in to the status page as an operator
    SignIn {
        /// Time after which the sign-in ends
        #[arg(long, value_name = "DURATION", default_value = "12h", value_parser = values::token_validity)]
        valid_for: Duration,
    },
    /// List tokens, without their secret parts, and revoked certificates
    List(ListArgs),
    /// Revoke a token
    Revoke {
        /// The token, or its id: the part between the first and the second underscore
        #[arg(value_parser = values::id)]
        id: String,
        #[command(flatten)]
        write: WriteArgs,
    },
}

impl TokenAction {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let api = session.api();
        match self {
            Self::Create {
                name,
                role,
                node,
                prefixes,
                valid_for,
            } => {
                let request = CreateTokenRequest {
                    name,
                    role: role.as_str().to_owned(),
                    node_id: node,
                    valid_for: valid_for.map(|span| format!("{}s", span.as_secs())),
                    prefixes,
                };
                let render = |created: CreatedToken| display::text(&created.token) + "\n";
                session.show(api.create_token(&request), render).await?;
                // Scripts often read both streams as one.
                if session.output.format() != Format::Table {
                    return Ok(());
                }
                if request.prefixes.is_empty() && matches!(role, Role::Client | Role::Viewer) {
                    session.output.note(
                        "this token opens all files; to limit a token to a folder, create it with --prefix",
                    );
                }
                for folder in partly_opened_folders(&request.prefixes) {
                    session.output.note(&format!(
                        "if the cluster encrypts, this token gets the key of all of {}, so its holder could decrypt the rest of that \
                         folder on a storage node's disk; to prevent that, give them a top-level folder",
                        display::escaped(folder)
                    ));
                }
                Ok(())
            }
            Self::SignIn { valid_for } => sign_in(valid_for, session).await,
            Self::List(args) => list::print(session, api.tokens(), args, |tokens| render(&tokens)).await,
            Self::Revoke { id, write } => {
                let render = |revoked: Success| display::outcome(revoked.message, || "revoked".to_owned());
                let revocation = api.revoke_token(token_id(&id)).with_key(write.key());
                session.show(revocation, render).await
            }
        }
    }
}

/// Returns the top-level folders of which these prefixes cover only a part.
fn partly_opened_folders(prefixes: &[String]) -> BTreeSet<&str> {
    let mut partly = BTreeSet::new();
    let mut wholly = BTreeSet::new();
    for prefix in prefixes {
        let folder = key_folder_of(prefix);
        match prefix.strip_prefix(folder) {
            Some("" | "/" | "/*") => wholly.insert(folder),
            _ => partly.insert(folder),
        };
    }
    &partly - &wholly
}

/// The token is in the fragment of the link, which browsers send to no server.
async fn sign_in(valid_for: Duration, session: &mut Session<'_>) -> Result<(), CliError> {
    let api = session.api();
    let caller = session.send(api.caller()).await?.read()?;
    let owner = if caller.name.is_empty() {
        "operator"
    } else {
        &caller.name
    };
    let request = CreateTokenRequest {
        name: format!("{owner}{SIGN_IN_SUFFIX}"),
        role: Role::Operator.as_str().to_owned(),
        valid_for: Some(format!("{}s", valid_for.as_secs())),
        ..CreateTokenRequest::default()
    };
    let response = session.send(api.create_token(&request)).await?;
    let endpoint = response.url().to_owned();
    let created = response.read()?;
    let link = |page: &str| format!("{}/#token={}", page.trim_end_matches('/'), created.token);
    let page = user::status_page(&caller, &endpoint);
    session.output.text(&(display::text(&link(&page)) + "\n"))?;
    if !caller.file_manager_url.is_empty() {
        let note = format!("for the file manager: {}", link(&caller.file_manager_url));
        session.output.note(&display::escaped(&note));
    }
    session.output.note(&format!(
        "anyone who has the link is an operator until it expires; `coordinator token revoke {}` ends it sooner",
        display::text(&created.id)
    ));
    Ok(())
}

fn render(tokens: &[TokenRecord]) -> String {
    let header = [
        ("ID", Align::Left),
        ("NAME", Align::Left),
        ("ROLE", Align::Left),
        ("NODE", Align::Left),
        ("EXPIRES", Align::Left),
        ("PREFIXES", Align::Left),
    ];
    let row = |token: &TokenRecord| {
        vec![
            display::text(&token.id),
            display::text(&token.name),
            display::text(&token.role),
            display::optional(token.node_id.as_deref()),
            display::optional(token.expires_at.as_deref()),
            display::text(&token.prefixes.join(" ")),
        ]
    };
    table::rows(&header, tokens.iter().map(row))
}
