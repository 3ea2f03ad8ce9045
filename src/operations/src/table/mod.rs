//! The rows. Each topic has a file here, and one with its handlers in `src/api/src/rest/routes/`.

mod admin;
mod batches;
mod checks;
mod chunks;
mod cluster;
mod deletions;
mod files;
mod folders;
mod in_place;
mod keys;
mod links;
mod monitoring;
mod network;
mod node_states;
mod nodes;
mod policies;
mod public;
mod repair;
mod rpcs;
mod tasks;
mod tokens;
mod transfers;
mod uploads;
mod users;
mod versions;
mod watch;
mod welcome;
mod why;

pub use rpcs::*;

macro_rules! topics {
    ($($topic:ident)*) => {
        $(pub use $topic::types::*;)*

        /// Adds all routes to a server. This compiles only if the server has a handler for each.
        pub fn add_routes<S>(server: &mut S)
        where
            $(S: $topic::ServeTopic,)*
        {
            $($topic::ServeTopic::add_routes(server);)*
        }

        /// Returns the description of each topic.
        #[cfg(feature = "openapi")]
        pub(crate) fn descriptions() -> Vec<utoipa::openapi::OpenApi> {
            vec![$(<$topic::described::Topic as utoipa::OpenApi>::openapi()),*]
        }
    };
}

topics! {
    admin
    batches
    checks
    chunks
    cluster
    deletions
    files
    folders
    in_place
    keys
    links
    monitoring
    network
    node_states
    nodes
    policies
    public
    repair
    tasks
    tokens
    transfers
    uploads
    users
    versions
    watch
    welcome
    why
}
