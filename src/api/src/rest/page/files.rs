//! The files of the page, which are part of the program.

use zephyrfs_server::page::SHARED_FILES;

/// A file with its path below `page/`.
#[derive(Clone, Copy)]
pub(super) struct File {
    name: &'static str,
    pub(super) content: &'static str,
}

macro_rules! file {
    ($name:literal) => {
        File {
            name: $name,
            content: include_str!(concat!("static/", $name)),
        }
    };
}

/// The page itself, which is served at `/`.
pub(super) const START: File = file!("index.html");

static FILES: &[File] = &[
    file!("actions.js"),
    file!("api.js"),
    file!("changes.js"),
    file!("details.js"),
    file!("dialogs.css"),
    file!("health.js"),
    file!("lit-html-3.3.3/LICENSE"),
    file!("lit-html-3.3.3/lit-html.js"),
    file!("main.js"),
    file!("narrow.css"),
    file!("polling.js"),
    file!("problems.js"),
    file!("state.js"),
    file!("views.css"),
    file!("views/confirmation.js"),
    file!("views/details.js"),
    file!("views/events.js"),
    file!("views/form.js"),
    file!("views/node_map.js"),
    file!("views/nodes.js"),
    file!("views/page.js"),
    file!("views/parts.js"),
    file!("views/people.js"),
    file!("views/policies.js"),
    file!("views/repair.js"),
    file!("views/replicas.js"),
    file!("views/sign_in.js"),
    file!("views/summary.js"),
];

impl File {
    pub(super) fn find(name: &str) -> Option<Self> {
        let shared = SHARED_FILES.map(|(name, content)| Self { name, content });
        FILES.iter().copied().chain(shared).find(|file| file.name == name)
    }

    pub(super) fn content_type(&self) -> &'static str {
        match self.name.rsplit_once('.') {
            Some((_, "html")) => "text/html; charset=utf-8",
            Some((_, "js")) => "text/javascript; charset=utf-8",
            Some((_, "css")) => "text/css; charset=utf-8",
            Some((_, "svg")) => "image/svg+xml",
            _ => "text/plain; charset=utf-8",
        }
    }
}
