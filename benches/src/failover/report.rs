//! Formats the failover benchmark as a Markdown section.

use super::{ETCD_TUNED, Fault, RETRY_INTERVAL, Results, Role, System};
use crate::{etcd, fast_timing, host_info};
use labkeeper_tests::distribution::{Distribution, ROW_HEADER};
use std::fmt::Write as _;
use std::path::Path;

const INTRO: &str = "\
## Failover time, compared with etcd

A node is killed (`SIGKILL`) or frozen (`SIGSTOP`), and times count from just before the signal. The peers of a killed process see its
connections close. A frozen process is noticed only by a timeout, as a host without power is. The rounds spread the faults over the interval
between two lease renewals.
";

const LEADER_INTRO: &str = "
### Loss of the leader

The same write is sent to the surviving nodes in turn until one succeeds. The attempts use open connections, and do not wait for earlier
attempts. etcd's default election timeout is 1 to 2 s. The tuned etcd has Labkeeper's default election timeout, and a shorter heartbeat
interval, because etcd needs at least five heartbeats per timeout. The last two columns divide the row's median by etcd's.
";

const OWNER_INTRO: &str = "
### Loss of an owner

The outage lasts until the successor has written a setpoint and read it back, which the client checks every 20 ms. It consists of the owner's
lease since its last renewal, the guard time for its last write, and the successor's connection and first read. etcd has no equivalent.
";

/// Returns the report section.
pub(super) fn section(results: &Results, dir: &Path, etcd_version: &str) -> String {
    format!(
        "{INTRO}\n- Machine: {}; data on {}.\n\
         - Labkeeper {} and etcd; three nodes each, all on this machine. A write is retried every {RETRY_INTERVAL:?} after the loss of a leader.\n\
         - {} The tuned etcd runs with `{}`.\n\
         - The fast timing preset is measured after the other systems, with {}.\n\
         {LEADER_INTRO}\n{}{OWNER_INTRO}\n{}",
        host_info::describe(),
        host_info::file_system(dir),
        env!("CARGO_PKG_VERSION"),
        etcd::version_note(etcd_version),
        ETCD_TUNED.join(" "),
        fast_timing::describe(),
        leader_table(results),
        owner_table(results),
    )
}

fn leader_table(results: &Results) -> String {
    let mut text = format!(
        "| milliseconds | system | {ROW_HEADER} x etcd | x tuned etcd |\n|---|---|--:|--:|--:|--:|--:|--:|--:|\n"
    );
    let median = |outages: &Distribution| outages.quantile(0.5).as_secs_f64();
    for (&(role, fault, system), outages) in results
        .iter()
        .filter(|((role, ..), _)| *role == Role::Leader)
    {
        let ratio = |peer: System| {
            results
                .get(&(role, fault, peer))
                .map_or(f64::NAN, |baseline| median(outages) / median(baseline))
        };
        let _ = writeln!(
            text,
            "{} {:.2} | {:.2} |",
            row((role, fault, system), outages),
            ratio(System::Etcd),
            ratio(System::EtcdTuned)
        );
    }
    text
}

fn owner_table(results: &Results) -> String {
    let mut text =
        format!("| milliseconds | system | {ROW_HEADER}\n|---|---|--:|--:|--:|--:|--:|\n");
    for (case, outages) in results
        .iter()
        .filter(|((role, ..), _)| *role != Role::Leader)
    {
        let _ = writeln!(text, "{}", row(*case, outages));
    }
    text
}

fn row((role, fault, system): (Role, Fault, System), outages: &Distribution) -> String {
    let role = match role {
        Role::Leader => "leader",
        Role::Owner => "owner",
        Role::OwnerAndLeader => "owner that is also the leader",
    };
    let fault = match fault {
        Fault::Kill => "killed",
        Fault::Freeze => "frozen",
    };
    let system = match system {
        System::Etcd => "etcd",
        System::EtcdTuned => "etcd, tuned",
        System::Labkeeper => "Labkeeper",
        System::LabkeeperFast => "Labkeeper, fast preset",
    };
    format!("| {role}, {fault} | {system} {}", outages.row())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn leader_loss_is_compared_with_both_etcds_under_the_same_fault() {
        let mut results = Results::new();
        for (case, ms) in [
            ((Role::Leader, Fault::Kill, System::Etcd), 5_000),
            ((Role::Leader, Fault::Freeze, System::Etcd), 1_000),
            ((Role::Leader, Fault::Freeze, System::EtcdTuned), 200),
            ((Role::Leader, Fault::Freeze, System::Labkeeper), 400),
            ((Role::Owner, Fault::Freeze, System::Labkeeper), 1_900),
        ] {
            results
                .entry(case)
                .or_default()
                .add(Duration::from_millis(ms));
        }
        assert!(leader_table(&results).ends_with(
            "| leader, frozen | Labkeeper | 1 | 400 | 400 | 400 | 400 | 0.40 | 2.00 |\n"
        ));
        assert!(
            owner_table(&results)
                .ends_with("--:|\n| owner, frozen | Labkeeper | 1 | 1900 | 1900 | 1900 | 1900 |\n")
        );
    }
}
