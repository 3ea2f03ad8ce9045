//! `coordinator cluster replace-ca` and `retire-ca`: the two steps that replace both CAs of a running cluster.

use std::fs;
use std::time::SystemTime;

use zephyrfs_core::health::first_names;
use zephyrfs_proto::rest::ClusterStatus;
use zephyrfs_runtime::UtcTime;
use zephyrfs_tls::succession::{is_signed_by, key_id};
use zephyrfs_tls::{Authority, Issued, REPLICA, Subject, TlsError, from_pem, read_certificates, to_pem};

use super::dependents::{describe, refuse_unless_forced};
use super::folder::{ClusterFolder, GATEWAY, OPERATOR, local};
use super::layout::Layout;
use crate::cert::{ENDORSEMENTS, NODE_AUTHORITY_NAME, cannot_write};
use crate::display;
use crate::exit::CliError;
use crate::output::Output;
use crate::session::Session;

/// Has the old CAs between the two steps.
const PREVIOUS: &str = "ca/previous";
/// Clients refuse much longer chains. A node that has missed more replacements needs a new invitation.
const MAX_ENDORSEMENTS: usize = 4;

pub(super) fn replace(folder: &ClusterFolder, output: &mut Output<'_>) -> Result<(), CliError> {
    let layout = folder.layout()?;
    if folder.has(PREVIOUS) {
        output.note("the CAs were replaced already, so this only writes the folders again");
    } else {
        create_successors(folder)?;
    }
    folder.create_gateway_credential()?;
    for replica in &layout.hosts {
        folder.write_keys_of(replica)?;
    }
    folder.write_operator_keys()?;
    if let (Some(hub), Some(kit)) = (layout.hub(), folder.kit()?) {
        folder.sign_operator_in(hub, None, output)?;
        return output.text(&format!(
            "{}The old kit stops working with the next step.\n{}Then: coordinator cluster retire-ca --dir {}\n",
            kit.notice(),
            copy_steps(folder, &layout),
            folder.dir.display()
        ));
    }
    output.text(&format!(
        "Give users the new {1}. If the old CA is from before 0.19, other programs such as curl need it first.\n\
         {0}Renew the users' certificates with `coordinator cert ... --replace`.\n\
         Give the gateways the new {3}.crt and .key.\n\
         Update your other copies of {2}: a recovery needs the new keys.\n\
         Then: coordinator cluster retire-ca\n",
        copy_steps(folder, &layout),
        folder.shown("ca/ca.crt"),
        folder.shown("ca"),
        folder.shown(&format!("ca/{GATEWAY}"))
    ))
}

pub(super) fn copy_steps(folder: &ClusterFolder, layout: &Layout) -> String {
    let step = |replica: &super::Host| {
        format!(
            "Copy {0}/*.crt and {0}/*.key to {1}. The replica needs no restart.\n",
            folder.shown(&replica.name),
            replica.host
        )
    };
    // A hub runs in its folder.
    layout
        .hosts
        .iter()
        .filter(|replica| !replica.is_hub)
        .map(step)
        .collect()
}

fn certificates(folder: &ClusterFolder, name: &str) -> Result<Vec<Vec<u8>>, CliError> {
    read_certificates(&folder.path(name)).map_err(local)
}

fn first_certificate(folder: &ClusterFolder, name: &str) -> Result<Vec<u8>, CliError> {
    Ok(certificates(folder, name)?.into_iter().next().unwrap_or_default())
}

fn create_successors(folder: &ClusterFolder) -> Result<(), CliError> {
    let kit = folder.kit()?.map(|kit| kit.with_new_authorities()).transpose()?;
    let (main, of_nodes) = match &kit {
        Some(kit) => (kit.main_ca(), kit.node_ca()),
        None => (successor("ZephyrFS"), successor(NODE_AUTHORITY_NAME)),
    };
    let mut main = main.map_err(local)?;
    let main_endorsement = endorse(folder, "ca/ca", &main)?;
    main.certificate += &folder.read("ca/ca.crt")?;
    let mut of_nodes = of_nodes.map_err(local)?;
    let endorsement = endorse(folder, "ca/node-ca", &of_nodes)?;
    of_nodes.certificate += &(endorsement + &folder.read("ca/node-ca.crt")?);
    let chain_file = format!("ca/{ENDORSEMENTS}.crt");
    let mut chain = main_endorsement;
    if folder.has(&chain_file) {
        let earlier = certificates(folder, &chain_file)?;
        chain.extend(earlier.iter().take(MAX_ENDORSEMENTS - 1).map(|der| to_pem(der)));
    }

    for file in ["ca.crt", "ca.key", "node-ca.crt", "node-ca.key"] {
        folder.copy(file, PREVIOUS)?;
    }
    folder.write(&chain_file, &chain)?;
    folder.write_pair("ca/node-ca", &of_nodes)?;
    folder.write_pair("ca/ca", &main)?;
    kit.map_or(Ok(()), |kit| folder.write_kit(&kit))
}

/// Some clients look for an issuer only by its name, so a successor gets another one.
fn successor(name: &str) -> Result<Issued, TlsError> {
    let now = UtcTime::now().rfc3339_millis();
    Authority::create(&format!("{name} {now}"))
}

/// Returns the endorsement of a new CA by the one in these files.
fn endorse(folder: &ClusterFolder, files: &str, new: &Issued) -> Result<String, CliError> {
    let certificate = folder.read(&format!("{files}.crt"))?;
    let old = Authority::from_pem(&certificate, &folder.read(&format!("{files}.key"))?).map_err(local)?;
    old.check().map_err(local)?;
    old.endorse(&from_pem(&new.certificate).concat()).map_err(local)
}

pub(super) async fn retire(
    folder: &ClusterFolder,
    force: bool,
    session: &mut Session<'_>,
) -> Result<(), CliError> {
    let layout = folder.layout()?;
    if !folder.has(PREVIOUS) {
        return Err(CliError::Rejected(
            "no CA is being replaced; begin with `coordinator cluster replace-ca`".to_owned(),
        ));
    }
    let main = first_certificate(folder, "ca/ca.crt")?;
    let of_nodes = first_certificate(folder, "ca/node-ca.crt")?;
    let old = first_certificate(folder, "ca/previous/ca.crt")?;
    if key_id(&main) == key_id(&old) {
        let previous = folder.shown(PREVIOUS);
        return Err(CliError::Rejected(format!(
            "`cluster replace-ca` was interrupted; move {previous} away, and run it again"
        )));
    }
    let status = session.send(session.api().cluster_status()).await?.read()?;
    let mut warnings = warnings_of_cluster(&status, &main, &of_nodes);
    let users = certificates_from(folder, &old)?;
    if !users.is_empty() {
        warnings.push(format!(
            "these certificates in {} would stop working: {}; renew or delete them",
            folder.shown("ca"),
            first_names(&users)
        ));
    }
    refuse_unless_forced(&warnings, force, &mut session.output)?;

    let mut trusted = certificates(folder, "ca/ca.crt")?;
    trusted.retain(|ca| key_id(ca) != key_id(&old));
    folder.write(
        "ca/ca.crt",
        &trusted.iter().map(|der| to_pem(der)).collect::<String>(),
    )?;
    folder.write("ca/node-ca.crt", &to_pem(&of_nodes))?;
    for replica in &layout.hosts {
        folder.copy("ca.crt", &replica.name)?;
        folder.copy("node-ca.crt", &replica.name)?;
    }
    folder.copy("ca.crt", OPERATOR)?;
    let previous = folder.path(PREVIOUS);
    fs::remove_dir_all(&previous).map_err(|error| cannot_write(&previous, &error))?;
    session.output.text(&format!(
        "{}Joined nodes and gateways then stop trusting the old CA. Give users the new {}.\n",
        copy_steps(folder, &layout),
        folder.shown("ca/ca.crt")
    ))
}

fn warnings_of_cluster(status: &ClusterStatus, main: &[u8], of_nodes: &[u8]) -> Vec<String> {
    let has_new_files = |name: &str| {
        status.listed_replicas.iter().any(|listed| {
            listed.name == name
                && listed.node_ca == key_id(of_nodes)
                && is_signed_by(&from_pem(&listed.certificate).concat(), main)
        })
    };
    let names = status.members.iter().map(|member| &member.name);
    let replicas: Vec<_> = names.filter(|name| !has_new_files(name)).collect();
    let nodes: Vec<_> = status
        .nodes_behind
        .iter()
        .filter(|node| node.needs_old_ca)
        .collect();

    let mut warnings = Vec::new();
    if let Some(reason) = &status.not_ready {
        warnings.push(format!(
            "the responding replica is not ready: {}",
            display::text(reason)
        ));
    }
    if !replicas.is_empty() {
        warnings.push(format!(
            "these replicas have not announced their new files: {}",
            first_names(&replicas)
        ));
    }
    if !nodes.is_empty() {
        warnings.push(format!(
            "these storage nodes may still depend on an old CA: {}",
            describe(&nodes)
        ));
    }
    warnings
}

/// Returns the files beside the CA with current certificates of users, nodes and gateways from another CA.
fn certificates_from(folder: &ClusterFolder, ca: &[u8]) -> Result<Vec<String>, CliError> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder.path("ca")).map_err(local)? {
        let name = entry.map_err(local)?.file_name().to_string_lossy().into_owned();
        let file = format!("ca/{name}");
        // Keys and other files have no subject.
        let is_in_use = Subject::in_file(&folder.path(&file)).is_ok_and(|subject| {
            !subject.roles.is_empty() && !subject.has_role(REPLICA) && subject.end > SystemTime::now()
        });
        if is_in_use && is_signed_by(&first_certificate(folder, &file)?, ca) {
            found.push(name);
        }
    }
    Ok(found)
}
