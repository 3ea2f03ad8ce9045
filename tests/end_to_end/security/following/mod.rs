//! Nodes and gateways follow their cluster, and a lost cluster comes back from its nodes.

mod changes;
mod life;
mod recovery;
mod site;
mod upgrade;
