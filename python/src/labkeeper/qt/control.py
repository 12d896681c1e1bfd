"""A button that takes control, keeps it, and gives it back."""

from __future__ import annotations

from contextlib import ExitStack

from qtpy.QtWidgets import QHBoxLayout, QPushButton, QWidget

from ..errors import LabError
from ..types import Holder
from ._note import GREY, RED, Note
from .feed import Feed

# Who asks for control waits half a minute; a second more is nothing.
ASK_EVERY_MS = 1_000
# Renewed every four seconds, which is how soon a loss is shown; the eight that are left outlast a failover twice.
HOLD_S = 12
TAKE, GIVE, ASK = "Take control", "Give control back", "Ask for control"
_TAKEN = "LAB3040"


class ControlButton(QWidget):
    """Control of a scope for all widgets of the feed's lab. `status` says who has it, who asks for it, or how it was lost."""

    def __init__(self, feed: Feed, scope: str, reason: str = "", parent: QWidget | None = None) -> None:
        super().__init__(parent)
        self._feed, self._reason = feed, reason
        self._control = feed.lab.control(scope, reason=reason, hold=HOLD_S)
        self._block = block = ExitStack()
        self._next, self._has_complaint = TAKE, False
        self.button, self.status = QPushButton(TAKE), Note()
        self.button.clicked.connect(self._clicked)
        self.status.setWordWrap(True)
        row = QHBoxLayout(self)
        row.setContentsMargins(0, 0, 0, 0)
        row.addWidget(self.button)
        row.addWidget(self.status, 1)
        feed.poll(self, ASK_EVERY_MS, feed.lab.holders, self._show)
        # Else it would be renewed for a window that is gone.
        feed.closing.connect(lambda: block.close())
        self.destroyed.connect(lambda: feed.ask(feed, block.close, lambda _: None))

    def _clicked(self) -> None:
        deeds = {TAKE: self._take, GIVE: self._give, ASK: self._ask}
        self.button.setEnabled(False)
        self._feed.do(self, deeds[self._next], self._done)

    def _take(self) -> tuple[str, str]:
        self._block.enter_context(self._control)
        return GIVE, "you have control"

    def _give(self) -> tuple[str, str]:
        self._block.close()
        return TAKE, ""

    def _ask(self) -> tuple[str, str]:
        self._feed.lab.ask_for_control(self._control.scope, reason=self._reason)
        return TAKE, "asked for control"

    def _done(self, told: tuple[str, str] | Exception) -> None:
        self._has_complaint = isinstance(told, Exception)
        if isinstance(told, Exception):
            self.status.complain(told)
            if told is self._control.lost:
                self._next = TAKE
            elif isinstance(told, LabError) and told.code == _TAKEN:
                self._next = ASK
        else:
            self._next = told[0]
            self.status.say(told[1])
        self.button.setText(self._next)
        self.button.setEnabled(True)

    def _show(self, told: list[Holder] | Exception) -> None:
        if not self.button.isEnabled():
            return
        if self._next == GIVE and (lost := self._control.lost):
            self.button.setEnabled(False)
            self._feed.ask(self, self._block.close, lambda _: self._done(lost))
        elif isinstance(told, Exception):
            self._has_complaint = False
            self.status.say("disconnected", GREY, str(told))
        elif self._next == GIVE:
            asker = self._control.asked_by
            self.status.say(f"{asker} asks for control" if asker else "you have control", RED if asker else "")
        elif self._next == ASK and not told:
            self._done((TAKE, ""))
        elif not self._has_complaint:
            self.status.say(next((_in_words(holder) for holder in told if holder.scope == self._control.scope), ""))


def _in_words(holder: Holder) -> str:
    reason, asked = holder.reason and f": {holder.reason}", holder.asked_by and f" ({holder.asked_by} has asked for it)"
    return f"{holder.name} has control{reason}{asked}"
