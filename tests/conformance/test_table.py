"""Checks that the suite has every driver of the program, and that the manual shows its table.
`UPDATE=1` rewrites that table.
"""

import os
import re
import subprocess
from pathlib import Path

from harness import PROGRAM, ROOT
from rig.drivers import DRIVERS, EXEMPT, Lacks
from rules import RULES

PAGE = ROOT / "docs/reference/driver-conformance.md"
BEGIN, END = (
    "<!-- Generated from tests/conformance by `make fix`. -->\n",
    "<!-- End of the generated table. -->\n",
)


def choices(directory: Path, key: str, other_keys: str = "") -> set[str]:
    """Returns the values that the program offers when a device's key is wrong."""
    (directory / "site.toml").write_text(
        f'[site]\nname = "x"\n[segments.a]\n[devices.d]\nsegment = "a"\n{key} = "?"\n{other_keys}'
    )
    result = subprocess.run(
        [PROGRAM, "site", "check", directory / "site.toml"], capture_output=True, text=True
    )
    [line] = [
        line for line in (result.stdout + result.stderr).splitlines() if f"devices.d.{key}:" in line
    ]
    return set(re.findall(r'"([a-z][\w-]*)', line))


def test_every_driver_of_the_program_has_an_entry(tmp_path: Path) -> None:
    supported = choices(tmp_path, "driver") - {"python"} | {
        f"python-{link}" for link in choices(tmp_path, "link", 'driver = "python"')
    }
    supported.add("python-paired")  # A pairing is not part of the site's file.
    assert supported == {driver.name for driver in DRIVERS} | set(EXEMPT), (
        "add the driver to tests/conformance/rig/drivers.py"
    )


def test_every_rule_is_checked_for_every_driver() -> None:
    for rule, checks in RULES.items():
        assert any(check.placements and not check.unless for check in checks), rule.__doc__


def one_line(docstring: str) -> str:
    return " ".join(docstring.split())


def table() -> str:
    notes = {reason: f"({letter})" for reason, letter in zip(Lacks, "abcdefgh", strict=False)}
    rows = [["Check", *(driver.title for driver in DRIVERS)], ["---", *[":-:"] * len(DRIVERS)]]
    for number, (rule, checks) in enumerate(RULES.items(), 1):
        rows.append([f"**{number}. {one_line(rule.__doc__)}**", *[""] * len(DRIVERS)])
        for check in checks:
            rows.append(
                [
                    one_line(check.body.__doc__),
                    *(
                        notes[check.unless] if check.unless in driver.lacks else "yes"
                        for driver in DRIVERS
                    ),
                ]
            )
    lines = [f"| {' | '.join(row)} |" for row in rows]
    lines += [
        "",
        "A letter gives the reason why a check cannot apply:",
        "",
        *(f"- {note} {reason.value}" for reason, note in notes.items()),
    ]
    lines += [
        "",
        "These devices are not in the table:",
        "",
        *(f"- {reason}" for reason in EXEMPT.values()),
    ]
    return "\n" + "\n".join(lines) + "\n\n"


def test_manual_shows_the_table() -> None:
    before, rest = PAGE.read_text().split(BEGIN)
    shown, after = rest.split(END)
    if os.environ.get("UPDATE"):
        PAGE.write_text(before + BEGIN + table() + END + after)
    else:
        assert shown == table(), "run `make fix`"
