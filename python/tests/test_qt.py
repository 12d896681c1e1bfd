"""The widgets against a real node, offscreen, with the binding that QT_API names."""

import os
import random
import runpy
import sys

import harness
import numpy as np
import pytest
import qtpy
from qtpy.QtCore import QEvent, Qt
from qtpy.QtTest import QTest
from qtpy.QtWidgets import QApplication, QMessageBox, QPushButton
from test_examples import run_page

import labkeeper
from labkeeper.qt import AlarmList, ControlButton, Feed, Lamp, SetpointField, Trend, ValueLabel
from labkeeper.qt.values import parse

LEVEL, LEAK = "furnace/rack/level", "furnace/rack/leak"


@pytest.fixture(scope="session")
def app():
    assert os.environ["QT_API"] == qtpy.API_NAME.lower(), "the binding named in QT_API is missing"
    return QApplication([])


@pytest.fixture
def feed(app, lab, monkeypatch):
    raised = []
    monkeypatch.setattr(sys, "excepthook", lambda *error: (raised.append(error), sys.__excepthook__(*error)))
    feed = Feed(lab)
    yield feed
    feed.close()
    for window in app.topLevelWidgets():
        window.hide()
    assert not raised, "a slot has raised"


def until(condition, description):
    def after_events():
        QApplication.processEvents()
        QApplication.sendPostedEvents(None, QEvent.Type.DeferredDelete)
        return condition()

    return harness.until(after_events, description)


def wait_for_text(label, text):
    try:
        until(lambda: text in label.text(), f"the widget shows {text!r}")
    except AssertionError as error:
        error.add_note(f"the widget shows {label.text()!r}")
        raise


def shown(widget):
    widget.show()
    return widget


def enter(field, text, key=Qt.Key.Key_Return):
    field.edit.selectAll()
    QTest.keyClicks(field.edit, text)
    if key:
        QTest.keyClick(field.edit, key)


def test_label_updates_while_visible_and_greys_out_with_a_reason(site, lab, feed):
    label, hidden, deleted = shown(ValueLabel(feed, LEVEL, ".2f")), ValueLabel(feed, LEVEL), shown(ValueLabel(feed, LEVEL))
    deleted.deleteLater()
    lab.set(LEVEL, 1.5)
    wait_for_text(label, "1.50 V")
    assert not label.styleSheet() and "1.5" not in hidden.text() and label.textFormat() == Qt.TextFormat.PlainText
    wait_for_text(shown(hidden), "1.5 V")
    wait_for_text(shown(ValueLabel(feed, "furnace/rack/mode")), "idle")
    wait_for_text(shown(ValueLabel(feed, "furnace/rack/none")), "no such tag")
    site.fault("rack", "exception:4")
    wait_for_text(label, "1.50 V (device error)")
    assert "#808080" in label.styleSheet()


def test_field_keeps_user_input_and_shows_the_outcome(site, lab, feed):
    field, label, outcomes = shown(SetpointField(feed, LEVEL)), shown(ValueLabel(feed, LEVEL)), []
    field.finished.connect(outcomes.append)
    enter(field, "12", key=None)
    lab.set(LEVEL, 33)
    wait_for_text(label, "33 V")
    assert field.edit.text() == "12"
    QTest.keyClick(field.edit, Qt.Key.Key_Escape)
    wait_for_text(field.edit, "33")
    enter(field, "12,5")
    assert [(outcome.state, outcome.value) for outcome in until(lambda: outcomes, "it is done")] == [("verified", 12.5)]
    wait_for_text(field.status, "verified")
    for typed, expected_error in (("5000", "1000"), ("warm", "not a number"), ("1,250", "write 1250 or 1.250")):
        enter(field, typed)
        wait_for_text(field.status, expected_error)
    assert lab.get(LEVEL).setpoint.revision == outcomes[0].revision
    picky = shown(SetpointField(feed, "furnace/rack/picky"))
    wait_for_text(picky.edit, "0")
    site.fault("rack", "clamp:15")
    enter(picky, "20")
    wait_for_text(picky.status, "wanted 20, got 15")


def test_user_input_is_parsed_exactly_or_rejected(lab):
    level, rng = lab.get(LEVEL), random.Random(1)
    for _ in range(500):
        number = rng.uniform(-1, 1) * 10 ** rng.randint(-20, 20)
        assert parse(level, repr(number).replace(".", rng.choice(".,")) + rng.choice(["", " V"])) == number
    assert (parse(lab.get(LEAK), "ON"), parse(lab.get("furnace/rack/mode"), "Busy"), parse(lab.get("furnace/rack/note"), "07")) == (
        1,
        1,
        "07",
    )
    for invalid in ("", "5 mV", "nan", "1.000,5", "1_0"):
        with pytest.raises(ValueError, match="not a number"):
            parse(level, invalid)


def test_an_alarm_is_acknowledged_from_the_list(lab, feed):
    alarms = shown(AlarmList(feed, LEAK))
    wait_for_text(alarms.status, "no alarms")
    lab.set(LEAK, True)
    until(alarms.table.topLevelItemCount, "it is listed")
    assert not alarms.button.isEnabled()
    alarms.table.setCurrentItem(alarms.table.topLevelItem(0))
    alarms.button.click()
    until(lambda: alarms.table.topLevelItem(0).text(2) == "acknowledged", "it is acknowledged")
    assert alarms.table.selectedItems() and alarms.alarms[0].acknowledged_by == "ann"


def test_control_button_requests_takes_loses_and_releases_the_lock(site, lab, feed):
    control = shown(ControlButton(feed, "furnace/rack", "tuning"))
    with labkeeper.connect(site.endpoints, actor="bob").control("furnace/rack", reason="mine"):
        wait_for_text(control.status, "bob has control: mine")
        for button_text in ("Ask for", "Take"):
            control.button.click()
            wait_for_text(control.button, button_text)
        assert lab.holders()[0].asked_by == "ann"
    control.button.click()
    wait_for_text(control.status, "you have control")
    site.cli("control", "break", "device/rack", "--reason", "leak", "--as", "cid")
    assert not lab.set(LEVEL, 0, check=False)
    wait_for_text(control.status, "cid")
    control.button.click()
    wait_for_text(control.button, "Give")
    control.deleteLater()
    until(lambda: not lab.holders(), "the lock is released with its button")
    control = shown(ControlButton(feed, "furnace/rack"))
    control.button.click()
    wait_for_text(control.button, "Give")
    feed.close()
    assert not lab.holders()


def test_trend_shows_history_and_live_values_with_a_break_while_offline(site, lab, feed):
    for value in (61, 62):
        lab.set(LEVEL, value)
        until(lambda value=value: value in set(lab.history(LEVEL).to_pandas().value), "it is recorded")
    trend, label, field = shown(Trend(feed, LEVEL, "1h")), shown(ValueLabel(feed, LEVEL)), shown(SetpointField(feed, LEVEL))

    def drawn():
        values = trend.curves[LEVEL].yData
        return [] if values is None else list(values)

    until(lambda: 61 in drawn() and trend.shades, "the history is drawn, with the gap before the site began")
    wait_for_text(label, "62 V")
    site.nodes["lab-a"].freeze()
    try:
        wait_for_text(label, "62 V (disconnected)")
        enter(field, "99")
        assert field.status.text() == "not sent: disconnected"
    finally:
        site.nodes["lab-a"].thaw()
    lab.set(LEVEL, 63)
    until(lambda: 63 in drawn(), "the live value is drawn")
    assert np.isnan(drawn()[drawn().index(62) : drawn().index(63)]).any()


def test_example_application_shows_values_and_runs_an_action(site, lab, feed, monkeypatch):
    window = shown(runpy.run_path(str(harness.ROOT / "python/examples/control_room.py"))["ControlRoom"](lab, ["**"]))
    for page in (0, window.tabs.count() - 1):
        window.tabs.setCurrentIndex(page)
        until(lambda: all("(" not in label.text() for label in window.tabs.currentWidget().findChildren(ValueLabel)), "all is good")
    monkeypatch.setattr(QMessageBox, "question", lambda *_: QMessageBox.StandardButton.Yes)
    next(button for button in window.findChildren(QPushButton) if button.text() == "Next sample").click()
    until(lambda: site.steps("wheel-1") == 1, "the wheel has turned")
    window.feed.close()


def test_docs_example_screen_shows_a_value(site, feed, monkeypatch, tmp_path):
    monkeypatch.setattr(QApplication, "exec", lambda *_: 0)
    names = run_page("docs/guides/qt.md", site, monkeypatch, tmp_path)
    wait_for_text(names["window"].findChild(ValueLabel), "degC")
    names["feed"].close()


def test_widgets_accept_tag_objects(feed, lab):
    rack = lab["furnace/rack"]
    rack.level.set(12, wait="verified")
    others = [SetpointField(feed, rack.level), Lamp(feed, rack.leak), Trend(feed, [rack.level]), Trend(feed, rack.level)]
    label, *_ = map(shown, [ValueLabel(feed, rack.level), *others])
    wait_for_text(label, "12 V")
