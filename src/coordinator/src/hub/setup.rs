//! The steps of `coordinator hub` up to a directory from which the hub can start.

use std::path::Path;

use zephyrfs_cli::cluster::{ClusterFolder, Host, Kit};
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_cli::question::confirm;
use zephyrfs_server::systemd;

use super::directory::{Data, HubDirectory, Settings};
use super::start::{self, Origin};
use super::{HubCommand, checks, local, service};
use crate::config::ConfigArgs;
use crate::tools::Subject;

/// Runs the command, except for `--serve`.
///
/// # Errors
/// `Rejected` if a check fails or the hub's data is in the way; `Local` if a file, the port or systemd cannot be used.
pub(crate) async fn run(command: &HubCommand, output: &mut Output<'_>) -> Result<(), CliError> {
    let directory = command.directory()?;
    if command.show_kit {
        return start::show_kit(&directory, &directory.existing_settings()?.host, output);
    }
    if command.dry_run
        && let Some(kit) = command.kit()?
    {
        return Box::pin(rehearse(command, &directory, &kit, output)).await;
    }
    if command.copy_certificate {
        return start::copy_certificate(&directory, &directory.existing_settings()?);
    }
    let is_service = !command.foreground && systemd::is_running();
    if is_service {
        if !systemd::is_root() {
            return Err(local(
                "run this with sudo, so that it can install its service; or add --foreground",
            ));
        }
        service::check_directory(&directory)?;
    }
    let setup = Setup {
        command,
        directory: &directory,
        is_service,
    };
    let earlier = directory.settings()?.map(|earlier| earlier.host);
    let (settings, origin) = Box::pin(setup.prepare(output)).await?;
    directory
        .cluster
        .sign_operator_in(&settings.host, earlier.as_ref(), output)?;
    if is_service {
        Box::pin(start::as_service(&directory, &settings, origin, output)).await
    } else {
        start::in_foreground(&directory, &settings, origin, output)
    }
}

/// Runs a recovery up to the verified backup. Of the hub on this machine, it uses only the name.
async fn rehearse(
    command: &HubCommand,
    directory: &HubDirectory,
    kit: &Kit,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    let host = command.host(directory.settings()?.map(|earlier| earlier.host).as_ref())?;
    let write_keys = |path: &Path| {
        let folder = ClusterFolder::at(path.to_owned());
        folder.derive_keys(kit).map(|()| folder)
    };
    let recovery = command.recovery.begin(Subject::Hub { ca_id: kit.ca_id()? })?;
    let config = ConfigArgs::default();
    recovery
        .rehearse_in_copy(write_keys, &host, &config, output)
        .await
}

struct Setup<'a> {
    command: &'a HubCommand,
    directory: &'a HubDirectory,
    is_service: bool,
}

impl Setup<'_> {
    async fn prepare(&self, output: &mut Output<'_>) -> Result<(Settings, Origin), CliError> {
        let Self {
            command, directory, ..
        } = self;
        let kit = command.kit()?;
        let ca_id = kit.as_ref().map(Kit::ca_id).transpose()?.unwrap_or_default();
        let recovery = command.recovery.begin(Subject::Hub { ca_id })?;
        let earlier = directory.settings()?;
        let host = command.host(earlier.as_ref().map(|earlier| &earlier.host))?;
        let is_same = match &earlier {
            Some(earlier) => self.is_same_hub(earlier, &host, kit.as_ref()).await?,
            None => directory.require_empty().map(|()| false)?,
        };
        let of_same_name = earlier.as_ref().filter(|earlier| earlier.host == host);
        let earlier_source = of_same_name.map(|earlier| &earlier.certificate);
        let settings = Settings {
            certificate: command.certificate_source(&host, earlier_source)?,
            host: host.clone(),
        };
        let has_data = is_same && directory.data(&host)? != Data::Lost;
        match settings.certificate.read_own(&host.host) {
            Ok(_) => {}
            // Nodes, mirrors and the command line use another certificate, and must keep working.
            Err(error) if has_data && earlier.as_ref() == Some(&settings) => {
                output.note(&format!(
                    "warning: browsers and S3 clients get no valid certificate: {error}"
                ));
            }
            Err(error) => return Err(local(error)),
        }

        if has_data {
            return self.keep(settings, earlier.as_ref(), output).await;
        }
        if is_same && kit.is_none() {
            return Err(directory.data_is_lost(&host));
        }
        if self.is_service {
            service::stop()?;
        }
        self.check_name(&host, output).await?;
        if earlier.is_some() && !is_same {
            let aside = directory.move_aside()?;
            output.note(&format!(
                "the hub that was here had no nodes or files; it is now in {}",
                aside.display()
            ));
        }
        if directory.save(&settings)? {
            directory.certificate(&host).clear().map_err(local)?;
        }
        let Some(kit) = kit else {
            directory.mark_as_new(&host)?;
            directory
                .cluster
                .create_hub(&host, &[], &Kit::generate()?, output)?;
            return Ok((settings, Origin::New));
        };
        if self.is_service {
            // After a failed recovery, `coordinator status` must not find an empty cluster.
            start::stop_packaged_coordinator(output).await?;
        }
        if !is_same || !command.join.is_empty() {
            directory.cluster.create_hub(&host, &command.join, &kit, output)?;
        }
        if !command.join.is_empty() {
            return Ok((settings, Origin::Joining));
        }
        directory.cluster.restore_recovery_key(&host, output)?;
        directory.enter(&host)?;
        let recovered = Box::pin(recovery.restore(&directory.config_args(&host), output)).await?;
        let served = recovered.replicas.into_values().flat_map(|replica| replica.chain);
        directory.cluster.restore_endorsements(&host, served.collect())?;
        let files = recovered.files;
        Ok((settings, Origin::Recovered { files }))
    }

    /// Returns true if the directory has this very hub, and false if it has another that may give way.
    async fn is_same_hub(
        &self,
        earlier: &Settings,
        host: &Host,
        kit: Option<&Kit>,
    ) -> Result<bool, CliError> {
        let directory = self.directory;
        if !directory.cluster.is_complete() {
            // An interrupted setup has no data yet.
            if directory.replica(&earlier.host).join("data").exists() {
                return Err(CliError::Rejected(format!(
                    "{} has the data of a hub, but its folder `ca` is missing or incomplete. Nothing was changed. \
                     Put `ca` back; or stop the hub, move the whole folder away, and use --recover",
                    directory.path.display()
                )));
            }
            return Ok(false);
        }
        let has_other_kit = kit.is_some() && directory.cluster.kit()?.as_ref() != kit;
        if earlier.host == *host && !has_other_kit {
            return Ok(true);
        }
        let is_unused = match directory.data(&earlier.host)? {
            Data::NotNeeded => true,
            // The keys are all that can bring the data back, unless the operator has just shown a kit.
            Data::Lost | Data::WithOtherReplicas => kit.is_some(),
            Data::Present => self.is_service && start::is_unused(directory, &earlier.host).await,
        };
        if is_unused {
            return Ok(false);
        }
        let conflict = if has_other_kit {
            "with another kit"
        } else {
            "and its nodes know it under that address"
        };
        Err(CliError::Rejected(format!(
            "{} has the hub {}, {conflict}. Nothing was changed. To replace it, stop it and move that folder away",
            directory.path.display(),
            earlier.host.url()
        )))
    }

    /// Takes over new options for a hub that exists.
    async fn keep(
        &self,
        settings: Settings,
        earlier: Option<&Settings>,
        output: &mut Output<'_>,
    ) -> Result<(Settings, Origin), CliError> {
        let host = &settings.host;
        if !self.is_service || !service::is_active()? {
            if self.is_service {
                service::stop()?;
            }
            // A hub must start while DNS is down, because its nodes may still know its address.
            for problem in checks::check_name(host, &checks::open_port(host)?).await {
                output.note(&format!("warning: {problem}"));
            }
        }
        if self.command.recover.is_some() {
            output.note(&format!(
                "this hub has its data, so nothing is recovered; if that is damaged, move {} away, and repeat this command",
                self.directory.replica(host).join("data").display()
            ));
        }
        let has_changed = earlier != Some(&settings);
        if has_changed {
            self.directory.certificate(host).clear().map_err(local)?;
            self.directory.save(&settings)?;
        }
        let has_changed = self.directory.cluster.restore_recovery_key(host, output)? || has_changed;
        Ok((settings, Origin::Existing { has_changed }))
    }

    async fn check_name(&self, host: &Host, output: &mut Output<'_>) -> Result<(), CliError> {
        let listener = checks::open_port(host)?;
        if self.command.no_check {
            return Ok(());
        }
        let problems = checks::check_name(host, &listener).await;
        problems.iter().for_each(|problem| output.note(problem));
        if problems.is_empty()
            || confirm("Some home routers fail this check although the name works from outside. Continue?")
        {
            return Ok(());
        }
        Err(CliError::Rejected(format!(
            "{} does not lead to this server, so no hub was set up. If it does from outside, add --no-check",
            host.url()
        )))
    }
}
