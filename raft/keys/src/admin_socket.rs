//! The Unix socket `DATA/admin.sock`, with mode 600. A user who can open it can also read the
//! node's keys, so it needs no further authentication.

use crate::{Connection, ConnectionInfo, Transport};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use tokio::net::{UnixListener, UnixSocket, UnixStream};

/// The socket's file name in a data directory.
pub const ADMIN_SOCKET: &str = "admin.sock";

/// The longest path that fits in a Unix socket address on Linux.
const PATH_BYTES_MAX: usize = 107;
/// The listen backlog. The clients are administrators and their scripts, and only a few connect at
/// a time.
const BACKLOG: u32 = 128;

/// A listening admin socket. Dropping it removes its file.
pub struct AdminSocket {
    listener: UnixListener,
    path: PathBuf,
    node: String,
}

impl AdminSocket {
    /// Listens in the data directory of the node named `node`. The caller holds the directory's
    /// lock, so an existing socket file is stale.
    pub fn bind(data_dir: &Path, node: &str) -> io::Result<Self> {
        let path = data_dir.join(ADMIN_SOCKET);
        // Scripts wait for the file and then connect, so it gets its name only when the socket
        // listens.
        let temporary = path.with_extension("tmp");
        // If the file cannot be removed, `bind` reports the error.
        let _ = fs::remove_file(&temporary);

        let socket = UnixSocket::new_stream()?;
        let (socket_path, _folder) = short_path(&temporary)?;
        socket.bind(socket_path)?;

        // Restrict access before `listen` allows connections.
        fs::set_permissions(&temporary, Permissions::from_mode(0o600))?;
        let listener = socket.listen(BACKLOG)?;
        fs::rename(&temporary, &path)?;

        Ok(Self {
            listener,
            path,
            node: node.to_owned(),
        })
    }

    pub(crate) async fn accept(&self) -> io::Result<Connection> {
        let (stream, _) = self.listener.accept().await?;

        let transport = Transport::Local(format!(
            "{}@{}",
            user_name(stream.peer_cred()?.uid()),
            self.node
        ));
        Ok(Connection::new(
            stream,
            ConnectionInfo::new(None, transport),
            None,
        ))
    }
}

impl Drop for AdminSocket {
    fn drop(&mut self) {
        // If this fails, the next start removes the file.
        let _ = fs::remove_file(&self.path);
    }
}

pub(crate) async fn connect(path: &Path) -> io::Result<UnixStream> {
    let (socket_path, _folder) = short_path(path)?;
    UnixStream::connect(socket_path).await
}

/// Returns an equivalent path that fits in a socket address, however long `path` is. It is valid
/// while the returned file is open.
fn short_path(path: &Path) -> io::Result<(PathBuf, Option<File>)> {
    let Some((folder, name)) = path
        .parent()
        .zip(path.file_name())
        .filter(|_| path.as_os_str().len() > PATH_BYTES_MAX)
    else {
        return Ok((path.to_owned(), None));
    };

    let folder = File::open(folder)?;
    Ok((
        Path::new("/proc/self/fd")
            .join(folder.as_raw_fd().to_string())
            .join(name),
        Some(folder),
    ))
}

/// Returns a user's name, or the numeric id if the user is not in `/etc/passwd`.
fn user_name(uid: u32) -> String {
    // The name only labels the caller, so an unreadable file must not refuse the connection.
    let uid = uid.to_string();
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();

    let line = users
        .lines()
        .find(|line| line.split(':').nth(2) == Some(&uid));
    line.and_then(|line| line.split(':').next())
        .map_or(uid, str::to_owned)
}
