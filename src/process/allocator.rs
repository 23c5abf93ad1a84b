//! Settings of the C library's allocator, which serves both Rust and LMDB.
//!
//! In static builds, mimalloc replaces `malloc`. Theirs would be Zig's, which rounds each size up to a power
//! of two and never returns small blocks.

/// Makes the allocator return large buffers to the kernel when they are freed.
///
/// By default, glibc raises its threshold for `mmap` to the largest buffer freed so far. Frames and the
/// buffers of folds then fragment the heap of each thread, which keeps its peak size.
pub fn return_large_buffers() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "std and rustix have no mallopt")]
    // SAFETY: mallopt takes no pointers, and these two settings do not affect existing allocations.
    unsafe {
        // 128 KiB is glibc's initial threshold. Setting it explicitly stops glibc from raising it.
        libc::mallopt(libc::M_MMAP_THRESHOLD, 128 * 1024);
        // Keeps some free memory, so that a heap does not shrink and grow with every epoch.
        libc::mallopt(libc::M_TRIM_THRESHOLD, 1024 * 1024);
    }

    #[cfg(target_env = "musl")]
    #[expect(unsafe_code, reason = "the crate has only the C interface")]
    // SAFETY: mi_option_set takes no pointers, and this setting does not affect existing allocations.
    unsafe {
        // By default, mimalloc keeps free pages for 1,000 ms. Even within 10 ms, freed buffers add up.
        libmimalloc_sys::mi_option_set(libmimalloc_sys::mi_option_purge_delay, 0);
    }
}

/// Returns the free pages inside the heaps to the kernel. glibc itself returns only a heap's free end, so the
/// small objects of a recovery or a fold would stay resident.
pub fn return_free_pages() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "std and rustix have no malloc_trim")]
    // SAFETY: malloc_trim takes no pointers, and touches only free memory.
    unsafe {
        libc::malloc_trim(0);
    }

    #[cfg(target_env = "musl")]
    #[expect(unsafe_code, reason = "the crate has only the C interface")]
    // SAFETY: mi_collect takes no pointers, and touches only free memory.
    unsafe {
        libmimalloc_sys::mi_collect(true);
    }
}
