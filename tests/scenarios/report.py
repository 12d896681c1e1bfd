"""Counts how often each rule applied and failed. A rule that never applied has proved nothing."""

from collections import Counter

from checks import RULES
from checks.evidence import Verdict


class Tally:
    def __init__(self) -> None:
        self.scenario_count = 0
        self.failed_count = 0
        self.unfinished_sites: list[str] = []
        self._occasions: Counter[str] = Counter()
        self._exercised: Counter[str] = Counter()
        self._failed: Counter[str] = Counter()

    def add(self, verdicts: dict[str, list[Verdict]]) -> list[str]:
        """Counts one scenario, and returns the first failure of each check."""
        failures = []
        for name, found in verdicts.items():
            self._occasions[name] += len(found)
            self._exercised[name] += bool(found)

            broken = [verdict for verdict in found if not verdict.holds]
            if broken:
                first = min(broken)
                self._failed[name] += 1
                failures.append(f"{name} at {first.time:.1f} s: expected that {first.text}")

        self.scenario_count += 1
        self.failed_count += bool(failures)
        return failures

    def table(self) -> str:
        row = "  {:26}{:>10}{:>10}{:>8}"
        lines = [row.format("", "occasions", "scenarios", "failed")]
        for rule, checks in RULES.items():
            lines.append(rule)
            for name in (check.__name__ for check in checks):
                counts = (self._occasions[name], self._exercised[name], self._failed[name])
                remark = "" if self._occasions[name] else "  not exercised"
                lines.append(row.format(name, *counts) + remark)

        lines.append(f"{self.failed_count} of {self.scenario_count} scenarios failed.")
        if self.unfinished_sites:
            lines.append(f"These runs did not finish: {', '.join(self.unfinished_sites)}.")
        return "\n".join(lines)
