//! `coordinator cluster renew`: makes the CAs and the certificates of a cluster last. It sends no request, so it also works
//! after they have expired.

use zephyrfs_tls::{REPLICA, Subject};

use super::authorities::copy_steps;
use super::folder::{ClusterFolder, OPERATOR, local};
use crate::exit::CliError;
use crate::output::Output;
use crate::renewal;

pub(super) fn run(folder: &ClusterFolder, output: &mut Output<'_>) -> Result<(), CliError> {
    let layout = folder.layout()?;
    // These get new keys, because `ca` may have a later certificate than their folders, or the only one.
    let has_folder = |subject: &Subject| subject.has_role(REPLICA) || subject.name == OPERATOR;
    let renewed = renewal::renew(&folder.path("ca"), |subject| !has_folder(subject), output)?;

    for replica in &layout.hosts {
        if !is_current(folder, &replica.name)? {
            folder.write_keys_of(replica)?;
        }
    }
    if !is_current(folder, OPERATOR)? {
        folder.write_operator_keys()?;
    }
    output.text(&format!(
        "The certificates of the replicas and of the operator have no end now. If a replica runs outside its folder:\n{}{}",
        copy_steps(folder, &layout),
        renewal::describe(&folder.path("ca"), &renewed)
    ))
}

/// Returns true if a folder has the lasting CA, and a certificate that ends with it. Further keys would only be more to revoke.
fn is_current(folder: &ClusterFolder, name: &str) -> Result<bool, CliError> {
    let end = Subject::in_file(&folder.path("ca/ca.crt")).map_err(local)?.end;
    let lasts =
        |file: &str| Subject::in_file(&folder.path(name).join(file)).is_ok_and(|subject| subject.end == end);
    let has_all = lasts("ca.crt") && (name == OPERATOR || lasts("node-ca.crt"));
    Ok(has_all && lasts(&format!("{name}.crt")))
}
