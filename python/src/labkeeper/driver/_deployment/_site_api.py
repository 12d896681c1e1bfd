"""The requests of `driver deploy` through the API, for a computer without the `labkeeper` program.
A node parses site.toml.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any, TypeVar

from ..._client._shell import session_of
from ..._client._sync import Lab, execute_plan
from ..._formats._output import echo
from ..._rpc._core import Plan
from ..._rpc._session import make_id
from ..._rpc._wire import Message, enum_name, from_value
from ...errors import LabError
from .._execution._port import ConfigError
from .._site_file import without_level_5_keys
from ._deploy import DeployFailed, Site, decode_site_file

T = TypeVar("T")

# A node may take 15 s to commit a configuration, and as long to wait for others.
APPLY_S = 30.0
# The feature level of the keys `signature`, `help` and `duration`.
_LEVEL_DECLARED_TYPES = 5
RUN_STOPPING = "LAB2011"


class SiteApi(Site):
    def __init__(self, endpoint: str | None, timeout: str | None, actor: str | None) -> None:
        try:
            self._lab = Lab(endpoint, actor=actor, timeout=timeout or "10s")
        except ValueError as error:
            raise ConfigError(str(error)) from None
        self._session = session_of(self._lab)

    def execute(self, plan: Plan[T]) -> T:
        return execute_plan(self._lab, lambda _: plan)

    def call(
        self, method: str, *, waits: float = 0.0, is_write: bool = False, **fields: Any
    ) -> Message:
        return self.execute(
            self._session.nodes.call(
                method, fields, self._session.until(), waits=waits, is_write=is_write
            )
        )

    def request_id(self) -> str:
        return make_id(None)

    def endpoints(self) -> tuple[str, ...]:
        """Returns the addresses of all nodes."""
        self.nodes()
        return self._lab.endpoints

    def nodes(self) -> dict[str, Any]:
        def describe(node: Message) -> dict[str, Any]:
            drivers = {"drivers": list(node.drivers.digests), "drivers_dir": node.drivers.dir}
            return {
                "grpc": node.grpc,
                "role": enum_name("NodeRole", node.role),
                "level": node.level,
                **(drivers if node.HasField("drivers") else {}),
            }

        return {
            node.name: describe(node)
            for node in self.call("ClusterService/GetClusterStatus", why=True).nodes
        }

    def show(self) -> str:
        if any(0 < node["level"] < 4 for node in self.nodes().values()):
            raise ConfigError(
                "a node is older than version 0.4; upgrade it, or run this as `labkeeper driver "
                "deploy`"
            )
        active = self.call("SiteEditService/GetSiteText", waits=APPLY_S)
        return f"# version {active.version}\n\n{active.text}" if active.version else ""

    def setpoint(self, tag: str) -> object:
        [reading] = self.call("TagService/GetTags", selectors=[tag], linearizable=True).tags
        return from_value(reading.setpoint.value)

    def qualities(self, device: str) -> dict[str, tuple[str, str]]:
        return {
            tag.rpartition("/")[2]: (reading.quality, reading.why)
            for tag, reading in self._lab.read_all(f"{device}/*").items()
        }

    def measured_quality(self, tag: str) -> str | None:
        try:
            return self._lab.measure(tag).quality
        except LabError:
            return None

    def crashes(self, tag: str) -> list[str]:
        tasks = self.call("TreeService/GetTree", node=self._lab.read(tag).owner).tree.children
        return [task.last_exit.reason for task in tasks if task.last_exit.abnormal]

    def check(self, file: Path) -> None:
        self._plan(self._text(file))

    def undoes_browser_edits(self, file: Path) -> bool:
        return bool(self._plan(self._text(file)).undone_edits)

    def _text(self, file: Path) -> str:
        """Returns the file's text, adapted to the site's feature level as `site apply` does it."""
        text = decode_site_file(file.read_bytes())[0]
        if self.call("ClusterService/GetClusterStatus").level < _LEVEL_DECLARED_TYPES:
            return without_level_5_keys(text)
        return text

    def _plan(self, text: str) -> Message:
        plan = self.call(
            "SiteEditService/ApplySiteText", waits=APPLY_S, text=text, dry_run=True
        ).plan
        if errors := [_describe(problem) for problem in plan.problems if problem.is_error]:
            raise DeployFailed("\n".join(["the site was not changed:", *errors]))
        return plan

    def apply(
        self, file: Path, reason: str, base_version: str | None, *, yes: bool, overwrite: bool
    ) -> None:
        plan = self._plan(text := self._text(file))
        if base_version not in (None, str(plan.base_version)):
            raise DeployFailed(
                f"the site configuration has version {plan.base_version}, not {base_version}; "
                "repeat this command"
            )

        for problem in plan.problems:
            echo(_describe(problem), file=sys.stderr)
        if not plan.changes:
            return echo(f"no changes: the file matches version {plan.base_version}")

        echo(
            *plan.changes,
            *(f"interrupts {entry.device}: {entry.description}" for entry in plan.interruptions),
            sep="\n",
        )
        for edit in plan.replaced_edits:
            if edit.actor != self._session.actor and edit not in plan.undone_edits:
                echo(
                    f"note: this replaces a change by {edit.actor} (version {edit.version}): "
                    f"{edit.change}",
                    file=sys.stderr,
                )

        if plan.undone_edits and not overwrite:
            edits = [
                f"  {edit.change} (version {edit.version} by {edit.actor})"
                for edit in plan.undone_edits
            ]
            raise DeployFailed(
                "\n".join(
                    [
                        (
                            f"{file} would undo edits in the browser; add them to it, or deploy "
                            "without --site:"
                        ),
                        *edits,
                    ]
                )
            )

        if (
            not yes
            and sys.stdin.isatty()
            and input("apply? [y/N] ").strip().lower() not in ("y", "yes")
        ):
            return echo("nothing was applied")
        if plan.interruptions and (
            set(self._plan(text).stopped_programs) - set(plan.stopped_programs)
        ):
            raise DeployFailed(
                "the change would now stop a run that the plan did not show; repeat this command"
            )

        fields = {
            "text": text,
            "base_version": plan.base_version,
            "actor": self._session.actor,
            "reason": reason,
        }
        applied = self._apply_after_cleanup(fields)

        # A retry at another node conflicts with its own first attempt, if that was applied.
        if applied.HasField("error") and self._plan(text).changes:
            raise DeployFailed(
                "\n".join(
                    [
                        f"{applied.error.message}; {applied.error.remedy}",
                        *map(_describe, applied.problems),
                    ]
                )
            )
        echo(f"applied as version {applied.version}")

    def _apply_after_cleanup(self, fields: dict[str, Any]) -> Message:
        """Repeats the request while the runs that it has stopped are cleaning up. The node waits
        for them during each request, so no pause is needed here.
        """
        shown = ""
        while True:
            applied = self.call(
                "SiteEditService/ApplySiteText", waits=APPLY_S, is_write=True, **fields
            ).applied
            if applied.error.code != RUN_STOPPING:
                return applied

            if applied.error.message != shown:
                shown = applied.error.message
                echo(f"{shown}; Ctrl-C leaves the configuration unchanged", file=sys.stderr)


def _describe(problem: Message) -> str:
    return (
        f"{'error' if problem.is_error else 'warning'}: {'.'.join(problem.path)}: {problem.what}; "
        f"{problem.remedy}"
    )
