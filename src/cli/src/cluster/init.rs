//! `coordinator cluster init`, `add` and `forget`: write the files of a secure cluster and of its replicas.

use std::path::PathBuf;

use clap::Args;
use zephyrfs_tls::Authority;

use super::folder::{ClusterFolder, local};
use super::layout::{Host, Layout};
use crate::cert::NODE_AUTHORITY_NAME;
use crate::exit::CliError;
use crate::output::Output;

#[derive(Debug, Args)]
pub(crate) struct InitArgs {
    /// Host name or IP address of each replica. HOST:PORT moves gRPC from 8080, and the ports 8090 to 8092 with it
    #[arg(required = true, value_name = "HOST", value_delimiter = ',')]
    replicas: Vec<Host>,
    /// New folder for the files
    #[arg(long, value_name = "DIRECTORY", default_value = "cluster")]
    dir: PathBuf,
    /// The replicas share a PostgreSQL database; start them with DATABASE_URL
    #[arg(long)]
    postgres: bool,
}

#[derive(Debug, Args)]
pub(crate) struct HostsArgs {
    /// Host name or IP address of each replica, with a port as for `cluster init`
    #[arg(required = true, value_name = "HOST", value_delimiter = ',')]
    replicas: Vec<Host>,
    #[command(flatten)]
    folder: ClusterFolder,
}

pub(super) fn init(
    InitArgs {
        replicas,
        dir,
        postgres,
    }: InitArgs,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    let layout = Layout {
        hosts: replicas,
        postgres,
    };
    layout.check()?;
    if dir.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(CliError::Rejected(format!(
            "{} is not empty, and may have the keys of a cluster; choose another --dir",
            dir.display()
        )));
    }
    let folder = ClusterFolder { dir };
    for (file, name) in [("ca/ca", "ZephyrFS"), ("ca/node-ca", NODE_AUTHORITY_NAME)] {
        folder.write_pair(file, &Authority::create(name).map_err(local)?)?;
    }
    folder.create_recovery_key()?;
    for replica in &layout.hosts {
        folder.prepare_replica(replica, &layout)?;
    }
    folder.change_layout(&layout, &layout, output)?;
    output.text(&format!(
        "{}Keep {} away from the servers. You need it to add replicas, and to issue certificates.\n\
         Keep a second copy of it too: it is all that you need to recover the cluster from its storage nodes.\n",
        folder.start_steps(&layout.hosts),
        folder.shown("ca")
    ))
}

pub(super) fn add(
    HostsArgs { replicas, folder }: &HostsArgs,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    let earlier = folder.layout()?;
    let replicas: Vec<_> = replicas.iter().map(|host| earlier.resolve(host)).collect();
    let mut layout = earlier.clone();
    layout.hosts.extend(
        replicas
            .iter()
            .filter(|host| !earlier.hosts.contains(host))
            .cloned(),
    );
    for replica in &replicas {
        folder.prepare_replica(replica, &layout)?;
    }
    folder.change_layout(&earlier, &layout, output)?;
    output.text(&folder.start_steps(&replicas))?;

    if layout.postgres {
        return Ok(());
    }
    if earlier.hosts.iter().all(|host| replicas.contains(host)) {
        output.note("if no replica has its data, they form an empty cluster; use `coordinator backup recover` instead");
    } else if layout.hosts != earlier.hosts {
        output.text(UPDATE_OTHERS)?;
    }
    Ok(())
}

const UPDATE_OTHERS: &str = "Give the other replicas the new cluster.replicas, cluster.peers and grpc.public_addresses from the config.yaml in their folders.\n\
    They need these to find the cluster if they ever lose their data.\n";

pub(super) fn forget(
    HostsArgs { replicas, folder }: &HostsArgs,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    let earlier = folder.layout()?;
    let names = |layout: &Layout| {
        layout
            .hosts
            .iter()
            .map(|host| host.name.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    };
    let mut layout = earlier.clone();
    for replica in replicas {
        if !earlier.hosts.iter().any(|known| known.is_same(replica)) {
            let listed = names(&earlier);
            return Err(CliError::NotFound(format!(
                "{} lists only {listed}, not {}",
                folder.shown("ca"),
                replica.name
            )));
        }
        layout.hosts.retain(|known| !known.is_same(replica));
    }
    folder.change_layout(&earlier, &layout, output)?;
    output.text(&format!("{} now lists {}.\n", folder.shown("ca"), names(&layout)))?;
    if layout.postgres {
        Ok(())
    } else {
        output.text(UPDATE_OTHERS)
    }
}
