//! Validity of the certificate with which a program identifies itself.

use std::path::Path;

use crate::error::TlsError;
use crate::files::{certificates, read};
use crate::loaded::{Validity, may_identify};

impl Validity {
    /// Reads the validity of the first certificate in a file. Returns `None` if it is only for servers, because a client
    /// does not present such a certificate.
    ///
    /// # Errors
    /// If the file cannot be read or decoded.
    pub fn of_client(path: &Path) -> Result<Option<Self>, TlsError> {
        let chain = certificates(path, &read(path)?)?;
        let own = chain.first().filter(|own| may_identify(own));
        own.map(|own| Self::of(path, std::slice::from_ref(own)))
            .transpose()
    }
}
