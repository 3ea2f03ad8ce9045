//! Options for the size of files, shared by all commands that register files.

use bytesize::ByteSize;
use clap::Args;

use crate::cli::values;
use crate::content::FileShape;

/// Size of the files to register.
#[derive(Clone, Copy, Debug, Args)]
pub struct ShapeArgs {
    /// Chunks per file
    #[arg(long, value_name = "N", default_value = "8", value_parser = values::count, help_heading = "Files")]
    pub chunks_per_file: usize,
    /// Size of each chunk
    #[arg(
        long,
        value_name = "SIZE",
        default_value = "4MiB",
        value_parser = values::size,
        help_heading = "Files"
    )]
    pub chunk_size: ByteSize,
}

impl ShapeArgs {
    /// The file shape that these options describe.
    #[must_use]
    pub fn file_shape(self) -> FileShape {
        FileShape {
            chunks: self.chunks_per_file,
            chunk_size: self.chunk_size,
        }
    }
}
