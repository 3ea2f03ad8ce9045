//! Problems that follow from others, or conceal them.

use super::Finding;
use crate::health::ProblemKind::{
    self, BackupsFailing, ChangesOnlyHere, DiskFault, DiskLost, DrainsBlocked, FilesLost, FilesUnavailable,
    HealthUnknown, HistoryTakesSpace, MassChange, NoSurvivingBackup, NodesAsleep, NodesBehind, NodesDead,
    NodesFull, NodesTooOld, NodesUnreachable, PoorlySpread, RepairLacksRoom, SpaceHeldForBackup, SpaceLow,
    SpaceRunsOut, TrafficRunsOut, UnderReplicated, UploadsFail, UploadsFailDuringSleep, VersionsLost,
    VersionsUnavailable,
};
use crate::row::Incident;

/// What the loss of a node's copies and space leads to.
const OF_MISSING_NODE: &[ProblemKind] = &[
    UnderReplicated,
    PoorlySpread,
    RepairLacksRoom,
    UploadsFailDuringSleep,
    NodesBehind,
    ChangesOnlyHere,
];

/// Causes, with the consequences that need no message of their own at first.
const CONSEQUENCES: &[(ProblemKind, &[ProblemKind])] = &[
    (NodesDead, OF_MISSING_NODE),
    (NodesTooOld, OF_MISSING_NODE),
    (NodesUnreachable, OF_MISSING_NODE),
    (DiskFault, OF_MISSING_NODE),
    (DiskLost, OF_MISSING_NODE),
    (NodesFull, OF_MISSING_NODE),
    (NodesAsleep, OF_MISSING_NODE),
    // The owners have declared the sleep, and `status` warns by day if uploads depend on it.
    (
        NodesAsleep,
        &[
            FilesUnavailable,
            VersionsUnavailable,
            UploadsFail,
            NodesFull,
            SpaceLow,
            HistoryTakesSpace,
            DrainsBlocked,
            NoSurvivingBackup,
            SpaceHeldForBackup,
        ],
    ),
    (BackupsFailing, &[SpaceHeldForBackup, NoSurvivingBackup]),
];

/// Problems that take the place of others in `status`, although those are not over.
const REPLACEMENTS: &[(ProblemKind, &[ProblemKind])] = &[
    (FilesLost, &[FilesUnavailable, UnderReplicated]),
    (FilesUnavailable, &[UnderReplicated]),
    (VersionsLost, &[VersionsUnavailable]),
    (SpaceLow, &[SpaceRunsOut]),
    (
        NodesFull,
        &[SpaceLow, SpaceRunsOut, UploadsFail, UploadsFailDuringSleep],
    ),
    (
        UploadsFail,
        &[
            NodesFull,
            SpaceLow,
            HistoryTakesSpace,
            UploadsFailDuringSleep,
            TrafficRunsOut,
        ],
    ),
];

/// Returns the kinds of problems that explain one of this kind.
pub(super) fn causes_of(kind: &str) -> impl Iterator<Item = &'static str> {
    related_to(kind, CONSEQUENCES)
}

/// Returns true if the absence of a problem does not show that it is over.
pub(super) fn is_hidden(incident: &Incident, findings: &[Finding]) -> bool {
    findings.iter().any(|finding| {
        // Little is known about a node that is away.
        let is_about_absence = [NodesDead, NodesAsleep]
            .map(ProblemKind::as_str)
            .contains(&finding.kind);
        finding.kind == HealthUnknown.as_str()
            || is_about_absence && finding.subjects.contains(&incident.subject)
            || related_to(&incident.kind, REPLACEMENTS).any(|kind| kind == finding.kind)
    })
}

/// Returns true for a problem that reports something that has happened, rather than a state.
pub(super) fn is_event(kind: &str) -> bool {
    kind == MassChange.as_str()
}

fn related_to(
    kind: &str,
    table: &'static [(ProblemKind, &[ProblemKind])],
) -> impl Iterator<Item = &'static str> {
    let rows = table.iter();
    rows.filter(move |(_, others)| others.iter().any(|other| other.as_str() == kind))
        .map(|(first, _)| first.as_str())
}
