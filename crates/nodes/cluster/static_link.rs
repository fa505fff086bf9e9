//! Keeps a statically linked build (`./release`) portable by preventing it from loading shared
//! libraries. They would pull in the host's C library, and two C libraries in one process crash it.

/// Keeps glibc and OpenSSL from loading the modules that the host's configuration names. Call it
/// before any thread exists, and before any name lookup.
pub(crate) fn prevent_dynamic_loading() {
    #[cfg(all(target_feature = "crt-static", target_env = "gnu"))]
    {
        use_builtin_nss_sources();
        #[cfg(feature = "ssh")]
        skip_openssl_config();
    }
}

/// Restricts NSS to `files` and `dns`, which glibc has built in. Any other source in
/// `/etc/nsswitch.conf` is a shared library.
#[cfg(all(target_feature = "crt-static", target_env = "gnu"))]
fn use_builtin_nss_sources() {
    use std::ffi::{CStr, c_char, c_int};

    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }
    let databases: [(&CStr, &CStr); 3] = [
        (c"hosts", c"files dns"),
        (c"passwd", c"files"),
        (c"group", c"files"),
    ];
    for (database, sources) in databases {
        // SAFETY: both are static C strings, and no other thread exists yet. The call fails only if
        // memory is exhausted.
        unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
    }
}

/// Skips the host's `openssl.cnf`, which may load providers and engines.
#[cfg(all(target_feature = "crt-static", target_env = "gnu", feature = "ssh"))]
fn skip_openssl_config() {
    use std::ffi::{c_int, c_void};

    const NO_LOAD_CONFIG: u64 = 0x80;
    unsafe extern "C" {
        fn OPENSSL_init_crypto(options: u64, settings: *const c_void) -> c_int;
    }
    // SAFETY: null settings select the defaults. A failure surfaces later, when a session is
    // opened.
    unsafe { OPENSSL_init_crypto(NO_LOAD_CONFIG, std::ptr::null()) };
}
