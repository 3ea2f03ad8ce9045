//! Names of request values with limits. The limits are settings, so the server adds their schemas to the OpenAPI
//! description.

macro_rules! components {
    ($($(#[$doc:meta])* $name:ident)*) => {
        $(
            $(#[$doc])*
            pub struct $name;

            impl $name {
                pub const NAME: &str = stringify!($name);
            }

            #[cfg(feature = "openapi")]
            impl utoipa::PartialSchema for $name {
                fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
                    utoipa::openapi::Ref::from_schema_name(Self::NAME).into()
                }
            }

            #[cfg(feature = "openapi")]
            impl utoipa::ToSchema for $name {
                fn name() -> std::borrow::Cow<'static, str> {
                    Self::NAME.into()
                }
            }
        )*
    };
}

components! {
    /// The id of a node, file or chunk.
    Id
    /// The id of a file that may have been uploaded.
    FileId
    /// A file id prefix.
    FilePrefix
    /// The position of a page in a list of files.
    FilePageToken
    /// The position of a page in a list of uploads or deleted files.
    StagedPageToken
    /// An id, or an empty string for none.
    OptionalId
    /// A hash computed by the client.
    Hash
    /// The name of a file.
    FileName
    /// The reason for a request.
    Reason
    /// The addresses of a node.
    Addresses
    /// The capabilities of a node.
    Capabilities
    /// Node ids.
    NodeIds
    /// The chunks of a file.
    ChunkList
    /// Files to register.
    FileList
    /// A size in bytes.
    ByteCount
    /// The size of a file in bytes.
    FileSize
    /// The size of a chunk in bytes.
    ChunkSize
    /// The position of a chunk in a file.
    ChunkIndex
    /// A count.
    Count
    /// A percentage.
    Percent
    /// A duration.
    Span
    /// The position of a page in a list.
    PageToken
    /// The position of a page in the list of tasks.
    TaskPageToken
    /// The maximum number of items on a page.
    PageLimit
    /// The maximum number of remaining chunks of a draining node to list.
    NamedChunkCount
    /// The idempotency key of a request.
    IdempotencyKey
    /// The idempotency key of a request with several files.
    BatchIdempotencyKey
    /// The hash of a file in quotes.
    FileTag
    /// Any version of a file.
    AnyVersion
    /// A change of the nodes that store a chunk.
    Operation
    /// The status of a node.
    NodeStatusWord
    /// The state of a task.
    TaskStateWord
    /// The kind of a change.
    ChangeKindWord
}
