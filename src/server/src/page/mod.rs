//! The files that the status page and the file manager share. Each server offers them beside its own, below `page/`.

/// The name and the content of each file.
pub const SHARED_FILES: [(&str, &str); 4] = [
    ("format.js", include_str!("format.js")),
    ("icon.svg", include_str!("icon.svg")),
    ("paging.js", include_str!("paging.js")),
    ("style.css", include_str!("style.css")),
];
