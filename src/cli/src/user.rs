//! `coordinator user`: adds and removes users, and manages their credentials.

mod link;
mod s3_key;

use std::io::{self, IsTerminal as _};

use bytesize::ByteSize;
use clap::{Args, Subcommand, ValueEnum};
use zephyrfs_client::{Cause, ClientError};
use zephyrfs_proto::rest::{
    AddUserRequest, CreateCredentialRequest, CredentialKind, CredentialRecord, Success, UserFiles, UserRecord,
};

use crate::arguments::{ClientArgs, ListArgs};
use crate::display::{self, escaped};
use crate::exit::{CliError, SECURE_CLUSTER};
use crate::session::Session;
use crate::table::{self, Align};
use crate::{list, question, values};
pub(crate) use link::status_page;

/// Add and remove users, and manage their sign-in links, devices and S3 keys
#[derive(Debug, Args)]
pub(crate) struct UserCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: UserAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum UserAction {
    /// Add a user with a folder, and print the sign-in link
    Add(AddArgs),
    /// List the users
    List(ListArgs),
    /// Show a user with all credentials
    Show {
        /// Name of the user
        #[arg(value_parser = values::id)]
        user: String,
    },
    /// Print a new sign-in link. Earlier ones work until you revoke them
    Link {
        /// Name of the user
        #[arg(value_parser = values::id)]
        user: String,
        /// Name by which the user recognizes the link
        #[arg(long, default_value = "new link")]
        name: String,
    },
    /// Create an S3 key and print it. It cannot be shown again
    S3Key(s3_key::S3KeyArgs),
    /// Revoke one sign-in link, device or S3 key of a user
    Revoke {
        /// Name of the user
        #[arg(value_parser = values::id)]
        user: String,
        /// Id or name of the credential, as `user show` lists it
        credential: String,
    },
    /// Remove a user with all credentials and links
    Remove {
        /// Name of the user
        #[arg(value_parser = values::id)]
        user: String,
        /// What happens to the user's files [default: ask]
        #[arg(long, value_enum)]
        files: Option<FilesAnswer>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    /// Name of the user
    name: String,
    /// Most that the user's files may take, such as 200GB [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = quota)]
    quota: Option<ByteSize>,
    /// Top-level folder of the user [default: the name]
    #[arg(long)]
    folder: Option<String>,
    /// Time for which the user can restore deleted files [default: as in other folders]
    #[arg(long, value_name = "DURATION")]
    keep_deleted: Option<String>,
    /// The user may read the files, but not change them
    #[arg(long)]
    read_only: bool,
    /// Give the user the folder even if it has files or history, is public, or is open to others [default: ask]
    #[arg(long)]
    use_existing_folder: bool,
}

/// No one means 200 bytes by `200`.
fn quota(text: &str) -> Result<ByteSize, String> {
    let size = values::size(text)?;
    if size < ByteSize::kb(10) {
        return Err("it is too small; write it with a unit, such as 200GB".to_owned());
    }
    Ok(size)
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum FilesAnswer {
    /// They stay, and operators can read them
    Keep,
    /// They are deleted, and can be restored as long as other deleted files
    Delete,
}

impl UserAction {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let api = session.api();
        match self {
            Self::Add(args) => add(args, session).await,
            Self::List(args) => list::print(session, api.users(), args, |users| render_users(&users)).await,
            Self::Show { user } => session.show(api.user(&user), |user| render_user(&user)).await,
            Self::Link { user, name } => {
                let caller = session.send(api.caller()).await?.read()?;
                let request = CreateCredentialRequest {
                    name,
                    kind: CredentialKind::Browser,
                    folder: None,
                };
                let created = session.send(api.create_user_credential(&user, &request)).await?;
                link::print(&caller, &created, session)?;
                session.output.note(
                    "earlier links still work; to end a lost one, see `coordinator user show` and `user revoke`",
                );
                Ok(())
            }
            Self::S3Key(args) => s3_key::run(args, session).await,
            Self::Revoke { user, credential } => revoke(&user, &credential, session).await,
            Self::Remove { user, files } => remove(&user, files, session).await,
        }
    }
}

async fn add(args: AddArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let api = session.api();
    // Nothing may fail between the creation and the only display of the token.
    let caller = session.send(api.caller()).await?.read()?;
    if caller.name.is_empty() {
        return Err(CliError::Rejected(format!(
            "this cluster admits everyone, so a user would have no privacy; {SECURE_CLUSTER}"
        )));
    }
    let mut request = AddUserRequest {
        name: args.name,
        folder: args.folder,
        quota: args.quota.map_or(0, |quota| quota.as_u64()),
        keep_deleted: args.keep_deleted,
        is_read_only: args.read_only,
        use_existing_folder: args.use_existing_folder,
    };
    let created = match api.add_user(&request).json_quietly().await {
        Err(error) if error.cause() == Some(Cause::FolderInUse) => {
            confirm_folder(&error)?;
            request.use_existing_folder = true;
            session.send(api.add_user(&request)).await?
        }
        result => result?,
    };
    link::print(&caller, &created, session)
}

fn confirm_folder(refusal: &ClientError) -> Result<(), CliError> {
    let reason = escaped(&refusal.to_string());
    if question::confirm(&format!("{reason}. Add the user anyway?")) {
        return Ok(());
    }
    Err(CliError::Rejected(format!(
        "{reason}; no user was added. Choose another --folder, or add --use-existing-folder"
    )))
}

async fn revoke(user: &str, wanted: &str, session: &mut Session<'_>) -> Result<(), CliError> {
    let api = session.api();
    let user = session.send(api.user(user)).await?.read()?;
    let id = zephyrfs_tls::token_id(wanted);
    let is_meant = |credential: &&CredentialRecord| credential.id == id || credential.name == wanted;
    let found: Vec<_> = user.credentials.iter().filter(is_meant).collect();
    let name = escaped(&user.name);
    match found[..] {
        [] => Err(CliError::NotFound(format!(
            "{name} has no credential {}; `coordinator user show` lists them",
            escaped(id)
        ))),
        [credential] => {
            let render = |_: Success| format!("revoked {} of {name}\n", escaped(&credential.name));
            session.show(api.revoke_token(&credential.id), render).await
        }
        _ => Err(CliError::Rejected(format!(
            "{name} has {} credentials with this name; give the id that `coordinator user show` lists",
            found.len()
        ))),
    }
}

fn ask_about_files(user: &UserRecord) -> Result<FilesAnswer, CliError> {
    let size = user.used_bytes.map(|used| format!(" ({})", ByteSize(used)));
    let question = format!(
        "Remove {}, and keep or delete the files in {}{}? [keep/delete]",
        escaped(&user.name),
        escaped(&user.folder),
        size.unwrap_or_default()
    );
    let mut answer = String::new();
    if io::stdin().is_terminal() && io::stderr().is_terminal() {
        answer = question::ask(&question)
            .map_err(|error| CliError::Local(format!("cannot read the answer: {error}")))?;
    }
    FilesAnswer::from_str(answer.trim(), true).map_err(|_| {
        CliError::Rejected(format!(
            "nothing was changed; say what happens to the files in {} with --files keep or --files delete",
            escaped(&user.folder)
        ))
    })
}

async fn remove(name: &str, answer: Option<FilesAnswer>, session: &mut Session<'_>) -> Result<(), CliError> {
    let api = session.api();
    let user = session.send(api.user(name)).await?.read()?;
    let files = match answer.map_or_else(|| ask_about_files(&user), Ok)? {
        FilesAnswer::Keep => UserFiles::Keep,
        FilesAnswer::Delete => UserFiles::Delete,
    };
    let mut removal = session.send(api.remove_user(name, files)).await?.read()?;
    while !removal.is_complete {
        let deleted = removal.deleted_files;
        session.output.note(&format!("{deleted} files deleted so far"));
        removal = session.send(api.remove_user(name, files)).await?.read()?;
        removal.deleted_files += deleted;
    }
    let folder = escaped(&user.folder);
    let fate = match files {
        UserFiles::Keep => format!("the files stay in {folder}"),
        UserFiles::Delete => format!(
            "files deleted: {}; they can be restored until they expire, or until `coordinator file purge` removes them",
            removal.deleted_files
        ),
    };
    let render = |_: &_| format!("removed {}; {fate}\n", escaped(&user.name));
    session.output.result(&removal, render)
}

fn space(user: &UserRecord) -> String {
    match (user.used_bytes, user.quota) {
        (None, _) => "no quota".to_owned(),
        (Some(used), 0) => format!("{}, no quota", ByteSize(used)),
        (Some(used), quota) => display::usage(used.cast_signed(), quota.cast_signed()),
    }
}

fn rights(user: &UserRecord) -> String {
    let text = if user.is_leaving {
        "being removed"
    } else if user.is_read_only {
        "only read"
    } else {
        "read and write"
    };
    text.to_owned()
}

fn render_users(users: &[UserRecord]) -> String {
    let header = [
        ("NAME", Align::Left),
        ("FOLDER", Align::Left),
        ("SPACE", Align::Left),
        ("RIGHTS", Align::Left),
        ("CREDENTIALS", Align::Right),
    ];
    let row = |user: &UserRecord| {
        vec![
            display::text(&user.name),
            display::text(&user.folder),
            space(user),
            rights(user),
            user.credentials.len().to_string(),
        ]
    };
    table::rows(&header, users.iter().map(row))
}

fn render_user(user: &UserRecord) -> String {
    let fields = table::fields([
        ("Name", display::text(&user.name)),
        ("Folder", display::text(&user.folder)),
        ("Space", space(user)),
        ("Rights", rights(user)),
        ("Added", display::time(user.created_at)),
    ]);
    let header = ["ID", "KIND", "NAME", "FOLDER", "CREATED"].map(|title| (title, Align::Left));
    let row = |credential: &CredentialRecord| {
        let kind = match credential.kind {
            CredentialKind::Browser => "sign-in link",
            CredentialKind::Device => "device",
            CredentialKind::S3Key => "S3 key",
        };
        vec![
            display::text(&credential.id),
            kind.to_owned(),
            display::text(&credential.name),
            display::text(&credential.folder),
            display::time(credential.created_at),
        ]
    };
    format!(
        "{fields}\n{}",
        table::rows(&header, user.credentials.iter().map(row))
    )
}
