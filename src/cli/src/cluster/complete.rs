//! `coordinator cluster complete`: adds to `cluster/ca` what earlier releases have not created, or have left only on the replicas.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::Value;
use zephyrfs_client::read_key;
use zephyrfs_tls::joined::NodeAuthority;
use zephyrfs_tls::read_certificates;

use super::folder::{ClusterFolder, GATEWAY, LAYOUT, OPERATOR, RECOVERY_KEY, local, read_text};
use super::layout::{Host, Layout};
use crate::exit::CliError;
use crate::output::Output;

#[derive(Debug, Args)]
pub(crate) struct CompleteArgs {
    /// Folder of any replica, or a copy of it with config.yaml, ca.crt, node-ca.crt and node-ca.key
    #[arg(value_name = "REPLICA_FOLDER")]
    replica: PathBuf,
    #[command(flatten)]
    folder: ClusterFolder,
}

pub(super) fn run(
    CompleteArgs { replica, folder }: &CompleteArgs,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    folder.require_ca()?;
    let certificates = |path: PathBuf| read_certificates(&path).map_err(local);
    let trusted = certificates(replica.join("ca.crt"))?;
    if !certificates(folder.path("ca/ca.crt"))?
        .iter()
        .any(|own| trusted.contains(own))
    {
        return Err(CliError::Rejected(format!(
            "{} belongs to another cluster than {}; check both paths",
            replica.display(),
            folder.shown("ca")
        )));
    }
    NodeAuthority::load(
        &replica.join("node-ca.crt"),
        &replica.join("node-ca.key"),
        &trusted,
    )
    .map_err(local)?;
    let path = replica.join("config.yaml");
    // The error of the parser could quote a password.
    let config: Value = serde_saphyr::from_str(&read_text(&path)?)
        .map_err(|_| local(format_args!("{} is not valid YAML", path.display())))?;
    let layout = layout_of(&config, folder, &path)?;

    let mut copies = vec![
        ("ca/node-ca.crt", replica.join("node-ca.crt")),
        ("ca/node-ca.key", replica.join("node-ca.key")),
    ];
    let configured_key = config["backup"]["recovery_key_file"].as_str();
    let recovery_key = replica.join(configured_key.unwrap_or("recovery.key"));
    if configured_key.is_some() || recovery_key.exists() {
        read_key(&recovery_key).map_err(local)?;
        copies.push((RECOVERY_KEY, recovery_key));
    }
    for (name, source) in &copies {
        if folder.has(name)
            && !folder
                .read(name)?
                .split_whitespace()
                .eq(read_text(source)?.split_whitespace())
        {
            return Err(CliError::Rejected(format!(
                "{} differs from {}; move it away if the replicas do not use it",
                folder.shown(name),
                source.display()
            )));
        }
    }
    for (name, source) in &copies {
        folder.write(name, &read_text(source)?)?;
    }
    if !folder.has(RECOVERY_KEY) {
        folder.create_recovery_key()?;
    }
    if !folder.has(LAYOUT) {
        folder.write_layout(&layout)?;
    }
    let lacked_credential = !folder.has(&format!("ca/{GATEWAY}.key"));
    let names = layout.hosts.iter().map(|host| host.name.as_str());
    for name in names.chain([OPERATOR, "ca"]).filter(|name| folder.has(name)) {
        folder.copy_gateway_credential(name)?;
    }

    output.text(&format!(
        "{} is complete. Update your other copies of it.\n",
        folder.shown("ca")
    ))?;
    if lacked_credential {
        output.text(&format!(
            "For public folders, put {}.crt and .key beside the ca.crt of each gateway, and restart the gateway.\n",
            folder.shown(&format!("ca/{GATEWAY}"))
        ))?;
    }
    if configured_key.is_none() {
        output.text(&format!(
            "For encryption and for backups on the storage nodes, copy {} to each replica, name it in backup.recovery_key_file, and restart the replica.\n",
            folder.shown(RECOVERY_KEY)
        ))?;
    }
    if layout.hosts.len() == 1 && !layout.postgres && config["cluster"]["can_grow"] != true {
        output.text("Before you add replicas, restart this one with cluster.can_grow: true.\n")?;
    }
    Ok(())
}

fn layout_of(config: &Value, folder: &ClusterFolder, path: &Path) -> Result<Layout, CliError> {
    let host = |address: &Value| {
        let with_port: Host = address.as_str()?.parse().ok()?;
        let without_port: Host = with_port.host.parse().ok()?;
        // The name of a replica has the default port only if `cluster init` was given it.
        let has_short_name =
            without_port.is_same(&with_port) && !folder.has(&format!("ca/{}.crt", with_port.name));
        Some(if has_short_name { without_port } else { with_port })
    };
    let addresses = config["grpc"]["public_addresses"].as_array();
    let Some(hosts) = addresses.and_then(|addresses| addresses.iter().map(host).collect()) else {
        return Err(local(format_args!(
            "{} must list HOST:PORT of each replica in grpc.public_addresses",
            path.display()
        )));
    };
    let layout = Layout {
        hosts,
        postgres: config["database"]["type"] == "postgres",
    };
    layout.check()?;
    Ok(layout)
}
