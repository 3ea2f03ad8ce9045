//! The macros that turn rows into types. A row of `routes!` has these lines, in this order:
//!
//! ```text
//! /// Summary in the API description
//! ///
//! /// Further text for it.
//! RenameUser {                                            the name of its RPC, if it has one
//!     route: post "/api/v1/users/{name}/rename",
//!     tag: "access",                                      its section in the API description
//!     permission: Operate,                                a `Permission`
//!     flags: [StrictQuery],                               optional; see `Flag`
//!     retry: Keyed,                                       a `Retry`
//!     path: "name": Id = "Name of the user",              if the path has a placeholder
//!     query: ["force": Option<bool> = "Do it anyway."],   optional
//!     shared: [IdempotencyParams],                        optional; see `description/parameters.rs`
//!     request: RenameUserRequest,                         optional
//!     response: 200 UserRecord = "The user",
//!     errors: [404 ErrorBody = "There is no such user."], optional; the server adds those that all routes have
//! }
//! ```
//!
//! The type of a parameter or of the response can be followed by further arguments for `utoipa::path`, as in `u32 [minimum = 1]`.

/// Declares operations, without routes.
macro_rules! operations {
    ($($(#[$doc:meta])* $name:ident { permission: $permission:ident $(, flags: [$($flag:ident),+])? })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Copy)]
        pub struct $name;

        impl $name {
            /// Its name, permission and flags.
            pub const OPERATION: crate::Operation = crate::Operation {
                name: stringify!($name),
                permission: zephyrfs_tls::Permission::$permission,
                flags: &[$($(crate::Flag::$flag),+)?],
            };
        }
    )*};
}

/// Declares the operations of one topic, with their routes.
macro_rules! routes {
    ($(
        $(#[$doc:meta])*
        $name:ident {
            route: $method:ident $path:literal,
            tag: $tag:literal,
            permission: $permission:ident,
            $(flags: [$($flag:ident),+],)?
            retry: $retry:ident,
            $(path: $id:literal: $id_type:ty $([$($id_more:tt)+])? = $id_text:literal,)?
            $(query: [$($query:literal: $query_type:ty $([$($query_more:tt)+])? = $query_text:literal),+ $(,)?],)?
            $(shared: [$($shared:ident),+],)?
            $(request: $request:ty,)?
            response: $status:tt $response:ty $([$($response_more:tt)+])? = $response_text:literal,
            $(errors: [$($error:tt $error_type:ty = $error_text:literal),+ $(,)?],)?
        }
    )*) => {
        pub(super) mod types {
            operations! {
                $($(#[$doc])* $name { permission: $permission $(, flags: [$($flag),+])? })*
            }
        }

        $(impl crate::RestOperation for types::$name {
            const ROUTE: crate::Route = crate::Route {
                operation: Self::OPERATION,
                method: method!($method),
                path: $path,
                success: success!($status),
                retry: crate::Retry::$retry,
            };
            type Ids<'r> = ids!('r $($id)?);
            type Request = body!($($request)?);
            type Response = $response;
        })*

        /// A server with handlers for all routes of this topic.
        pub trait ServeTopic {
            fn add_routes(&mut self);
        }

        impl<S> ServeTopic for S
        where
            $(S: crate::Serve<types::$name>,)*
        {
            fn add_routes(&mut self) {
                $(crate::Serve::<types::$name>::add_route(self);)*
            }
        }

        #[cfg(feature = "openapi")]
        #[allow(non_snake_case, dead_code, unused_imports, unreachable_pub, reason = "utoipa describes only functions")]
        pub(super) mod described {
            use super::*;
            use crate::description::parameters::*;
            use zephyrfs_proto::rest::{ErrorBody, SuccessOrError, UserFiles, bounded::*};

            $(
                $(#[$doc])*
                #[utoipa::path(
                    $method,
                    path = $path,
                    tag = $tag,
                    params(
                        $(($id = $id_type, Path, description = $id_text $(, $($id_more)+)?),)?
                        $($(($query = $query_type, Query, description = $query_text $(, $($query_more)+)?),)+)?
                        $($($shared,)+)?
                    ),
                    $(request_body = $request,)?
                    responses(
                        (status = $status, description = $response_text, body = $response $(, $($response_more)+)?),
                        $($((status = $error, description = $error_text, body = $error_type),)+)?
                    ),
                )]
                fn $name() {}
            )*

            #[derive(utoipa::OpenApi)]
            #[openapi(paths($($name),*))]
            pub(crate) struct Topic;
        }
    };
}

macro_rules! method {
    (get) => {
        crate::Method::Get
    };
    (put) => {
        crate::Method::Put
    };
    (post) => {
        crate::Method::Post
    };
    (delete) => {
        crate::Method::Delete
    };
}

macro_rules! success {
    (200) => {
        http::StatusCode::OK
    };
    (201) => {
        http::StatusCode::CREATED
    };
}

macro_rules! ids {
    ($lifetime:lifetime) => { [&$lifetime str; 0] };
    ($lifetime:lifetime $id:literal) => { [&$lifetime str; 1] };
}

macro_rules! body {
    () => {
        ()
    };
    ($request:ty) => {
        $request
    };
}
