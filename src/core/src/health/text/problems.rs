//! Sentences for the problems of the data.

use std::fmt;

use super::answers::describe_space;
use super::watched::describe_mirror;
use super::{counted, first_names};
use crate::directory::NodeBehind;
use crate::evidence::BrokenLink;
use crate::health::{Details, ExpiringCertificate, Problem, ProblemKind};
use crate::units::ByteSize;

impl Problem {
    /// Returns the description in one line.
    pub fn summary(&self) -> String {
        let title = self.kind.title();
        let details = self.describe_details();
        if details.is_empty() {
            title.to_owned()
        } else {
            format!("{title}: {details}")
        }
    }

    fn describe_details(&self) -> String {
        match &self.details {
            Details::None => String::new(),
            Details::Chunks {
                files: 0,
                versions: 0,
            } => self.count.to_string(),
            Details::Chunks { files, versions } => {
                let holders: Vec<String> = [(*files, "file"), (*versions, "earlier version")]
                    .into_iter()
                    .filter(|(count, _)| *count > 0)
                    .map(|(count, noun)| counted(count, noun))
                    .collect();
                format!("{} in at least {}", self.count, holders.join(" and "))
            }
            Details::Folders(folders) => {
                let describe = |(folder, bytes): &(String, ByteSize)| {
                    let name = if folder.is_empty() { "/" } else { folder };
                    format!("{name} ({})", bytesize::ByteSize(bytes.get()))
                };
                folders.iter().map(describe).collect::<Vec<_>>().join(", ")
            }
            Details::Plain(content) => {
                let files = (content.files, "file", content.file_bytes);
                let versions = (content.versions, "earlier version", content.version_bytes);
                let amounts = [files, versions].into_iter().filter(|(count, ..)| *count > 0);
                let describe = |(count, noun, bytes): (u64, &str, ByteSize)| {
                    format!("{} ({})", counted(count, noun), bytesize::ByteSize(bytes.get()))
                };
                amounts.map(describe).collect::<Vec<_>>().join(" and ")
            }
            Details::Nodes(nodes) => first_names(nodes),
            Details::Behind(nodes) => first_names(nodes),
            Details::NewerBackup { nodes, cluster } => {
                format!("{} (--cluster {cluster:016x})", first_names(nodes))
            }
            Details::Unconfirmed(unconfirmed) => unconfirmed.to_string(),
            Details::Replicas(names) => first_names(names),
            Details::Keys(keys) => {
                let describe = |(name, key): &(String, Option<String>)| {
                    format!("{name} has {}", key.as_deref().unwrap_or("none"))
                };
                keys.iter().map(describe).collect::<Vec<_>>().join(", ")
            }
            Details::Locked {
                replicas,
                recovery_keys,
            } => {
                format!(
                    "{} (it needs the recovery key {})",
                    first_names(replicas),
                    recovery_keys.join(" or ")
                )
            }
            Details::DaysLeft(days) => format!("{} left", counted(*days, "day")),
            Details::Links(links) => describe_links(links.iter()).join("; "),
            Details::Certificates(certificates) => first_names(certificates),
            Details::Prefixes(prefixes) => prefixes.join(", "),
            Details::Database(reason) => reason.clone(),
            Details::Space { space, wanted } => describe_space(*space, *wanted),
            Details::NoSpace(nodes) => format!("no space on {}", first_names(nodes)),
            Details::NoWorkingDisk(nodes) => format!("no working disk on {}", first_names(nodes)),
            Details::Mirrors(mirrors) => first_names(&Vec::from_iter(mirrors.iter().map(describe_mirror))),
            Details::MassChanges(changes) => {
                // No other command shows their moments.
                Vec::from_iter(changes.iter().map(ToString::to_string)).join(", ")
            }
            Details::Receivers(receivers) => {
                let describe = |(id, reason): &(String, String)| format!("{id} ({reason})");
                first_names(&Vec::from_iter(receivers.iter().map(describe)))
            }
        }
    }
}

impl fmt::Display for ExpiringCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Described(description) => f.write_str(description),
            Self::OfNode { node, expiry } => write!(f, "node {node} ({expiry:.60})"),
        }
    }
}

impl fmt::Display for NodeBehind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.can_learn {
            return write!(f, "{} (its release cannot learn)", self.node);
        }
        let mut reasons = Vec::new();
        if !self.lacking.is_empty() {
            reasons.push(format!("has not reached {}", first_names(&self.lacking)));
        }
        if self.needs_old_ca {
            reasons.push("depends on an old CA".to_owned());
        }
        write!(f, "{} ({})", self.node, reasons.join("; "))
    }
}

/// Says who cannot read from whom, and why, for the first witnesses.
pub fn describe_links<'l>(links: impl Iterator<Item = &'l BrokenLink>) -> Vec<String> {
    const SHOWN: usize = 6;
    let links: Vec<_> = links.collect();
    let groups = links.chunk_by(|one, other| one.from == other.from && one.cause == other.cause);
    let describe = |group: &[&BrokenLink]| {
        let others: Vec<_> = group.iter().map(|link| &link.to).collect();
        format!(
            "{} cannot read from {} ({})",
            group[0].from,
            first_names(&others),
            group[0].cause.as_str()
        )
    };
    groups.take(SHOWN).map(describe).collect()
}

impl ProblemKind {
    pub(in crate::health) const fn title(self) -> &'static str {
        match self {
            Self::FilesLost => "Chunks of files are lost",
            Self::FilesUnavailable => "Chunks of files cannot be read",
            Self::DatabaseRefusesWrites => "The database takes no writes",
            Self::RepairStopped => "Repair is stopped, because many nodes failed together",
            Self::ReplicasDiffer => "The replicas have different data, and no majority agrees",
            Self::ReplicaDiskFull => "Replicas of the coordinator have a nearly full disk",
            Self::HealthUnknown => "The health of the files is not known yet",
            Self::VersionsLost => "Chunks of earlier versions are lost",
            Self::VersionsUnavailable => "Chunks of earlier versions cannot be read",
            Self::HistoryTakesSpace => "Earlier versions take space that new files need",
            Self::PlainContent => "Storage nodes can read content that is not encrypted yet",
            Self::PlainContentPermitted => {
                "Storage nodes can read content whose policy makes encryption optional"
            }
            Self::HistoryBudgetFull => "Folders have nearly used up their history budget",
            Self::SharedHistoryFull => "The folders without a quota have nearly used up their history budget",
            Self::RepairLacksRoom => "Coded chunks lack shards, and their repair waits for room",
            Self::UnderReplicated => "Chunks stay under-replicated",
            Self::PoorlySpread => "Chunks have their copies in too few failure domains",
            Self::RepairPaused => "Repair is paused",
            Self::NodesTooOld => {
                "Storage nodes are refused, because their `store` is older than the previous release"
            }
            Self::NodesWithoutTickets => {
                "Storage nodes are too old to check tickets, so their copies cannot be read"
            }
            Self::NodesDead => "Storage nodes are inactive",
            Self::NodesUnreachable => "Copies on storage nodes fail verification",
            Self::NodesLocal => "Storage nodes may be out of reach for clients outside their networks",
            Self::NodesOnLoopback => {
                "Storage nodes listen only on loopback, so nodes on other machines cannot reach them"
            }
            Self::LinksBroken => "Storage nodes cannot read from others",
            Self::SharedAddress => "Storage nodes advertise the address of another node",
            Self::SharedId => "Several processes use one node id",
            Self::DiskFault => {
                "Storage nodes have a failed, hung or read-only disk, or chunks that are damaged or that \
                 they lack permission to read"
            }
            Self::DiskLost => "Storage nodes have lost their chunks",
            Self::ForeignNodes => "Storage nodes come from another cluster",
            Self::StateRestored => "The state was restored, and nodes have not sent an inventory since",
            Self::UnknownChunks => "Unknown chunks wait for a decision",
            Self::NodesFull => "Too few storage nodes have space for new files",
            Self::UploadsFail => "New files cannot be stored",
            Self::SpaceLow => "Space for new files is running out",
            Self::UploadsFailDuringSleep => "New files cannot be stored while these storage nodes sleep",
            Self::TrafficRunsOut => {
                "Storage nodes that new files need will use up their monthly traffic within a week"
            }
            Self::SpaceRunsOut => "The storage nodes will be full soon if the files keep growing",
            Self::MirrorsMissed => "Scheduled mirrors have not succeeded for two periods",
            Self::ReceiversFailing => "Receivers of messages cannot be reached",
            Self::MassChange => "A large part of a folder was deleted or replaced",
            Self::DrainsBlocked => "Too few nodes can take the chunks of draining nodes",
            Self::CertificatesExpire => "Certificates expire soon, or have expired",
            Self::ChangesOnlyHere => {
                "Changes exist only on this server, because no storage node has confirmed them"
            }
            Self::KitUnconfirmed => {
                "No one has shown that they have a copy of the kit or key that brings the files back"
            }
            Self::BackupsFailing => "Scheduled backups fail",
            Self::SpaceHeldForBackup => "Chunks of deleted files hold space until a backup succeeds",
            Self::NewerBackup => "Storage nodes have a newer backup than the recovered one",
            Self::NodesNotInBackup => {
                "Storage nodes have joined after the recovered backup, and have no access"
            }
            Self::DeletionsOnHold => {
                "The cluster was recovered, so trimming, expiry and garbage collection wait"
            }
            Self::WidePrefixes => "Prefixes also cover files beside the folder of their name",
            Self::NodeCaDiffers => "Replicas have another node CA than the cluster, and are not ready",
            Self::NodesBehind => "Storage nodes have not learned the current replicas or CAs",
            Self::RecoveryKeysDiffer => "The replicas have different recovery keys",
            Self::NoSurvivingBackup => "No backup would survive the loss of all replicas",
            Self::NoUpgradeBackup => "The upgrade of the data version waits, because its backup fails",
            Self::KeysLocked => "Replicas cannot open the master secret, so they serve no encrypted files",
            Self::NoRecoveryKey => {
                "Storage nodes can read new files, because the cluster has no recovery key"
            }
            Self::EncryptionWaits => {
                "Storage nodes can read new files, because a cluster with public folders does not encrypt by itself"
            }
            Self::TooFewNodes => "New files get too few copies",
            Self::AllNodesSleep => "All storage nodes may sleep, so files can be unreadable at times",
            Self::NodesAsleep => "Storage nodes are asleep or paused, as announced",
            Self::NodesOutOfTraffic => "Storage nodes have used up their monthly traffic, and refuse reads",
            Self::NodesInReserve => "Storage nodes keep the rest of their monthly traffic for last copies",
            Self::NodesKeepReturning => "Storage nodes keep returning from long absences",
            Self::TimeAhead => "The time of the cluster is ahead of the coordinator's clock",
            Self::FilesDegraded => "Chunks of files have too few copies",
            Self::FilesUnconfirmed => "Chunks of files have no confirmed copy",
            Self::ConversionsAwaitTraffic => "The conversion of chunks waits for monthly traffic",
            Self::ConversionsAwaitSleepers => "The conversion of chunks waits for nodes that are asleep",
            Self::NodesInDoubt => {
                "Storage nodes have just stopped, miss heartbeats, owe an inventory or have failed a read"
            }
        }
    }

    /// Returns the next step for an operator.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::FilesLost => {
                "List the files with `coordinator fsck --unhealthy`. Check that each node has all its \
                 disks and --data options. If `file get` fails and no disk can return, upload the files \
                 again or delete them."
            }
            Self::FilesUnavailable => {
                "They become readable when their nodes or disks return. List the files with `coordinator \
                 fsck --unhealthy`."
            }
            Self::DatabaseRefusesWrites => {
                "Files can be read, but uploads, heartbeats and repair wait for PostgreSQL. Failed \
                 storage nodes go unnoticed until then."
            }
            Self::RepairStopped => {
                "Bring the nodes back. If they are lost, run `coordinator repair release`."
            }
            Self::ReplicasDiffer => {
                "No chunk is deleted. Start missing replicas, and see `coordinator cluster verify`."
            }
            Self::ReplicaDiskFull => {
                "Free or add space on the disk that has their data_path; their logs name it. They recover \
                 without a restart. Do not delete files in that directory."
            }
            Self::HealthUnknown => {
                "The leader has no current counts. `coordinator fsck` checks the files directly."
            }
            Self::VersionsLost => {
                "No current file needs them. List the versions with `coordinator fsck --unhealthy`. If no disk can \
                 return, discard them with `coordinator file purge ID`, or let them expire."
            }
            Self::VersionsUnavailable => {
                "No current file needs them. They can be restored when their nodes or disks return. List the \
                 versions with `coordinator fsck --unhealthy`."
            }
            Self::HistoryTakesSpace => {
                "`coordinator file purge FOLDER/` frees the history of a folder for good, and keeps its current \
                 files. Deleting files frees no space until their versions expire or are purged."
            }
            Self::PlainContent => {
                "An operator encrypts it with `coordinator key rotate`, which reads it and stores it again. The files \
                 keep their times, versions and links."
            }
            Self::PlainContentPermitted => {
                "Once all readers of such a folder can decrypt, encrypt it with `coordinator key rotate FOLDER \
                 --include-plain`, and unset the encryption in its policy."
            }
            Self::HistoryBudgetFull | Self::SharedHistoryFull => {
                "Writes beyond it are refused. Free a folder's history with `coordinator file purge FOLDER/`, or \
                 give it more room with `coordinator policy set FOLDER/ --history-budget SIZE`."
            }
            Self::RepairLacksRoom => {
                "No further node can take their shards, and whole copies would fill the others. Bring missing nodes \
                 back, or add a node. `coordinator fsck --unhealthy` lists the files."
            }
            Self::UnderReplicated => {
                "See `coordinator fsck --unhealthy` and `coordinator why file ID`. Failed uploads count \
                 too: see `coordinator file list --uploads` and `file abort`."
            }
            Self::PoorlySpread => {
                "Repair moves them while the other domains have space. List the files with `coordinator \
                 fsck --unhealthy`."
            }
            Self::RepairPaused => "Lost copies are not replaced until you run `coordinator repair resume`.",
            Self::NodesTooOld => {
                "Have their owners upgrade `store`, and keep the disks: the copies count again when a node returns. To read them \
                 sooner, roll the replicas back to the previous release."
            }
            Self::NodesWithoutTickets => {
                "Upgrade `store` on them, or decommission them. Other node programs need the capability `tickets`."
            }
            Self::NodesDead => {
                "Start the node, or remove it with `coordinator node decommission ID`. A node whose access was revoked \
                 cannot return without a new invitation."
            }
            Self::NodesUnreachable => "Check the node's advertised address, firewall and disks.",
            Self::NodesOnLoopback => {
                "Restart `store` with --listen '[::]:9000'. It chooses loopback if its --coordinator is there."
            }
            Self::NodesLocal => {
                "Forward the node's port in its router, or start or check `gateway relay`. `coordinator node show ID` \
                 says who reaches each address."
            }
            Self::LinksBroken => {
                "If one node fails against all, check its CA file, firewall and memory; otherwise the \
                 network between them. See `coordinator why node ID`."
            }
            Self::SharedAddress => "Give each node its own address.",
            Self::SharedId => "Stop one of them, or give it its own id.",
            Self::DiskFault => {
                "The node's log names the disk or file. Check that the disk is connected and mounted, and that the node \
                 may use it. Otherwise, repair or replace it."
            }
            Self::DiskLost => "Check that the node's disks are mounted.",
            Self::ForeignNodes => {
                "Check the node's coordinator address, then see `coordinator deletions status`."
            }
            Self::StateRestored => "Newer files may be missing. See `coordinator deletions status`.",
            Self::UnknownChunks => "No known file contains them. See `coordinator deletions status`.",
            Self::NodesFull => {
                "Add nodes or disks, purge deleted files and earlier versions (`coordinator file purge`), or \
                 abort unfinished uploads (`coordinator file list \
                 --uploads`). Their space returns with the first backup after `coordinator.gc_grace`, which \
                 is an hour by default, so this warning lasts until then."
            }
            Self::UploadsFail => {
                "Start, repair or add storage nodes, or end their maintenance with `coordinator node \
                 activate ID`."
            }
            Self::SpaceLow => {
                "Add nodes or disks, purge deleted files and earlier versions (`coordinator file purge`), or \
                 abort unfinished uploads (`coordinator file list \
                 --uploads`). Their space returns with the first backup after `coordinator.gc_grace`, which \
                 is an hour by default, so this warning lasts until then. Each \
                 failure domain needs space; see `coordinator node list`."
            }
            Self::UploadsFailDuringSleep => {
                "Too few other nodes take uploads, so a nightly mirror would fail. Add a node that stays on, or give \
                 the others more space or monthly traffic; see `coordinator node list`."
            }
            Self::TrafficRunsOut => {
                "New files then get too few copies, or cannot be stored, until the next month begins. Ask their owners \
                 to raise --monthly-traffic, or add a node."
            }
            Self::SpaceRunsOut => {
                "The estimate uses the daily growth of the last week. Add nodes or disks, or purge deleted files and \
                 earlier versions (`coordinator file purge`)."
            }
            Self::MirrorsMissed => {
                "Newer files are only on the computer that runs the mirror. Check that it is on, and read the mirror's \
                 log there. If the mirror was given up, run `coordinator notify forget FOLDER`."
            }
            Self::ReceiversFailing => {
                "Their messages are kept, and sent again. See `coordinator notify list`, and try one with \
                 `coordinator notify test ID`."
            }
            Self::MassChange => {
                "If its owner did not intend that, check their computer for malware, stop its mirror, and undo the \
                 change before the earlier versions expire. That also undoes good edits since that moment, which stay as \
                 versions; add --dry-run to see them first. With --delete, it also removes the files added since. \
                 `coordinator status` names the latest 50 folders, and GET /api/v1/mass-changes all of them."
            }
            Self::DrainsBlocked => "Add nodes or space, or run `coordinator node cancel-drain ID`.",
            Self::CertificatesExpire => {
                "Run `coordinator cluster renew`, or `coordinator cert renew` if the cluster is not from `cluster init`. \
                 The log of a joined node says why it has not renewed its own. For a hub's public certificate, remove the cause \
                 that is named here, or replace the files of --tls-cert."
            }
            Self::ChangesOnlyHere => {
                "They would be lost with this server, and new files are refused meanwhile. Bring a storage node on another \
                 machine back, or invite a new one. If the nodes run, their logs show the reason."
            }
            Self::KitUnconfirmed => {
                "Without it, all files are lost with the servers. Run `coordinator backup confirm`, and enter your own copy: \
                 the kit of a hub, which `coordinator hub --show-kit` shows, or else the line in cluster/ca/recovery.key."
            }
            Self::BackupsFailing => {
                "If all replicas were lost now, so would be the changes since the last backup. The logs of the replicas, \
                 and of any node named here, show the reason."
            }
            Self::SpaceHeldForBackup => {
                "A recovery from the last backup would need them. Repair the backups, or turn them off to free the \
                 space at once."
            }
            Self::NodesNotInBackup => {
                "Send each owner the line from `coordinator node invite --node ID`. The nodes keep their chunks, \
                 so files that count as lost may return with them."
            }
            Self::NewerBackup => {
                "To use it, stop the hub or the replicas, move the data away, and repeat the recovery with that \
                 option. This undoes all changes since the recovery. `coordinator deletions approve` would delete its newer files."
            }
            Self::DeletionsOnHold => {
                "Repeat the revocations, policies and settings that the backup lacks. Then run `coordinator \
                 deletions keep`, or `approve` to delete unknown chunks too."
            }
            Self::WidePrefixes => {
                "Replace each token, and revoke the old one. Set each policy for NAME/, and remove the old one. If the \
                 prefix is intended, create the token or set the policy again with 'NAME*'. This is checked once a minute."
            }
            Self::NodeCaDiffers => {
                "Copy tls.node_ca_file and tls.node_ca_key_file from cluster/ca or from another replica."
            }
            Self::NodesBehind => {
                "Keep the old replicas and CAs until then. Start or upgrade the nodes, and check that they \
                 reach grpc.public_addresses. A new CA needs a signature; see `coordinator cert sign-ca`."
            }
            Self::RecoveryKeysDiffer => {
                "Give every replica cluster/ca/recovery.key as backup.recovery_key_file, and restart it."
            }
            Self::NoSurvivingBackup => {
                "Without one, the chunks are useless. Nodes on the machine of the only replica do not count, so add one elsewhere. \
                 If storage nodes or their disks have failed, bring them back first. \
                 They keep backups if every replica has backup.recovery_key_file; otherwise set that, or set backup.location to a bucket. If another tool copies the backups or \
                 the database to another machine, set backup.copied_elsewhere."
            }
            Self::NoUpgradeBackup => {
                "The leader's log shows the reason. Correct backup.location, or free space there. To upgrade without a way \
                 back, set backup.before_upgrade to false."
            }
            Self::KeysLocked => {
                "Put the old recovery key back as backup.recovery_key_file, and restart them. Nothing was overwritten. To \
                 replace that key, change no TLS key or node CA in the same restart."
            }
            Self::NoRecoveryKey => {
                "Run `coordinator cluster complete`, or `coordinator key create FILE` without a cluster folder. Give every \
                 replica that key as backup.recovery_key_file, and keep a copy elsewhere."
            }
            Self::EncryptionWaits => {
                "Give each gateway that serves public files a credential with the role gateway. Then run `coordinator key begin`."
            }
            Self::TooFewNodes => "Repair adds the others when enough nodes are in service.",
            Self::AllNodesSleep => "Add two nodes that stay on. Repair then gives them a copy of each chunk.",
            Self::NodesAsleep => {
                "Their copies do not count now. Repair waits for them where two others are present; \
                 `coordinator why node ID` says how long."
            }
            Self::NodesOutOfTraffic => {
                "Their copies do not count until the next month begins, or their owners raise the limit. Where two \
                 others are present, repair waits for `coordinator.max_away`."
            }
            Self::NodesInReserve => {
                "They get no chunks until the next month begins, or their owners raise the limit."
            }
            Self::NodesKeepReturning => {
                "Repair may copy their chunks each time. If they sleep, ask their owners to start `store` with \
                 --away-for, such as --away-for 3d."
            }
            Self::FilesDegraded => {
                "The files can be read. Repair may wait for `coordinator.repair_delay`; `coordinator \
                 repair status` shows the progress."
            }
            Self::TimeAhead => {
                "A clock was or is wrong. Once the replicas have started with the right time, the difference shrinks by \
                 3 minutes per hour. Until then, `--at` takes only ages, such as 10m."
            }
            Self::FilesUnconfirmed => "Uploads are incomplete, or the nodes do not confirm them.",
            Self::ConversionsAwaitTraffic => {
                "Nodes keep the rest of their traffic for uploads, reads and repair. The conversion goes on next \
                 month, or when their owners raise the limit. `coordinator why file ID` names a node."
            }
            Self::ConversionsAwaitSleepers => {
                "It goes on when they wake up. `coordinator why file ID` names a node."
            }
            Self::NodesInDoubt => {
                "Their copies still count, but may be unreadable. If this lasts, start the node or read \
                 its log."
            }
        }
    }
}
