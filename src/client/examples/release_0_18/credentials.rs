//! Certificates, tokens and encryption keys.

use std::io;
use std::path::{Path, PathBuf};

use http::HeaderValue;
use zephyrfs_client::{
    Access, CipherError, ClientFiles, CredentialArgs, Credentials, EncryptionKey, TlsError, Token,
};
use zephyrfs_tls::{ClientConfig, InvalidToken};

use crate::has_type;

fn credentials(path: &Path) -> Result<Credentials, TlsError> {
    let arguments = CredentialArgs {
        ca_file: Some(path.to_owned()),
        cert_file: Some(path.to_owned()),
        key_file: Some(path.to_owned()),
        token_file: Some(path.to_owned()),
    };
    let _: Result<Credentials, TlsError> = arguments.read();

    let files = ClientFiles {
        ca: Some(path.to_owned()),
        identity: Some((path.to_owned(), path.to_owned())),
    };
    let _: Result<ClientConfig, TlsError> = files.config("h2");

    let _: Result<Token, InvalidToken> = "t".parse();
    let token = Token::in_file(path)?;
    let _: HeaderValue = token.header();
    let _: Result<Access, TlsError> = Access::new(&files, token.ticket());
    Ok(Credentials {
        files,
        token: Some(token),
    })
}

fn encryption(chunks: [([u8; 32], u64); 1]) -> Result<(), CipherError> {
    let text: String = EncryptionKey::generate()?;
    let key: EncryptionKey = text.parse()?;
    let _: &str = key.id();
    let mut bytes: Vec<u8> = key.encrypt(b"content")?;
    key.decrypt(&mut bytes)?;
    let seal: String = key.seal(chunks);
    key.check(&seal, chunks)
}

const CIPHER_ERRORS: [CipherError; 3] = [
    CipherError::InvalidKey,
    CipherError::NoRandomness,
    CipherError::Forged,
];

fn tls_error(value: &TlsError) {
    match value {
        TlsError::Read { path, source } => {
            has_type::<PathBuf>(path);
            has_type::<io::Error>(source);
        }
        TlsError::Content { path, expected, hint } => {
            has_type::<PathBuf>(path);
            has_type::<&'static str>(expected);
            has_type::<&'static str>(hint);
        }
        TlsError::Certificate { path, reason } => {
            has_type::<PathBuf>(path);
            has_type::<String>(reason);
        }
        TlsError::Expired { path } => {
            has_type::<PathBuf>(path);
        }
        TlsError::Pair {
            certificate,
            key,
            reason,
        } => {
            has_type::<PathBuf>(certificate);
            has_type::<PathBuf>(key);
            has_type::<String>(reason);
        }
        TlsError::Unsuitable { path, problem } => {
            has_type::<PathBuf>(path);
            has_type::<&'static str>(problem);
        }
        TlsError::Authority(field) => has_type::<String>(field),
        TlsError::Incomplete => {}
        TlsError::Token { origin, reason } => {
            has_type::<String>(origin);
            has_type::<InvalidToken>(reason);
        }
        TlsError::Setup(field) => has_type::<String>(field),
        TlsError::Issue(_) => {}
        TlsError::Host(field) => has_type::<String>(field),
    }
}
