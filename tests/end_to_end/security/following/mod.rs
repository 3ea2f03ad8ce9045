//! Nodes and gateways follow their cluster, and a lost cluster comes back from its nodes.

mod changes;
mod key_rights;
mod life;
mod loss;
mod master_secret;
mod recovery;
mod renewal;
mod site;
mod upgrade;
