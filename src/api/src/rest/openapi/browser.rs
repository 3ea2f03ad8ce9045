//! Swagger UI, the page to browse the description. It loads nothing from other servers.
//!
//! Its files are unpacked on first use. The crate that unpacks them during the build takes long to compile.

use std::io::Read as _;

use axum::Router;
use axum::response::Redirect;
use axum::routing::get;
use flate2::bufread::DeflateDecoder;
use rawzip::{CompressionMethod, ZipArchive};
use utoipa_swagger_ui_vendored::SWAGGER_UI_VENDORED;

use super::{Content, serve_lazily};

/// The files that the page needs, with their types.
const FILES: [(&str, &str); 7] = [
    ("index.html", "text/html"),
    ("index.css", "text/css"),
    ("swagger-ui.css", "text/css"),
    ("swagger-ui-bundle.js", "text/javascript"),
    ("swagger-ui-standalone-preset.js", "text/javascript"),
    ("favicon-16x16.png", "image/png"),
    ("favicon-32x32.png", "image/png"),
];

/// Starts the page. By default, it would send the description to a public service for validation.
const INITIALIZER: &str = r##"SwaggerUIBundle({
  "url": "../api/openapi.json",
  "validatorUrl": "none",
  "dom_id": "#swagger-ui",
  "deepLinking": true,
  "layout": "StandaloneLayout",
  "presets": [SwaggerUIBundle.presets.apis, SwaggerUIStandalonePreset],
});
"##;

pub(super) fn routes() -> Router {
    let mut routes = Router::new()
        .route("/docs", get(async || Redirect::to("docs/")))
        .route("/api", get(async || Redirect::to("docs/")))
        .route("/api/", get(async || Redirect::to("../docs/")))
        .route("/docs/", serve_lazily("text/html", || unpack("index.html")))
        .route(
            "/docs/swagger-initializer.js",
            serve_lazily("text/javascript", || Ok(INITIALIZER.into())),
        );
    for (name, content_type) in FILES {
        routes = routes.route(
            &format!("/docs/{name}"),
            serve_lazily(content_type, move || unpack(name)),
        );
    }
    routes
}

fn unpack(name: &str) -> Content {
    let archive = ZipArchive::from_slice(SWAGGER_UI_VENDORED)?;
    let path = format!("/dist/{name}");
    for header in archive.entries() {
        let header = header?;
        if header.file_path().as_bytes().ends_with(path.as_bytes()) {
            let packed = archive.get_entry(header.wayfinder())?.data();
            if header.compression_method() == CompressionMethod::STORE {
                return Ok(packed.to_vec());
            }
            let mut content = Vec::new();
            DeflateDecoder::new(packed).read_to_end(&mut content)?;
            return Ok(content);
        }
    }
    Err(format!("Swagger UI has no file {name}").into())
}
