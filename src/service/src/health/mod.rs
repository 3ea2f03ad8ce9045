//! Health of each file and of the whole cluster, and the reasons for it.

mod facts;
mod files;
mod history;
mod mass_changes;
mod neighbours;
mod old_nodes;
mod plain;
mod summary;
mod why;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::access::Access;
use crate::base::Base;
use crate::catalogue::Catalogue;
use crate::copies::Copies;
use crate::directory::DirectoryKeeper;
use crate::drains::Drains;
use crate::history::History;
use crate::keys::Keys;
use crate::nodes::Nodes;
use crate::placement::Placer;
use crate::repair::Repairer;
use crate::watch::Watches;

pub use files::FileHealth;
pub use history::HistorySurvey;
pub use mass_changes::MassChanges;
pub use neighbours::WidePrefixes;
pub use plain::PlainSurvey;
pub use summary::{DataSummary, RepairStatus};
pub use why::{ChunkFacts, NodeFacts, TaskCount, Why, WhyCopy};

/// Problems, the health of files, and explanations. It changes nothing.
pub struct Health {
    base: Arc<Base>,
    access: Arc<Access>,
    keys: Arc<Keys>,
    watch: Arc<Watches>,
    placement: Arc<Placer>,
    copies: Arc<Copies>,
    nodes: Arc<Nodes>,
    catalogue: Arc<Catalogue>,
    history: Arc<History>,

    repair: Arc<Repairer>,
    drains: Arc<Drains>,
    directory: Arc<DirectoryKeeper>,
    /// The shortest time after which a receiver wants to hear of a problem.
    message_delay: Mutex<Option<Duration>>,
    /// Turns of requests for mass changes. They take long, so they do not use the turns of other searches.
    survey_turns: Semaphore,
}

impl Health {
    #[expect(clippy::too_many_arguments, reason = "it reports on most other components")]
    pub(crate) fn new(
        base: &Arc<Base>,
        access: &Arc<Access>,
        keys: &Arc<Keys>,
        watch: &Arc<Watches>,
        placement: &Arc<Placer>,
        copies: &Arc<Copies>,
        nodes: &Arc<Nodes>,
        catalogue: &Arc<Catalogue>,
        history: &Arc<History>,

        repair: &Arc<Repairer>,
        drains: &Arc<Drains>,
        directory: &Arc<DirectoryKeeper>,
    ) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            access: Arc::clone(access),
            keys: Arc::clone(keys),
            watch: Arc::clone(watch),
            placement: Arc::clone(placement),
            copies: Arc::clone(copies),
            nodes: Arc::clone(nodes),
            catalogue: Arc::clone(catalogue),
            history: Arc::clone(history),

            repair: Arc::clone(repair),
            drains: Arc::clone(drains),
            directory: Arc::clone(directory),
            message_delay: Mutex::default(),
            survey_turns: Semaphore::new(mass_changes::TURNS),
        })
    }
}
