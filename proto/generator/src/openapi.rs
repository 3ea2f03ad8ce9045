//! Prints the OpenAPI description of the routes and types, for `scripts/generate-openapi`.

use std::error::Error;
use std::io::Write as _;

fn main() -> Result<(), Box<dyn Error>> {
    let description = zephyrfs_operations::description::generate();
    writeln!(std::io::stdout(), "{}", description.to_pretty_json()?)?;
    Ok(())
}
