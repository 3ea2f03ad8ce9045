//! Memory of the process.

/// Turns off transparent huge pages. With them, the allocator keeps megabytes for each thread that has ever read or written a
/// file, which quadruples the memory of a storage node and raises the peak of a replica.
pub fn avoid_huge_pages() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "Cannot turn off huge pages");
    }
}
