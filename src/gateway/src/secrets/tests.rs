use data_encoding::{BASE32_NOPAD, BASE64URL_NOPAD};
use zephyrfs_client::Token;

use super::{Grant, Secrets};
use crate::failure::Code;
use crate::testing::{fixed_key, outcome, random_key};

const GRANT: Grant<'_> = Grant {
    method: "GET",
    id: "ab",
    version: "",
};
const EXPIRES_AT: i64 = 10;

fn secrets() -> Secrets {
    Secrets::new(fixed_key())
}

fn token() -> Token {
    "zfs_a_b".parse().unwrap()
}

fn link() -> String {
    secrets().link(&GRANT, Some(&token()), EXPIRES_AT).unwrap()
}

/// Returns every truncation of a text, and a change of each of its letters.
fn damaged_forms(text: &str) -> Vec<String> {
    let mut forms = Vec::new();
    for (index, letter) in text.char_indices() {
        let other = if letter == 'A' { 'Q' } else { 'A' };
        forms.push(text[..index].to_owned());
        forms.push(format!("{}{other}{}", &text[..index], &text[index + 1..]));
    }
    forms
}

/// Users keep both, so they must outlast an upgrade.
#[test]
fn access_keys_and_links_keep_their_format() {
    let (id, secret) = secrets().access_key(&token()).unwrap();
    assert_eq!(id, "2QHL6KWMS7HSLIF3U3XXKKF2XP45OS5RO52ZQHY");
    assert_eq!(secret, "ca6a0cf3693b905c6bb74e2567ea1807f2d6b655");
    assert_eq!(
        link(),
        "S2lHFbctpGPr7nKiwEXGwDuhSpoJc4KMc41dDKcNEnuXxBcQzoTsoay1F3wmqC_n3vQaBEa7APMAA1h9CDA9dQ"
    );
}

#[test]
fn link_yields_its_authors_token_until_it_expires() {
    let open_at = |now| secrets().open_link(&link(), &GRANT, now);
    assert_eq!(outcome(open_at(EXPIRES_AT - 1)), Ok(Some(token())));

    let failure = open_at(EXPIRES_AT).unwrap_err();
    assert_eq!(failure.code, Code::AccessDenied);
    assert_eq!(failure.message, "This link has expired. Ask for a new one.");
}

#[test]
fn listed_link_names_its_record_and_passes_as_no_other_secret() {
    let listed = secrets().listed_link("12ab", Some(&token()), EXPIRES_AT).unwrap();
    let opened = secrets()
        .open_listed_link(&listed, EXPIRES_AT - 1)
        .unwrap()
        .unwrap();
    assert_eq!((opened.id.as_str(), opened.token), ("12ab", Some(token())));
    assert!(secrets().open_listed_link(&listed, EXPIRES_AT).is_err());
    assert!(secrets().open_link(&listed, &GRANT, 0).is_err());

    let upload = secrets().seal_upload("12ab", b"name").unwrap();
    assert_eq!(secrets().open_upload("12ab", &upload).unwrap(), b"name");
    assert_eq!(secrets().open_upload("12a", &upload), None);
    for other in [link(), upload] {
        assert!(secrets().open_listed_link(&other, 0).unwrap().is_none());
    }
}

#[test]
fn link_of_an_author_without_a_token_yields_none() {
    let link = secrets().link(&GRANT, None, EXPIRES_AT).unwrap();
    assert_eq!(outcome(secrets().open_link(&link, &GRANT, 0)), Ok(None));
}

#[test]
fn link_is_refused_for_another_method_file_or_version() {
    for [method, id, version] in [
        ["PUT", "ab", ""],
        ["GET", "abc", ""],
        ["GET", "ab", "1"],
        // The same letters, divided differently.
        ["GET", "a", "b"],
        ["GETa", "b", ""],
    ] {
        let grant = Grant { method, id, version };
        let opened = secrets().open_link(&link(), &grant, 0);
        assert_eq!(
            outcome(opened),
            Err(Code::AccessDenied),
            "{method} {id} {version}"
        );
    }
}

#[test]
fn damaged_links_and_access_keys_are_refused() {
    let secrets = secrets();
    for link in damaged_forms(&link()) {
        let opened = secrets.open_link(&link, &GRANT, 0);
        assert_eq!(outcome(opened), Err(Code::AccessDenied), "{link}");
    }
    let (id, _) = secrets.access_key(&token()).unwrap();
    for id in damaged_forms(&id) {
        assert!(secrets.open_access_key(&id).is_none(), "{id}");
    }
}

#[test]
fn gateway_with_another_key_refuses_links_and_access_keys() {
    let other = Secrets::new(random_key());
    let (id, _) = secrets().access_key(&token()).unwrap();
    assert!(other.open_access_key(&id).is_none());
    assert_eq!(
        outcome(other.open_link(&link(), &GRANT, 0)),
        Err(Code::AccessDenied)
    );
}

#[test]
fn id_of_an_access_key_yields_its_token_and_secret() {
    let (id, secret) = secrets().access_key(&token()).unwrap();
    let opened = secrets().open_access_key(&id).unwrap();
    assert_eq!(opened.token, token());
    assert_eq!(opened.secret, secret);

    let (_, other_secret) = secrets().access_key(&"zfs_a_c".parse().unwrap()).unwrap();
    assert_ne!(secret, other_secret);
}

#[test]
fn links_and_access_keys_cannot_pass_as_each_other() {
    let link_bytes = BASE64URL_NOPAD.decode(link().as_bytes()).unwrap();
    assert!(
        secrets()
            .open_access_key(&BASE32_NOPAD.encode(&link_bytes))
            .is_none()
    );

    let (id, _) = secrets().access_key(&token()).unwrap();
    let id_bytes = BASE32_NOPAD.decode(id.as_bytes()).unwrap();
    let opened = secrets().open_link(&BASE64URL_NOPAD.encode(&id_bytes), &GRANT, 0);
    assert_eq!(outcome(opened), Err(Code::AccessDenied));
}
