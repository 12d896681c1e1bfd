"""A button that acquires, renews and releases a control lock."""

from __future__ import annotations

from contextlib import ExitStack

from qtpy.QtWidgets import QHBoxLayout, QPushButton, QWidget

from .._client._sync import Control
from .._plans._control import scope_of
from ..errors import ControlLost, LabError
from ..types import Holder
from ._designer import FeedOrParent, feed_and_parent, qt_property
from ._label import GREY, RED, MessageLabel

# A user who requests control waits half a minute anyway, so one more second does not matter.
POLL_EVERY_MS = 1_000
# The lock is renewed every four seconds, so a loss is shown within that time. The remaining eight
# seconds outlast two failovers.
HOLD_S = 12
TAKE = "Take control"
GIVE = "Give control back"
ASK = "Ask for control"
_LOCK_HELD = "LAB3040"


class ControlButton(QWidget):
    """The control lock of a scope, for all widgets of the feed's lab. `status` shows its holder, a
    request for it, or how it was lost.

    Args:
        feed: The source of its values. The default is `Feed.default()`. Qt Designer passes the
            parent here.
        scope: "SEGMENT/DEVICE", "segment/NAME" or "group/NAME".
        reason: The reason, which other users see.
        parent: The parent widget.

    Examples:
        >>> button = ControlButton(feed, "group/cryostat", reason="cooldown")
    """

    scope: str = qt_property(str, "scope")
    reason: str = qt_property(str, "reason")

    def __init__(
        self,
        feed: FeedOrParent = None,
        scope: str = "",
        reason: str = "",
        parent: QWidget | None = None,
    ) -> None:
        feed, parent = feed_and_parent(feed, parent)
        super().__init__(parent)
        self._feed = feed
        self._scope = ""
        self._reason = reason
        self._control: Control | None = None
        self._exit_stack = exit_stack = ExitStack()
        self._next_action = TAKE
        self._has_error = False

        self.button = QPushButton(TAKE)
        self.status = MessageLabel()
        self.button.clicked.connect(self._clicked)
        self.status.setWordWrap(True)

        row = QHBoxLayout(self)
        row.setContentsMargins(0, 0, 0, 0)
        row.addWidget(self.button)
        row.addWidget(self.status, 1)

        self._set_scope(scope)
        feed.troubleChanged.connect(self._connection_changed)
        feed.poll(self, POLL_EVERY_MS, feed.lab.holders, self._show)

        # Otherwise the lock would be renewed for a closed window.
        feed.closing.connect(lambda: exit_stack.close())
        self.destroyed.connect(lambda: feed.ask(feed, exit_stack.close, lambda _: None))

    def _set_scope(self, scope: str) -> None:
        if self._next_action == GIVE:
            raise RuntimeError(
                f"the scope cannot change while this button holds the control lock of {self._scope}"
            )

        self._scope = scope and scope_of(scope)
        self.button.setEnabled(bool(scope))
        self.status.say("" if scope else "no scope", GREY)

    def _clicked(self) -> None:
        operations = {TAKE: self._take, GIVE: self._release, ASK: self._request}
        self.button.setEnabled(False)
        self._feed.do(self, operations[self._next_action], self._done)

    def _take(self) -> tuple[str, str]:
        self._control = self._exit_stack.enter_context(
            self._feed.lab.control(self._scope, reason=self._reason, hold=HOLD_S)
        )
        return GIVE, "you have control"

    def _release(self) -> tuple[str, str]:
        self._exit_stack.close()
        return TAKE, ""

    def _request(self) -> tuple[str, str]:
        self._feed.lab.ask_for_control(self._scope, reason=self._reason)
        return TAKE, "asked for control"

    def _done(self, result: tuple[str, str] | Exception) -> None:
        """Shows the result of an operation: the next action and a status text, or an error."""
        self._has_error = isinstance(result, Exception)
        if isinstance(result, Exception):
            self.status.complain(result)
            if isinstance(result, ControlLost):
                self._next_action = TAKE
            elif isinstance(result, LabError) and result.code == _LOCK_HELD:
                self._next_action = ASK
        else:
            self._next_action, text = result
            self.status.say(text)

        self.button.setText(self._next_action)
        self.button.setEnabled(True)

    def _connection_changed(self, trouble: str) -> None:
        """Shows a lost connection at once. The query in progress fails only after the lab's
        timeout.
        """
        if trouble:
            self._show(ConnectionError(trouble))

    def _show(self, result: list[Holder] | Exception) -> None:
        # The button is disabled while it has no scope, and during an operation. In both cases,
        # another method sets the status.
        if not self.button.isEnabled():
            return

        if self._next_action == GIVE and self._control and (lost := self._control.lost):
            self.button.setEnabled(False)
            self._feed.ask(self, self._exit_stack.close, lambda _: self._done(lost))
        elif isinstance(result, Exception):
            self._has_error = False
            self.status.say("disconnected", GREY, str(result))
        elif self._next_action == GIVE and self._control:
            requester = self._control.asked_by
            self.status.say(
                f"{requester} asks for control" if requester else "you have control",
                RED if requester else "",
            )
        elif self._next_action == ASK and not result:
            self._done((TAKE, ""))
        elif not self._has_error:
            descriptions = (_describe(holder) for holder in result if holder.scope == self._scope)
            self.status.say(next(descriptions, ""))


def _describe(holder: Holder) -> str:
    reason = holder.reason and f": {holder.reason}"
    asked = holder.asked_by and f" ({holder.asked_by} has asked for it)"
    return f"{holder.name} has control{reason}{asked}"
