//! Replaces `utoipa::ToSchema` in all builds but that of `scripts/generate-openapi`. Without it, hundreds of attributes in `proto`
//! would each need a `cfg_attr`.

use proc_macro::TokenStream;

/// Accepts the attribute `schema`, and generates nothing.
#[proc_macro_derive(ToSchema, attributes(schema))]
pub fn to_schema(_: TokenStream) -> TokenStream {
    TokenStream::new()
}
