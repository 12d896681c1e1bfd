"""The dialog between the selection of a tag and its command. It also takes the countersignature of
a second user.
"""

from __future__ import annotations

import math

from qtpy.QtCore import QTimer
from qtpy.QtWidgets import (
    QDialog,
    QDialogButtonBox,
    QFormLayout,
    QGroupBox,
    QLineEdit,
    QPushButton,
    QVBoxLayout,
    QWidget,
)

from .._client._sync import countersign_as, execute_plan
from .._plans import _selection
from .._plans._selection import Selection
from ._label import GREY, RED, MessageLabel
from .feed import Feed

# The countdown shows whole seconds, so it is updated, and the selection is checked, several times
# per second.
CHECK_EVERY_MS = 300


class ConfirmDialog(QDialog):
    """Asks the user to confirm a command. It is not modal, so that the user can still switch
    something off. Cancelling deselects.
    """

    def __init__(
        self, feed: Feed, question: str, selection: Selection | None, parent: QWidget
    ) -> None:
        super().__init__(parent)
        self._feed = feed
        self._selection = selection
        self._countersigner = ""
        self._failure: Exception | None = None
        self.question = MessageLabel()
        self.status = MessageLabel()
        self.countersign_status = MessageLabel()
        self.name = QLineEdit()
        self.password = QLineEdit()
        self.countersign_button = QPushButton("Countersign")
        self.confirm_button = QPushButton("Confirm")
        self.cancel_button = QPushButton("Cancel")
        self.setWindowTitle("Confirm the command")
        self.question.say(question)
        self.status.setWordWrap(True)
        self._second_user = self._countersign_form()
        buttons = QDialogButtonBox()
        buttons.addButton(self.confirm_button, QDialogButtonBox.ButtonRole.AcceptRole)
        buttons.addButton(self.cancel_button, QDialogButtonBox.ButtonRole.RejectRole)
        buttons.accepted.connect(self.accept)
        buttons.rejected.connect(self.reject)
        column = QVBoxLayout(self)
        for widget in (self.question, self._second_user, self.status, buttons):
            column.addWidget(widget)

        self.finished.connect(self._closed)
        self.confirm_button.setAutoDefault(False)

        if selection and selection.needs_countersignature:
            self.countersign_button.setDefault(True)
        else:
            # A second press of Enter, after the one that sent the value, must not confirm it.
            self.cancel_button.setDefault(True)
            self.cancel_button.setFocus()
            self._second_user.hide()

        if selection:
            lab = feed.lab
            feed.poll(
                self,
                CHECK_EVERY_MS,
                lambda: execute_plan(lab, _selection.countersigner, selection),
                self._checked,
            )

        timer = QTimer(self)
        timer.timeout.connect(self._refresh)
        timer.start(CHECK_EVERY_MS)
        self._refresh()

    def _countersign_form(self) -> QGroupBox:
        box = QGroupBox("A second user must countersign, here or on another computer")
        self.password.setEchoMode(QLineEdit.EchoMode.Password)
        self.countersign_button.clicked.connect(self._countersign)
        self.countersign_status.setWordWrap(True)
        form = QFormLayout(box)
        form.addRow("Name", self.name)
        form.addRow("Password", self.password)
        form.addRow(self.countersign_button, self.countersign_status)
        return box

    def _checked(self, result: str | Exception) -> None:
        self._failure = result if isinstance(result, Exception) else None
        if result and isinstance(result, str):
            self._countersigner = result
            self.countersign_status.say(f"{result} has countersigned")
            self._second_user.setEnabled(False)
        self._refresh()

    def _refresh(self) -> None:
        selection = self._selection
        left_s = (
            (selection.expires - self._feed.lab.now()).total_seconds() if selection else math.inf
        )
        if self._feed.trouble:
            self.status.say("disconnected", RED, self._feed.trouble)
        elif self._failure:
            self.status.complain(self._failure)
        elif selection:
            # The site decides when the selection has expired, because the local estimate of its
            # time can be two seconds off.
            self.status.say(f"The selection expires in {max(0, math.ceil(left_s))} s.", GREY)
        else:
            self.status.say("")

        is_approved = not (selection and selection.needs_countersignature) or bool(
            self._countersigner
        )
        self.confirm_button.setEnabled(is_approved and not self._feed.trouble and not self._failure)

    def _countersign(self) -> None:
        lab = self._feed.lab
        selection = self._selection
        name = self.name.text().strip()
        password = self.password.text()
        assert selection is not None
        self.password.clear()
        self.countersign_button.setEnabled(False)
        self.countersign_status.say("checking", GREY)
        self._feed.ask(
            self, lambda: countersign_as(lab, selection, name, password), self._countersigned
        )

    def _countersigned(self, result: Exception | None) -> None:
        self.countersign_button.setEnabled(True)
        if result is not None:
            self.countersign_status.complain(result)

    def _closed(self, is_confirmed: int) -> None:
        lab = self._feed.lab
        selection = self._selection
        if selection and not is_confirmed:
            # If this fails, the selection expires.
            self._feed.do(
                self._feed,
                lambda: execute_plan(lab, _selection.deselect, selection),
                lambda _: None,
            )
        self.deleteLater()
