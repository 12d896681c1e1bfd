//! Tests that the files of the releases since 0.2.0 are not edited. They cannot be regenerated, so
//! this file lists the CRC-32 of each.

use crate::released::assert_unedited;
use labkeeper_tests::harness::released::{V0_2, V0_3};

const CHECKSUMS_0_2: &[(&str, u32)] = &[
    ("expected/access.json", 0xc006efc7),
    ("expected/alarms-all.json", 0xb0176a5f),
    ("expected/alarms-journal.json", 0x8ee32cf8),
    ("expected/audit-ls.json", 0x3b9c802e),
    ("expected/cluster-status.json", 0x8cc88572),
    ("expected/commands.json", 0x31697632),
    ("expected/get.json", 0x9ac13ab3),
    ("expected/history-imported.csv.xz", 0x17c7bb82),
    ("expected/history-recorded.csv.xz", 0xee9bade6),
    ("expected/interlocks.json", 0x9f81b4a2),
    ("expected/notify.json", 0x88e751c3),
    ("expected/secrets.json", 0x548c4dbe),
    ("expected/site-show.json", 0xfdb18bd9),
    ("expected/site.toml", 0x5bc837ab),
    ("expected/tokens.json", 0x6587d3c7),
    ("expected/users.json", 0x7651b9eb),
    ("operator.token", 0xa90ac0b4),
    ("promises/answers.txt", 0x660271a9),
    ("promises/closed-answers.txt", 0x1571f34d),
    ("promises/closed-command-line.txt", 0x6cb4a185),
    ("promises/closed-figures.txt", 0xeb054203),
    ("promises/command-line.txt", 0x1a346d79),
    ("promises/errors.txt", 0x2ac9053a),
    ("promises/figures.txt", 0x913a70b3),
    ("promises/flags.txt", 0x64b9def8),
    ("promises/node.toml", 0x2ebf96a3),
    ("promises/protocol.txt", 0x4e28c854),
    ("promises/python.txt", 0x2e8b8292),
    ("promises/routes.txt", 0xebc9322d),
    ("promises/site.toml", 0x3968e073),
    ("promises/tag-figures.txt", 0xfebb65ae),
    ("site.lkb", 0x1bdfa5be),
    ("site.tar.xz", 0x33053aea),
    ("snapshot.tar.xz", 0xd2cdc647),
];

const CHECKSUMS_0_3: &[(&str, u32)] = &[
    ("expected/access.json", 0xf060053f),
    ("expected/alarms-all.json", 0xcfbd8dc8),
    ("expected/alarms-journal.json", 0x882a965a),
    ("expected/audit-ls.json", 0xfcd5c4a9),
    ("expected/cluster-status.json", 0x114be831),
    ("expected/commands.json", 0x96bb8427),
    ("expected/get.json", 0x50ef603e),
    ("expected/history.csv.xz", 0x96782c95),
    ("expected/interlocks.json", 0x850794f7),
    ("expected/logbook-show-2.json", 0x371a5367),
    ("expected/logbook.csv", 0x5e4d1090),
    ("expected/preset-list.json", 0xd377f6d2),
    ("expected/preset-night.json", 0xc7c011ee),
    ("expected/restores.json", 0xf09d6c68),
    ("expected/screen-history-stand.json", 0x6af5fb4c),
    ("expected/screens/screens.lock", 0x1fb87394),
    ("expected/screens/stand.svg", 0x0c057e8e),
    ("expected/screens/stand.toml", 0xfb840603),
    ("expected/secrets.json", 0x548c4dbe),
    ("expected/site-show.json", 0x26610bcc),
    ("expected/site.toml", 0xa3d5b46a),
    ("expected/tokens.json", 0xd1896b4f),
    ("expected/users.json", 0x7651b9eb),
    ("operator.token", 0xa90ac0b4),
    ("promises/answers.txt", 0x13b0970b),
    ("promises/closed-answers.txt", 0x1571f34d),
    ("promises/closed-command-line.txt", 0x4c3efcbe),
    ("promises/closed-figures.txt", 0xeb054203),
    ("promises/command-line.txt", 0x852aaef2),
    ("promises/errors.txt", 0x82cf9f44),
    ("promises/figures.txt", 0x913a70b3),
    ("promises/flags.txt", 0x934e5f6f),
    ("promises/level-3-answers.txt", 0xff2829a2),
    ("promises/level-3-command-line.txt", 0xce042ffe),
    ("promises/node.toml", 0xd578673d),
    ("promises/protocol.txt", 0x7a0dd57f),
    ("promises/python.txt", 0x12fb74d9),
    ("promises/routes.txt", 0xb3604571),
    ("promises/site.toml", 0x680d74b0),
    ("promises/tag-figures.txt", 0xfebb65ae),
    ("run.tar.xz", 0x59b942b1),
    ("site.lkb", 0xaf14aae8),
    ("site.tar.xz", 0x0e66b9f5),
    ("snapshot.tar.xz", 0x4287cba6),
];

#[test]
fn files_of_0_2_0_are_never_edited() {
    assert_unedited(V0_2, CHECKSUMS_0_2);
}

#[test]
fn files_of_0_3_0_are_never_edited() {
    assert_unedited(V0_3, CHECKSUMS_0_3);
}
