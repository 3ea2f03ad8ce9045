//! The parts that let a replica, a gateway and a relay share one host name and one port.
//!
//! [`SharedPort`] passes each connection to its server, [`site`] passes each HTTP request to its API, and [`PublicCertificate`]
//! keeps the certificate for browsers current. The crate `coordinator` connects them.
//!
//! Internal: any release may change this crate.

mod acme;
mod certificate;
mod challenge;
mod destination;
mod port;
mod site;

pub use acme::{AcmeServer, LETS_ENCRYPT};
pub use certificate::{CertificateError, CertificateFolder, CertificateSource, Progress, PublicCertificate};
pub use challenge::Challenge;
pub use port::{Listeners, SharedPort};
pub use site::{Apis, STATUS_PAGE, site};
