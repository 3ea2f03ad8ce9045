use std::collections::BTreeMap;

use proptest::prelude::{any, prop_assert_eq, proptest};
use serde::{Deserialize, Serialize};

use super::{DecodeError, Encoded, Mark, Version, decode, decode_marked, encode, encode_marked};

/// A type as the first version knew it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct OldNode {
    id: u64,
    state: OldState,
    disks: Vec<OldDisk>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum OldState {
    Up,
    Down { since: u32 },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct OldDisk {
    path: String,
    size: u32,
}

/// The same type after changes of all kinds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Node {
    id: u64,
    state: State,
    disks: Vec<Disk>,
    #[serde(default, rename = "labels@2")]
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum State {
    Up,
    Down {
        since: u32,
        #[serde(default, rename = "reason@2")]
        reason: Option<String>,
    },
    #[serde(rename = "Unknown@2")]
    Unknown,
}

/// The size was a 32-bit number of kilobytes, and is a number of bytes now.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "DiskForms", into = "DiskForms")]
struct Disk {
    path: String,
    bytes: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename = "DiskForms@2")]
enum DiskForms {
    Kilobytes(OldDisk),
    #[serde(rename = "Bytes@2")]
    Bytes(u64, String),
}

impl From<DiskForms> for Disk {
    fn from(form: DiskForms) -> Self {
        match form {
            DiskForms::Kilobytes(OldDisk { path, size }) => Self {
                path,
                bytes: u64::from(size) * 1_000,
            },
            DiskForms::Bytes(bytes, path) => Self { path, bytes },
        }
    }
}

impl From<Disk> for DiskForms {
    fn from(Disk { path, bytes }: Disk) -> Self {
        match u32::try_from(bytes / 1_000) {
            Ok(size) if bytes.is_multiple_of(1_000) => Self::Kilobytes(OldDisk { path, size }),
            _ => Self::Bytes(bytes, path),
        }
    }
}

fn node(bytes: u64) -> Node {
    let disk = |path: &str, bytes| Disk {
        path: path.to_owned(),
        bytes,
    };
    Node {
        id: 300,
        state: State::Up,
        disks: vec![disk("/a", bytes), disk("/b", 7_000)],
        labels: BTreeMap::new(),
    }
}

fn old_node() -> OldNode {
    let disk = |path: &str, size| OldDisk {
        path: path.to_owned(),
        size,
    };
    OldNode {
        id: 300,
        state: OldState::Up,
        disks: vec![disk("/a", 5), disk("/b", 7)],
    }
}

#[test]
fn value_without_new_content_is_encoded_as_in_the_first_version() {
    let old = encode(&old_node()).unwrap();
    assert_eq!(old.version, Version::FIRST);
    assert_eq!(encode(&node(5_000)).unwrap(), old);
    assert_eq!(decode::<Node>(&old.bytes, Version::FIRST).unwrap(), node(5_000));
    let down = OldState::Down { since: 9 };
    let reason = None;
    assert_eq!(
        encode(&down).unwrap(),
        encode(&State::Down { since: 9, reason }).unwrap()
    );
}

#[test]
fn new_content_needs_the_new_version_and_is_kept() {
    let mut labelled = node(5_000);
    labelled.labels.insert("zone".to_owned(), "a".to_owned());
    let down = |reason| Node {
        state: State::Down { since: 9, reason },
        ..node(5_000)
    };
    let unknown = Node {
        state: State::Unknown,
        ..node(5_000)
    };
    for new in [
        labelled,
        down(Some("rust".to_owned())),
        unknown,
        node(5_001),
        node(u64::MAX),
    ] {
        let Encoded { version, bytes } = encode(&new).unwrap();
        assert_eq!(version, Version(2), "{new:?}");
        assert_eq!(decode::<Node>(&bytes, version).unwrap(), new);
        for mark in [Mark::Byte, Mark::Block] {
            assert_eq!(
                decode_marked::<Node>(&encode_marked(&new, mark).unwrap(), mark).unwrap(),
                new
            );
        }
    }
    assert_eq!(encode(&down(None)).unwrap().version, Version::FIRST);
}

#[test]
fn wrong_bytes_are_rejected_with_a_reason() {
    let Encoded { version, bytes } = encode(&old_node()).unwrap();
    for length in 0..bytes.len() {
        let error = decode::<OldNode>(&bytes[..length], version).unwrap_err();
        assert!(matches!(error, DecodeError::Invalid(_)), "{error}");
    }
    let longer = [&bytes[..], b"ab"].concat();
    let error = decode::<OldNode>(&longer, version).unwrap_err().to_string();
    assert_eq!(error, "2 unexpected bytes after the value");
    let newer = [&[0xff, 99], &bytes[..]].concat();
    let error = decode_marked::<OldNode>(&newer, Mark::Byte)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("data version 99") && error.contains("newer release"),
        "{error}"
    );
    // A list that claims more elements than there are bytes must not allocate memory for them.
    decode::<Vec<u64>>(&[0xfd, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0], version).unwrap_err();
}

type Everything = (
    (bool, i8, i16, i32, i64, i128),
    (u8, u16, u32, u64, u128, char),
    (f32, f64, String, Vec<u8>, Option<i64>, [u8; 4]),
    BTreeMap<String, Vec<Option<u32>>>,
);

proptest! {
    #[test]
    #[ignore = "scripts/test slow"]
    fn encoding_of_the_first_version_is_that_of_bincode(value in any::<Everything>()) {
        let bytes = bincode::serde::encode_to_vec(&value, bincode::config::standard()).unwrap();
        let encoded = encode(&value).unwrap();
        prop_assert_eq!(&encoded.bytes, &bytes);
        let decoded = encode(&decode::<Everything>(&bytes, encoded.version).unwrap()).unwrap();
        prop_assert_eq!(decoded.bytes, bytes);
    }

    #[test]
    fn no_bytes_make_the_decoder_panic(bytes: Vec<u8>) {
        for version in [Version::FIRST, Version::NEWEST] {
            drop(decode::<Vec<Node>>(&bytes, version));
        }
        drop(decode_marked::<Vec<Node>>(&bytes, Mark::Byte));
    }
}
