//! The name of the calling user, and request ids.

/// Returns the user and the host name, such as `ann@desk`.
pub(crate) fn whoami() -> String {
    format!(
        "{}@{}",
        user(),
        rustix::system::uname().nodename().to_string_lossy()
    )
}

/// Returns the user's login name on this host.
pub(crate) fn user() -> String {
    let user = ["USER", "LOGNAME"]
        .iter()
        .find_map(|name| std::env::var(name).ok().filter(|user| !user.is_empty()));
    user.unwrap_or_else(|| format!("uid{}", rustix::process::getuid().as_raw()))
}

/// Returns a unique request id. The cluster executes a request with this id at most once, however
/// often it is sent.
pub(crate) fn new_id() -> String {
    uuid::Uuid::now_v7().to_string()
}
