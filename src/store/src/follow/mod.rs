//! Follows the replicas of the cluster, and reports what the node has learned.
//!
//! The responses to heartbeats say when there is news, so this causes no traffic while nothing changes.

mod addresses;
mod backups;
mod changes;
mod release;
mod shelf;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tonic::Status;
use zephyrfs_agent::{LinksError, SharedLinks, Storage as _};
use zephyrfs_api_client::NodeClient;
use zephyrfs_api_client::following::{AddressBook, Learned};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::{BackupLabel, MAX_REPORTED};
use zephyrfs_runtime::{Throttle, clock};
use zephyrfs_tls::succession::key_id;
use zephyrfs_tls::{Certificates, Credentials};

use crate::disks::Disks;
use crate::join::Lessons;
use crate::node::{ChunkError, News, Node};
use addresses::{GrpcProber, url_of};
pub(crate) use addresses::{address_book, connect};
use backups::{Backups, texts};

/// Limits of the pause between searches for a replica, while no heartbeat is accepted.
const MIN_SEARCH_PAUSE: Duration = Duration::from_secs(2);
const MAX_SEARCH_PAUSE: Duration = Duration::from_secs(10);
const LOG_INTERVAL: Duration = Duration::from_mins(10);

#[derive(Debug, thiserror::Error)]
enum FollowError {
    #[error("{}", .0.message())]
    Call(#[from] Status),
    #[error(transparent)]
    Disk(#[from] ChunkError),
    #[error("cannot use {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Links(#[from] LinksError),
    #[error("no disk works")]
    NoDisk,
    #[error("no working disk has space for {0} bytes")]
    NoSpace(u64),
    #[error("the content does not match its label")]
    WrongContent,
}

impl FollowError {
    fn at(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        |source| Self::File {
            path: path.into(),
            source,
        }
    }
}

/// Returns the directories of the working disks. Another one may hang, or be an empty mount point.
fn usable_roots(disks: &Disks) -> Vec<PathBuf> {
    let usable = disks.states().filter(|(_, is_usable)| *is_usable);
    usable.map(|(root, _)| root.to_owned()).collect()
}

/// Keeps the backups of a node that has no addresses or certificates to learn, for ever.
pub(crate) async fn keep_only_backups(node: Arc<Node>) {
    let backups = Backups::new(Arc::clone(&node));
    let look_for_recovery = async {
        let mut news = node.news();
        loop {
            if timeout(node.heartbeat_interval() * 2, news.changed())
                .await
                .is_err()
                && let Err(error) = backups.give_back(&node.links()).await
            {
                tracing::debug!(%error, "No recovery answers");
            }
        }
    };
    tokio::join!(biased; backups.keep(), backups.follow_changes(), look_for_recovery);
}

/// Keeps the node's connections and its backups up to date.
pub(crate) struct Follower {
    node: Arc<Node>,
    links: SharedLinks,
    credentials: Credentials,
    certificates: Option<Certificates>,
    book: AddressBook,
    lessons: Arc<Lessons>,
    /// It gets the addresses too, so that they outlast the disks.
    state_dir: Option<PathBuf>,
    /// Version of the directory in the last survey.
    version: Option<String>,
    /// The reached replicas that the node would still know after a restart.
    stored: Vec<String>,
    /// The addresses that were last written, with their disks.
    saved: Option<(Learned, Vec<PathBuf>)>,
    /// The last report that needs no repetition, with the number of its registration.
    reported: Option<(u64, wire::ReportKnowledgeRequest)>,
}

impl Follower {
    pub(crate) fn new(
        node: Arc<Node>,
        links: SharedLinks,
        credentials: Credentials,
        certificates: Option<Certificates>,
        book: AddressBook,
        lessons: Arc<Lessons>,
        state_dir: Option<PathBuf>,
    ) -> Self {
        Self {
            node,
            links,
            credentials,
            certificates,
            stored: book.learned().reached.clone(),
            book,
            lessons,
            state_dir,
            version: None,
            saved: None,
            reported: None,
        }
    }

    pub(crate) async fn run(mut self) {
        let backups = Backups::new(Arc::clone(&self.node));
        let node = Arc::clone(&self.node);
        tokio::join!(
            Box::pin(backups.keep()),
            Box::pin(backups.follow_changes()),
            Box::pin(self.follow(&backups)),
            Box::pin(release::warn_while_too_old(&node))
        );
    }

    async fn follow(&mut self, backups: &Backups) {
        let mut news = self.node.news();
        let log_throttle = Throttle::new(LOG_INTERVAL);
        let mut max_wait = MIN_SEARCH_PAUSE;
        loop {
            let has_heartbeat = timeout(max_wait, news.changed()).await.is_ok();
            let interval = self.node.heartbeat_interval();
            let result = if has_heartbeat {
                max_wait = interval * 2 + MIN_SEARCH_PAUSE;
                let latest = news.borrow_and_update().clone();
                self.follow_news(latest, backups).await
            } else {
                max_wait = interval.clamp(MIN_SEARCH_PAUSE, MAX_SEARCH_PAUSE);
                self.search(backups).await
            };
            if let Err(error) = result
                && log_throttle.allows(clock::now())
            {
                tracing::warn!(%error, "Cannot follow the cluster; trying again");
            }
        }
    }

    /// Returns the addresses of the connections, the preferred one first.
    fn urls(&self) -> Vec<String> {
        self.links.get().coordinators.uris().iter().map(url_of).collect()
    }

    fn current_url(&self) -> String {
        self.urls().into_iter().next().unwrap_or_default()
    }

    /// A reload of certificates replaces the connections too, and may undo a change of their addresses.
    fn lacks_addresses(&self) -> bool {
        let urls = self.urls();
        urls.len() != self.book.in_use().len() || !self.book.in_use().iter().all(|url| urls.contains(url))
    }

    async fn follow_news(&mut self, news: News, backups: &Backups) -> Result<(), FollowError> {
        if news.directory.is_none() {
            return Ok(());
        }
        let prober = GrpcProber::new(self.credentials.clone());
        let current = self.current_url();
        if news.directory != self.version
            || self.lacks_addresses()
            || self.book.has_better_address(&prober, &current).await
        {
            self.survey(&prober).await?;
        }
        let saved = self.save().await;
        self.report(&news, backups).await.and(saved)
    }

    /// Looks for any replica at all known addresses, or else for a recovery.
    async fn search(&mut self, backups: &Backups) -> Result<(), FollowError> {
        let has_backups = backups.labels().is_some_and(|labels| !labels.is_empty());
        if !has_backups && !NodeClient::is_encrypted(&self.current_url()) {
            return Ok(());
        }
        let prober = GrpcProber::new(self.credentials.clone());
        if self.survey(&prober).await? {
            return Ok(());
        }
        if let Some(url) = prober.recovery() {
            backups.give_back(&connect(&[url], &self.credentials)?).await?;
        } else if prober.was_refused() {
            // A restored cluster may still have the invitation.
            self.lessons.must_renew.store(true, Ordering::Relaxed);
            let shown = backups.show(&self.links.get()).await;
            // Refusals count against the node's address, which others may share.
            sleep(MAX_SEARCH_PAUSE).await;
            shown?;
        }
        Ok(())
    }

    /// Returns true if a replica has answered.
    async fn survey(&mut self, prober: &GrpcProber) -> Result<bool, FollowError> {
        let current = self.current_url();
        let Some(survey) = self.book.survey(prober, &current).await else {
            return Ok(false);
        };
        if !survey.directory.replicas.is_empty() {
            *self.lessons.offer.lock() = Some(survey.offer());
            let urls = self.book.in_use();
            if self.lacks_addresses() || urls.first() != Some(&self.current_url()) {
                self.links.replace(connect(urls, &self.credentials)?);
                tracing::info!(endpoints = urls.join(","), "Learned the replicas of the cluster");
            }
        }
        self.version = Some(survey.directory.version);
        self.reported = None;
        Ok(true)
    }

    async fn save(&mut self) -> Result<(), FollowError> {
        let mut roots = usable_roots(self.node.disks());
        roots.extend(self.state_dir.clone());
        let current = (self.book.learned().clone(), roots);
        if current.0.cluster_id.is_empty() || self.saved.as_ref() == Some(&current) {
            return Ok(());
        }
        let (learned, roots) = current.clone();
        self.node
            .on_disks(move |_| addresses::save(&learned, &roots))
            .await??;
        self.stored.clone_from(&current.0.reached);
        self.saved = Some(current);
        Ok(())
    }

    async fn report(&mut self, news: &News, backups: &Backups) -> Result<(), FollowError> {
        // An incomplete report would replace that of the previous process.
        let (Some(labels), Some(_)) = (backups.labels(), &self.version) else {
            return Ok(());
        };
        let certificates = self.certificates.as_ref();
        let authorities = certificates.map(Certificates::authorities).unwrap_or_default();
        let request = wire::ReportKnowledgeRequest {
            node_id: self.node.id(),
            replicas: self.stored.clone(),
            authorities: authorities
                .iter()
                .take(MAX_REPORTED)
                .map(|ca| key_id(ca))
                .collect(),
            certificates: certificates.map(Certificates::chain).unwrap_or_default(),
            backups: texts(&labels),
        };
        // The replica knows of each append already.
        let files = labels.iter().map(|label| {
            label
                .chain
                .map_or_else(|| label.to_string(), |chain| chain.base.to_string())
        });
        let without_appends = wire::ReportKnowledgeRequest {
            backups: files.collect(),
            ..request.clone()
        };
        let report = Some((news.registration, without_appends));
        let needs_offer = news.is_backup_due && backups.is_idle();
        if report == self.reported && !needs_offer {
            return Ok(());
        }

        let links = self.links.get();
        let response = links
            .coordinators
            .call(request, async |mut client, request| {
                client.report_knowledge(request).await
            })
            .await?;
        if response.must_renew {
            self.lessons.must_renew.store(true, Ordering::Relaxed);
        } else {
            self.reported = report;
        }
        if let Some(label) = BackupLabel::parse(&response.backup) {
            backups.accept(label);
        }
        if response.return_backups {
            backups.give_back(&links).await?;
        }
        Ok(())
    }
}
