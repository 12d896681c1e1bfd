//! The checks of the local host. They work whether or not its node is running.

use super::Finding;
use labkeeper_config::NodeConfig;
use labkeeper_model::ErrorCode;
use std::io;
use std::net::{TcpListener, TcpStream, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

/// The connection timeout. One lost packet adds a second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The process names of time synchronization services. The kernel truncates a name to 15
/// characters.
const TIME_SERVICES: [&str; 5] = [
    "chronyd",
    "ntpd",
    "ntp-daemon",
    "phc2sys",
    "systemd-timesyn",
];
/// The timeout of the disk test. Its fifty syncs take two seconds on the slowest disk that suits
/// the default lease.
const DISK_TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Checks the address, the clock and the disk. The disk speed of a stalled node is not measured,
/// because a process that writes to a hung disk cannot even exit. A starved node counts as stalled,
/// because the result would blame its disk.
pub(super) fn findings(config: &NodeConfig, is_stalled: bool) -> Vec<Finding> {
    // Before the first start, the data directory does not exist. Use its nearest existing ancestor.
    let dir = config
        .data_dir
        .ancestors()
        .find_map(|dir| dir.canonicalize().ok())
        .unwrap_or_else(|| PathBuf::from("."));

    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let speed = (!is_stalled).then(|| check_disk_speed(config, &dir));
    [check_address(&config.advertise_grpc), check_time_service()]
        .into_iter()
        .chain(speed)
        .chain(check_file_system(&mounts, &dir))
        .collect()
}

/// Checks that the ports of a stopped node are free.
pub(super) fn ports(config: &NodeConfig) -> Vec<Finding> {
    let check = |address| match TcpListener::bind(address) {
        Ok(_) => Finding::ok("ports", format!("{address} is free")),
        Err(error) => Finding::fault(
            "ports",
            ErrorCode::PortUnavailable,
            format!("{address}: {error}"),
            "`ss -ltnp` shows which process uses it; or choose another port",
        ),
    };
    [config.listen_grpc, config.listen_http].map(check).into()
}

/// Checks that the seed nodes are reachable.
pub(super) fn seeds(config: &NodeConfig) -> Vec<Finding> {
    let connect = |seed: &str| {
        let no_address = Err(io::ErrorKind::NotFound.into());
        seed.to_socket_addrs()?
            .fold(no_address, |connected, address| {
                connected.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT))
            })
    };

    let check = |seed: &String| match connect(seed) {
        Ok(_) => Finding::ok("members", format!("{seed} is reachable")),
        Err(error) => {
            let remedy = "check that the node is running and that its firewall admits this host";
            Finding::fault(
                "members",
                ErrorCode::NodeUnreachable,
                format!("{seed}: {error}"),
                remedy,
            )
        }
    };
    config.seeds.iter().map(check).collect()
}

fn check_address(advertised: &str) -> Finding {
    let remedy = "advertise the address at which the other nodes reach this host; `ip -brief address` lists its addresses";
    match advertised
        .to_socket_addrs()
        .map(|mut all| all.find(|address| TcpListener::bind((address.ip(), 0)).is_ok()))
    {
        Ok(Some(local)) if local.ip().is_loopback() => Finding::warning(
            "address",
            format!("{advertised} is a loopback address"),
            remedy,
        ),
        Ok(Some(_)) => Finding::ok("address", format!("{advertised} belongs to this host")),
        Ok(None) => Finding::warning(
            "address",
            format!("{advertised} is not local; that needs port forwarding"),
            remedy,
        ),
        Err(error) => Finding::fault(
            "address",
            ErrorCode::ConfigInvalid,
            format!("{advertised}: {error}"),
            remedy,
        ),
    }
}

fn check_time_service() -> Finding {
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut names =
        processes.filter_map(|process| std::fs::read_to_string(process.path().join("comm")).ok());
    match names.find(|name| TIME_SERVICES.contains(&name.trim())) {
        Some(name) => Finding::ok(
            "clock",
            format!("{} is running", name.trim().replace("timesyn", "timesyncd")),
        ),
        None => Finding::warning(
            "clock",
            "no time service found: sample timestamps will drift",
            "install systemd-timesyncd or chrony",
        ),
    }
}

fn check_disk_speed(config: &NodeConfig, dir: &Path) -> Finding {
    let (sender, result) = mpsc::channel();
    let test_dir = dir.to_owned();
    std::thread::spawn(move || sender.send(labkeeper_host::slowest_sync(&test_dir)));

    let Ok(slowest) = result.recv_timeout(DISK_TEST_TIMEOUT) else {
        let text = format!(
            "writes to {} have not completed within {DISK_TEST_TIMEOUT:?}",
            dir.display()
        );
        return Finding::fault(
            "disk",
            ErrorCode::DataDirUnusable,
            text,
            "the disk is hung or overloaded; check `dmesg`",
        );
    };

    match slowest.map(|slowest| (slowest, config.timing.slow_disk_warning(slowest))) {
        Ok((slowest, None)) => Finding::ok(
            "disk",
            format!("the slowest write to {} took {slowest:.1?}", dir.display()),
        ),
        Ok((_, Some(message))) => {
            let (text, remedy) = message.rsplit_once("; ").unwrap_or((&message, ""));
            Finding::warning("disk", text, remedy)
        }
        Err(error) => Finding::fault(
            "disk",
            ErrorCode::DataDirUnusable,
            format!("{}: {error}", dir.display()),
            "run this as root, or free disk space",
        ),
    }
}

/// Checks the file system of the innermost mount that contains the directory. Of two mounts at the
/// same point, the later one applies.
fn check_file_system(mounts: &str, dir: &Path) -> Option<Finding> {
    let mounts = mounts
        .lines()
        .filter_map(|line| <[&str; 3]>::try_from(line.split(' ').take(3).collect::<Vec<_>>()).ok());
    let [device, _, kind] = mounts
        .filter(|[_, mount_point, _]| dir.starts_with(mount_point.replace("\\040", " ")))
        .max_by_key(|[_, mount_point, _]| mount_point.len())?;

    let location = format!("{} is on {device} ({kind})", dir.display());
    let problem = match kind {
        "tmpfs" | "ramfs" | "overlay" => "which is lost on a reboot or with its container",
        "nfs" | "nfs4" | "cifs" | "smb3" | "9p" | "fuse.sshfs" => {
            "which fails when the network does"
        }
        _ if device.starts_with("/dev/mmcblk") => {
            "a memory card, which wears out under gigabytes of writes a day"
        }
        _ => return Some(Finding::ok("disk", location)),
    };
    Some(Finding::warning(
        "disk",
        format!("{location}, {problem}"),
        "put data_dir on a local SSD",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_check_uses_the_innermost_mount() {
        let mounts = "/dev/mmcblk0p2 / ext4 rw\ntmpfs /srv tmpfs rw\n/dev/sda1 /srv ext4 rw\nnas:/lab /srv/lab\\040data nfs4 rw\n";
        let check = |dir| check_file_system(mounts, Path::new(dir)).expect("a mount");
        assert!(check("/srv2").text.contains("a memory card"));
        assert_eq!(
            check("/srv/lab"),
            Finding::ok("disk", "/srv/lab is on /dev/sda1 (ext4)")
        );
        assert!(
            check("/srv/lab data/a")
                .text
                .contains("fails when the network does")
        );
    }
}
