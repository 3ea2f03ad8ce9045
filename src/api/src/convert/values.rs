//! The forms of single values. A time is Unix seconds as a number, and RFC 3339 as text. Numbers saturate. A missing value is
//! zero or empty in a field that is not optional.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId, TaskId};
use zephyrfs_core::repair::TaskClass;
use zephyrfs_core::row::{CopyState, NodeStatus};
use zephyrfs_core::units::{AppliedIndex, ByteSize, Timestamp};
use zephyrfs_proto::coordinator::{FileQuota, JoinedNode, ListedReplica, ShardHolder};
use zephyrfs_proto::rest::{NodeRoute, Object, WholeNumber};

use super::{Convert, rfc3339};
use crate::saturate::{to_i32, to_i64, to_u32};

macro_rules! values {
    ($($($source:ty),+ => $target:ty: |$value:ident| $form:expr;)+) => {
        $($(impl Convert<$source> for $target {
            fn convert($value: $source) -> Self {
                $form
            }
        })+)+
    };
}

values! {
    bool => bool: |value| value;
    ListedReplica => ListedReplica: |value| value;
    JoinedNode => JoinedNode: |value| value;
    ShardHolder => ShardHolder: |value| value;
    NodeRoute => NodeRoute: |value| value;
    f64 => f64: |value| value;
    FileQuota => FileQuota: |quota| quota;
    String => String: |text| text;
    &str, NodeId, FileId, ChunkId, ContentHash => String: |text| text.into();
    &NodeId, NodeStatus, CopyState, TaskClass => String: |word| word.as_str().to_owned();
    TaskId => String: |id| id.to_string();
    Timestamp => String: |time| rfc3339(time);
    Timestamp => i64: |time| time.as_unix_seconds();
    ByteSize => i64: |size| size.to_wire();
    WholeNumber => i64: |number| number.0;
    AppliedIndex => u64: |index| index.get();
    i32, i64, u64, usize => i64: |number| to_i64(number);
    u32, u64, usize => i32: |number| to_i32(number);
    u8, u32, u64, usize => u32: |number| to_u32(number);
    u64 => u64: |number| number;
    usize => u64: |number| number as Self;
    usize => usize: |number| number;
    HashMap<String, String> => BTreeMap<String, String>: |map| map.into_iter().collect();
}

macro_rules! never_missing {
    ($($target:ty),+) => {
        $(impl<A> Convert<Option<A>> for $target where Self: Convert<A> {
            fn convert(value: Option<A>) -> Self {
                value.map(Self::convert).unwrap_or_default()
            }
        })+
    };
}

never_missing!(String, i32, i64, u32, u64, f64, BTreeMap<String, String>);

impl<A, B: Convert<A>> Convert<Option<A>> for Option<B> {
    fn convert(value: Option<A>) -> Self {
        value.map(B::convert)
    }
}

impl<A, B: Convert<A>> Convert<Vec<A>> for Vec<B> {
    fn convert(values: Vec<A>) -> Self {
        values.into_iter().map(B::convert).collect()
    }
}

impl<A, B: Convert<A>> Convert<Option<Vec<A>>> for Vec<B> {
    fn convert(values: Option<Vec<A>>) -> Self {
        Self::convert(values.unwrap_or_default())
    }
}

impl<A, B: Convert<A>> Convert<Object<A>> for B {
    fn convert(Object(value): Object<A>) -> Self {
        B::convert(value)
    }
}

impl<J, A, K: Convert<J> + Ord, B: Convert<A>> Convert<BTreeMap<J, A>> for BTreeMap<K, B> {
    fn convert(map: BTreeMap<J, A>) -> Self {
        map.into_iter().map(entry).collect()
    }
}

impl<J, A, K: Convert<J> + Eq + Hash, B: Convert<A>> Convert<BTreeMap<J, A>> for HashMap<K, B> {
    fn convert(map: BTreeMap<J, A>) -> Self {
        map.into_iter().map(entry).collect()
    }
}

fn entry<J, A, K: Convert<J>, B: Convert<A>>((key, value): (J, A)) -> (K, B) {
    (K::convert(key), B::convert(value))
}
