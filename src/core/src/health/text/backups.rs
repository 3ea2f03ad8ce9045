//! Sentences for the backup that would survive the loss of all replicas.

use std::fmt;
use std::time::Duration;

use super::replicas::rounded;
use super::watched::utc;
use super::{counted, first_names};
use crate::health::{SurvivingBackup, Unconfirmed};
use crate::units::Millis;

impl fmt::Display for SurvivingBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = |age: Millis| rounded(Duration::from_millis(age.get().max(1_000)));
        match self {
            Self::OnNodes {
                is_current: true,
                nodes,
                ..
            } => write!(f, "up to date, on {}", first_names(nodes)),
            Self::OnNodes {
                backup, now, nodes, ..
            } => {
                write!(
                    f,
                    "{} old, on {}",
                    time(now.since(backup.created_at)),
                    first_names(nodes)
                )?;
                if backup.current_at > backup.created_at {
                    write!(
                        f,
                        "; it was still complete {} ago",
                        time(now.since(backup.current_at))
                    )?;
                }
                Ok(())
            }
            Self::External { age, .. } => write!(f, "{} old, in backup.location", time(*age)),
            Self::NotYet => f.write_str("no active storage node has one yet"),
            Self::LeftToDatabase => {
                f.write_str("none is known; the files depend on the backups of PostgreSQL")
            }
            Self::Missing => {
                f.write_str("none is known to survive the loss of all replicas; set backup.recovery_key_file")
            }
        }
    }
}

impl fmt::Display for Unconfirmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(after) = self.after else {
            return f.write_str("everything");
        };
        write!(f, "all since {}", utc(after))?;
        let amounts = [
            (self.counts.revocations, "revocation"),
            (self.counts.grants, "credential"),
            (self.counts.files, "file"),
            (self.counts.policies, "policy change"),
            (self.counts.nodes, "node change"),
        ];
        let named: Vec<_> = amounts
            .into_iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, noun)| counted(count, noun))
            .collect();
        if named.is_empty() {
            return Ok(());
        }
        write!(f, " ({})", named.join(", "))
    }
}
