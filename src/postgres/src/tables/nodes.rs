//! Nodes.

use std::collections::BTreeMap;

use sqlx::Row;
use sqlx::postgres::PgRow;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::stored::{StoredDisk, StoredNode};
use zephyrfs_core::row::{AfterDrain, Contact, DesiredState, Drain, NodeRow, ObservedState};
use zephyrfs_core::units::ByteSize;

use crate::columns::{TextEnum, Time, decode, encode, from_bigint, to_bigint, u32_from_bigint};
use crate::error::StoreError;
use crate::statement::{Column, Statement, Table, WriteMode, unnest};

pub(crate) const COLUMNS: &str = "nodes.node_id, addresses::text AS addresses, capacity_bytes, \
    capabilities::text AS capabilities, registered_at, wanted, maintenance_until, removed_at, removed_reason, drain_since, \
    drain_copies, drain_bytes, drain_then, drain_done_at, silent_since, written_off, heard_since, returns, held_until, \
    last_silence, (SELECT disk FROM node_disks WHERE node_disks.node_id = nodes.node_id) AS disk";

/// The same columns of a database that an older program created.
pub(crate) fn columns_without_disks() -> String {
    let (others, _) = COLUMNS.rsplit_once('(').unwrap_or((COLUMNS, ""));
    format!("{others}NULL::bytea AS disk")
}

const NODES: Table = Table {
    table: "nodes",
    keys: 1,
    columns: &[
        Column("node_id", "text", ""),
        Column("addresses", "text", "::jsonb"),
        Column("capacity_bytes", "bigint", ""),
        Column("capabilities", "text", "::jsonb"),
        Column("registered_at", "timestamptz", ""),
        Column("wanted", "text", ""),
        Column("maintenance_until", "timestamptz", ""),
        Column("removed_at", "timestamptz", ""),
        Column("removed_reason", "text", ""),
        Column("drain_since", "timestamptz", ""),
        Column("drain_copies", "bigint", ""),
        Column("drain_bytes", "bigint", ""),
        Column("drain_then", "text", ""),
        Column("drain_done_at", "timestamptz", ""),
        Column("silent_since", "timestamptz", ""),
        Column("written_off", "boolean", ""),
        Column("heard_since", "timestamptz", ""),
        Column("returns", "bigint", ""),
        Column("held_until", "timestamptz", ""),
        Column("last_silence", "timestamptz", ""),
    ],
};

pub(crate) fn read(row: &PgRow) -> Result<NodeRow, StoreError> {
    let addresses: &str = row.try_get("addresses")?;
    let capabilities: &str = row.try_get("capabilities")?;
    let time = |column| -> Result<_, StoreError> { Ok(row.try_get::<Time, _>(column)?.0) };
    let observed = match row.try_get::<Option<Time>, _>("silent_since")? {
        None => ObservedState::Active,
        Some(Time(since)) => ObservedState::Inactive {
            since,
            written_off: row.try_get("written_off")?,
        },
    };
    let stored = StoredNode {
        addresses: from_json("addresses of a node", addresses)?,
        capacity: size(row.try_get("capacity_bytes")?)?,
        capabilities: from_json::<BTreeMap<_, _>>("capabilities of a node", capabilities)?,
        registered_at: time("registered_at")?,
        desired: desired_state(row)?,
        observed,
        contact: Contact {
            since: time("heard_since")?,
            returns: u32_from_bigint(row.try_get("returns")?)?,
            held_until: time("held_until")?,
            last_silence: time("last_silence")?,
        },
        disk: match row.try_get::<Option<&[u8]>, _>("disk")? {
            Some(disk) => decode("the disk of a node", disk)?,
            None => StoredDisk::default(),
        },
    };
    Ok(stored.into())
}

fn desired_state(row: &PgRow) -> Result<DesiredState, StoreError> {
    let word: &str = row.try_get("wanted")?;
    Ok(match word {
        "in_service" => DesiredState::InService,
        "maintenance" => DesiredState::Maintenance {
            until: row.try_get::<Time, _>("maintenance_until")?.0,
        },
        "draining" => DesiredState::Draining(
            drain(row)?
                .ok_or_else(|| StoreError::corrupt("a draining node has no start time of the drain"))?,
        ),
        "removed" => DesiredState::Removed {
            at: row.try_get::<Time, _>("removed_at")?.0,
            reason: row.try_get("removed_reason")?,
            drain: drain(row)?,
        },
        other => {
            return Err(StoreError::corrupt(format!(
                "unknown desired state of a node: {other:?}"
            )));
        }
    })
}

fn drain(row: &PgRow) -> Result<Option<Drain>, StoreError> {
    let Some(Time(since)) = row.try_get("drain_since")? else {
        return Ok(None);
    };
    Ok(Some(Drain {
        since,
        copies: from_bigint(row.try_get("drain_copies")?)?,
        bytes: size(row.try_get("drain_bytes")?)?,
        then: AfterDrain::from_text(row.try_get("drain_then")?)?,
        done_at: row
            .try_get::<Option<Time>, _>("drain_done_at")?
            .map(|time| time.0),
    }))
}

pub(crate) fn size(bytes: i64) -> Result<ByteSize, StoreError> {
    ByteSize::from_wire(bytes).ok_or_else(|| StoreError::corrupt(format!("expected a size, found {bytes}")))
}

fn from_json<T: serde::de::DeserializeOwned>(what: &str, text: &str) -> Result<T, StoreError> {
    serde_json::from_str(text).map_err(|error| StoreError::corrupt(format!("{what} cannot be read: {error}")))
}

fn to_json<T: serde::Serialize>(value: &T) -> Result<String, StoreError> {
    serde_json::to_string(value)
        .map_err(|error| StoreError::corrupt(format!("a node cannot be encoded: {error}")))
}

pub(crate) fn put(
    statement: &mut Statement,
    rows: &[(&NodeId, &NodeRow)],
    mode: WriteMode,
) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    let each = || rows.iter().map(|(_, row)| *row);
    let drains = || each().map(drain_of);
    let texts = |value: fn(&NodeRow) -> Option<&str>| each().map(value).collect::<Vec<_>>();
    let times = |value: fn(&NodeRow) -> Option<Time>| each().map(value).collect::<Vec<_>>();
    statement.bind(rows.iter().map(|(id, _)| id.as_str()).collect::<Vec<_>>())?;
    statement.bind(
        each()
            .map(|row| to_json(&row.addresses))
            .collect::<Result<Vec<_>, _>>()?,
    )?;
    statement.bind(each().map(|row| row.capacity.to_wire()).collect::<Vec<_>>())?;
    statement.bind(
        each()
            .map(|row| to_json(&row.listed_capabilities()))
            .collect::<Result<Vec<_>, _>>()?,
    )?;
    statement.bind(times(|row| Some(Time(row.registered_at))))?;
    statement.bind(texts(|row| {
        Some(match row.desired {
            DesiredState::InService => "in_service",
            DesiredState::Maintenance { .. } => "maintenance",
            DesiredState::Draining(_) => "draining",
            DesiredState::Removed { .. } => "removed",
        })
    }))?;
    statement.bind(times(|row| match row.desired {
        DesiredState::Maintenance { until } => Some(Time(until)),
        DesiredState::InService | DesiredState::Draining(_) | DesiredState::Removed { .. } => None,
    }))?;
    statement.bind(times(|row| match row.desired {
        DesiredState::Removed { at, .. } => Some(Time(at)),
        DesiredState::InService | DesiredState::Draining(_) | DesiredState::Maintenance { .. } => None,
    }))?;
    statement.bind(texts(|row| match &row.desired {
        DesiredState::Removed { reason, .. } => Some(reason),
        DesiredState::InService | DesiredState::Draining(_) | DesiredState::Maintenance { .. } => None,
    }))?;
    statement.bind(
        drains()
            .map(|drain| drain.map(|drain| Time(drain.since)))
            .collect::<Vec<_>>(),
    )?;
    statement.bind(
        drains()
            .map(|drain| drain.map(|drain| to_bigint(drain.copies)))
            .collect::<Vec<_>>(),
    )?;
    statement.bind(
        drains()
            .map(|drain| drain.map(|drain| drain.bytes.to_wire()))
            .collect::<Vec<_>>(),
    )?;
    statement.bind(
        drains()
            .map(|drain| drain.map(|drain| drain.then.as_text()))
            .collect::<Vec<_>>(),
    )?;
    statement.bind(drains().map(|drain| drain?.done_at.map(Time)).collect::<Vec<_>>())?;
    statement.bind(times(|row| match row.observed {
        ObservedState::Active => None,
        ObservedState::Inactive { since, .. } => Some(Time(since)),
    }))?;
    statement.bind(
        each()
            .map(|row| {
                matches!(
                    row.observed,
                    ObservedState::Inactive {
                        written_off: true,
                        ..
                    }
                )
            })
            .collect::<Vec<_>>(),
    )?;
    statement.bind(times(|row| Some(Time(row.contact.since))))?;
    statement.bind(
        each()
            .map(|row| i64::from(row.contact.returns))
            .collect::<Vec<_>>(),
    )?;
    statement.bind(times(|row| Some(Time(row.contact.held_until))))?;
    let last = statement.bind(times(|row| Some(Time(row.contact.last_silence))))?;
    NODES.put(statement, last, mode);
    put_disks(statement, rows, mode)
}

/// Adds the evidence about the disks of nodes. A concurrent change of the same node conflicts at its row in `nodes`.
fn put_disks(
    statement: &mut Statement,
    rows: &[(&NodeId, &NodeRow)],
    mode: WriteMode,
) -> Result<(), StoreError> {
    let is_stored = |row: &NodeRow| mode == WriteMode::Update || StoredDisk::of(row) != StoredDisk::default();
    let stored: Vec<_> = rows.iter().filter(|(_, row)| is_stored(row)).collect();
    if stored.is_empty() {
        return Ok(());
    }
    statement.bind(stored.iter().map(|(id, _)| id.as_str()).collect::<Vec<_>>())?;
    let disks = stored.iter().map(|(_, row)| encode(&StoredDisk::of(row)));
    let last = statement.bind(disks.collect::<Result<Vec<_>, _>>()?)?;
    statement.add(&format!(
        "INSERT INTO node_disks (node_id, disk) SELECT new.node_id, new.disk FROM {} \
         ON CONFLICT (node_id) DO UPDATE SET disk = excluded.disk",
        unnest(last, &[("node_id", "text"), ("disk", "bytea")])
    ));
    Ok(())
}

const fn drain_of(row: &NodeRow) -> Option<&Drain> {
    match &row.desired {
        DesiredState::Draining(drain) => Some(drain),
        DesiredState::Removed { drain, .. } => drain.as_ref(),
        DesiredState::InService | DesiredState::Maintenance { .. } => None,
    }
}
