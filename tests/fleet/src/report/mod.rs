//! Reports of runs and benchmarks, as text tables or JSON.
//!
//! Both formats use the same structs, so their content is the same.

pub mod bench;
pub mod run;
pub mod table;
