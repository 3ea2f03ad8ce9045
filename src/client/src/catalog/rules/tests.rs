//! The recognition of encrypted files.

use zephyrfs_cipher::EncryptionKey;
use zephyrfs_proto::coordinator::FileSummary;

use super::encryption::is_encrypted;

#[test]
fn file_is_encrypted_if_its_hash_names_a_key() {
    let key: EncryptionKey = EncryptionKey::generate().unwrap().parse().unwrap();
    let plain = blake3::hash(b"").to_string();
    for (file_hash, expected) in [(key.seal([]), true), (plain, false), (String::new(), false)] {
        let file = FileSummary {
            file_hash,
            ..FileSummary::default()
        };
        assert_eq!(is_encrypted(&file), expected, "{}", file.file_hash);
    }
}
