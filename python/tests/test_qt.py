"""The widgets against a real node, offscreen, with the binding that QT_API names."""

import os
import random
import runpy
import subprocess
import sys
import threading
from dataclasses import replace

import harness
import numpy as np
import pytest
import qtpy
from conftest import LAB, LONG_LEASE, settled
from doc_pages import run_page
from qtpy.QtCore import QEvent, Qt
from qtpy.QtTest import QTest
from qtpy.QtWidgets import QApplication, QWidget

import labkeeper
from labkeeper.qt import (
    ActionButton,
    AlarmList,
    Choice,
    ControlButton,
    Curve,
    Feed,
    Lamp,
    SetpointField,
    Switch,
    Trend,
    ValueLabel,
)
from labkeeper.qt._plot import log_ticks
from labkeeper.qt.alarms import COLOURS, advice, message
from labkeeper.qt.curve import INTERVALS, reduce
from labkeeper.qt.values import parse

LEVEL, LEAK = "furnace/rack/level", "furnace/rack/leak"
MODE, OUTPUT, VENT = (
    "furnace/rack/mode",
    "furnace/psu-1/output_enabled",
    "vacuum/stand-1/vent_valve",
)


@pytest.fixture(scope="session")
def app():
    assert os.environ["QT_API"] == qtpy.API_NAME.lower(), "the binding named in QT_API is missing"
    return QApplication.instance() or QApplication([])


@pytest.fixture
def feed(app, lab, monkeypatch):
    raised = []
    monkeypatch.setattr(
        sys, "excepthook", lambda *error: (raised.append(error), sys.__excepthook__(*error))
    )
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
    label, hidden, deleted = (
        shown(ValueLabel(feed, LEVEL, ".2f")),
        ValueLabel(feed, LEVEL),
        shown(ValueLabel(feed, LEVEL)),
    )
    deleted.deleteLater()
    lab.set(LEVEL, 1.5)
    wait_for_text(label, "1.50 V")
    assert (
        not label.styleSheet()
        and "1.5" not in hidden.text()
        and label.textFormat() == Qt.TextFormat.PlainText
    )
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
    assert [
        (outcome.state, outcome.value) for outcome in until(lambda: outcomes, "it is done")
    ] == [("verified", 12.5)]
    wait_for_text(field.status, "verified")
    for typed, expected_error in (
        ("5000", "1000"),
        ("warm", "not a number"),
        ("1,250", "write 1250 or 1.250"),
    ):
        enter(field, typed)
        wait_for_text(field.status, expected_error)
    assert lab.get(LEVEL).setpoint.revision == outcomes[0].revision
    picky = shown(SetpointField(feed, "furnace/rack/picky"))
    wait_for_text(picky.edit, "0")
    site.fault("rack", "clamp:15")
    enter(picky, "20")
    wait_for_text(picky.status, "wanted 20, got 15")


def test_command_to_a_write_only_tag_finishes_when_it_is_written(lab, feed):
    field, outcomes = shown(SetpointField(feed, "furnace/rack/blind")), []
    field.finished.connect(outcomes.append)
    until(lambda: feed.reading("furnace/rack/blind") is not None, "the tag is known")
    enter(field, "3")
    assert [outcome.state for outcome in until(lambda: outcomes, "it is done")] == ["written"]
    wait_for_text(field.status, "written")


def test_user_input_is_parsed_exactly_or_rejected(lab):
    level, rng = lab.get(LEVEL), random.Random(1)
    for _ in range(500):
        number = rng.uniform(-1, 1) * 10 ** rng.randint(-20, 20)
        assert (
            parse(level, repr(number).replace(".", rng.choice(".,")) + rng.choice(["", " V"]))
            == number
        )
    assert (
        parse(lab.get(LEAK), "ON"),
        parse(lab.get("furnace/rack/mode"), "Busy"),
        parse(lab.get("furnace/rack/note"), "07"),
    ) == (
        1,
        1,
        "07",
    )
    for invalid in ("", "5 mV", "nan", "1.000,5", "1_0"):
        with pytest.raises(ValueError, match="not a number"):
            parse(level, invalid)


def test_an_alarm_is_acknowledged_from_the_list(lab, feed):
    alarms = shown(AlarmList(feed, LEAK))
    wait_for_text(alarms.status, f"no alarms whose names start with {LEAK!r}")
    lab.set(LEAK, True)
    until(alarms.table.topLevelItemCount, "it is listed")
    assert (
        not alarms.button.isEnabled()
        and alarms.table.topLevelItem(0).background(0).color().name() == COLOURS["high"][0]
    )
    alarms.table.setCurrentItem(alarms.table.topLevelItem(0))
    alarms.button.click()
    until(lambda: alarms.table.topLevelItem(0).text(2) == "acknowledged", "it is acknowledged")
    assert alarms.table.selectedItems() and alarms.alarms[0].acknowledged_by == "ann"
    lost = replace(alarms.alarms[0], text="lab-c is not responding", guidance="Call the operator.")
    assert (message(lost), advice(lost)) == ("lab-c is not responding", "Call the operator.")
    assert "may have ended" in advice(replace(lost, chattering=True))
    back = replace(lost, state="returned", active=False, acknowledged=False)
    assert (message(back), advice(back)) == (
        "Ended: lab-c is not responding",
        "Acknowledge the alarm.",
    )
    assert advice(replace(back, state="latched")) == "Reset the alarm."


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
    assert control.button.text() == "Take control"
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
        until(
            lambda value=value: value in set(lab.history(LEVEL).to_pandas().value), "it is recorded"
        )
    label, field = shown(ValueLabel(feed, LEVEL)), shown(SetpointField(feed, LEVEL))
    # The feed must connect first. Otherwise the trend may reload its history at the end of the
    # freeze, which replaces the live samples.
    wait_for_text(label, "62 V")
    trend = shown(Trend(feed, LEVEL, "1h"))

    def drawn():
        values = trend.curves[LEVEL].yData
        return [] if values is None else list(values)

    until(
        lambda: 61 in drawn() and trend.shades,
        "the history is drawn, with the gap before the site began",
    )
    lamp, alarms, lock = (
        shown(Lamp(feed, LEVEL)),
        shown(AlarmList(feed)),
        shown(ControlButton(feed, "furnace/rack")),
    )
    controls = [
        shown(Switch(feed, OUTPUT)),
        shown(Choice(feed, MODE)),
        shown(ActionButton(feed, "vacuum/wheel-1/step")),
    ]
    until(lambda: lamp.state and alarms.table.isEnabled(), "the other widgets are live")
    site.nodes["lab-a"].freeze()
    try:
        wait_for_text(label, "62 V (disconnected)")
        for text in (
            lamp.label,
            trend.legend,
            lock.status,
            *(control.status for control in controls),
        ):
            wait_for_text(text, "disconnected")
        assert lamp.state is None and not alarms.table.isEnabled()
        controls[0].on_button.click()
        assert (
            controls[0].status.text() == "not sent: disconnected"
            and not controls[0].on_button.isChecked()
        )
        enter(field, "99")
        assert field.status.text() == "not sent: disconnected"
    finally:
        site.nodes["lab-a"].thaw()
    lab.set(LEVEL, 63)
    until(lambda: 63 in drawn(), "the live value is drawn")
    assert np.isnan(drawn()[drawn().index(62) : drawn().index(63)]).any()


def test_values_are_marked_while_a_restart_of_the_watch_hangs(lab, feed, monkeypatch):
    label, released = shown(ValueLabel(feed, LEVEL)), threading.Event()
    wait_for_text(label, " V")
    watch = lab.watch
    monkeypatch.setattr(
        lab, "watch", lambda *arguments, **more: released.wait() and watch(*arguments, **more)
    )
    monkeypatch.setattr(labkeeper.qt.feed, "RESTART_MAX_S", 0)
    lamp = shown(Lamp(feed, LEAK))
    try:
        wait_for_text(label, "(disconnected)")
    finally:
        released.set()
    until(lambda: lamp.state is not None and "(" not in label.text(), "the new watch runs")


def test_log_trend_omits_values_that_are_not_positive_and_says_so(lab, feed):
    trend = shown(Trend(feed, LEVEL, log=True))
    for value in (1e-6, 0, -5, 100):
        lab.set(LEVEL, value)
        until(
            lambda value=value: (
                (reading := feed.reading(LEVEL)) is not None and reading.value == value
            ),
            "the value arrives",
        )

    def exponents():
        values = trend.curves[LEVEL].getData()[1]
        return [] if values is None else list(values)

    until(lambda: 2 in exponents(), "the last value is drawn")
    between = exponents()[exponents().index(-6) : exponents().index(2)]
    assert (
        np.isnan(between).any()
        and not np.isinf(between).any()
        and "not shown" in trend.legend.text()
    )
    assert not trend.legend.geometry().intersects(trend.plot.geometry())
    trend.legend.linkActivated.emit(LEVEL)
    assert not trend.curves[LEVEL].isVisible()


def test_log_axis_has_a_few_ticks_for_any_range():
    rng = random.Random(1)
    for _ in range(2000):
        low = rng.uniform(-100, 100)
        high = low + 10 ** rng.uniform(-6, 2)
        ticks = log_ticks(low, high)
        assert 2 <= len(ticks) <= 11 and all(low - 1e-9 <= tick <= high + 1e-9 for tick in ticks), (
            low,
            high,
        )


def test_curve_fetches_arrays_outside_the_gui_thread(optics, feed, monkeypatch):
    lab, threads = labkeeper.connect(optics.endpoints, timeout=60), set()
    execute = lab._execute
    monkeypatch.setattr(
        lab, "_execute", lambda plan: (threads.add(threading.current_thread()), execute(plan))[1]
    )
    optics_feed = Feed(lab)
    curve, image = (
        shown(Curve(optics_feed, "hall/spec/spectrum")),
        shown(Curve(optics_feed, "hall/spec/image")),
    )
    try:
        wait_for_text(curve.legend, "not yet read")
        curve.measure()
        image.measure()
        until(lambda: list(curve.y_values) == [1, 20, 30], "the measured array is shown")
        assert (
            list(curve.plot.listDataItems()[0].xData) == [400, 500, 600]
            and curve.plot.getAxis("bottom").labelText == "wavelengths (nm)"
        )
        labkeeper.connect(optics.endpoints, timeout=60).measure("hall/spec/spectrum")
        until(
            lambda: list(curve.plot.listDataItems()[0].yData) == [2, 20, 30],
            "the array of another client is drawn",
        )
        wait_for_text(image.status, "one dimension")
        assert threads and threading.main_thread() not in threads
    finally:
        optics_feed.close()
    assert (
        "disconnected" in curve.legend.text()
        and curve.plot.listDataItems()[0].opts["pen"].color().name() == "#808080"
    )


def test_trace_that_was_measured_on_request_does_not_become_stale(optics, feed):
    with labkeeper.connect(optics.endpoints, timeout=60) as lab:
        lab.measure("hall/spec/spectrum")
        optics_feed = Feed(lab)
        until(
            lambda: lab.read("hall/spec/spectrum").quality == "uncertain:stale",
            "the measurement is old",
        )
        curve = shown(Curve(optics_feed, "hall/spec/spectrum"))
        try:
            until(lambda: len(curve.y_values), "the old measurement is shown")
            wait_for_text(curve.legend, "counts, measured 20")
            assert curve.plot.listDataItems()[0].opts["pen"].color().name() != "#808080"
        finally:
            optics_feed.close()


def test_action_button_shows_the_progress_and_stops_the_action(optics, feed):
    with labkeeper.connect(optics.endpoints, timeout=60) as lab:
        optics_feed, outcomes = Feed(lab), []
        button = shown(ActionButton(optics_feed, "hall/spec/scan"))
        button.finished.connect(outcomes.append)
        try:
            until(lambda: optics_feed.reading(button.tag) is not None, "the button is live")
            assert button.stop_button.isHidden()
            button.button.click()
            wait_for_text(button.status, "line ")
            button.stop_button.click()
            until(lambda: outcomes, "the action has ended")
            assert (outcomes[0].state, button.status.text(), button.stop_button.isHidden()) == (
                "cancelled",
                "cancelled",
                True,
            )
        finally:
            optics_feed.close()


def test_trend_has_an_axis_for_each_unit(lab, feed):
    lab.set(LEVEL, 900, wait="verified")
    water = "cryo/chiller-1/outlet_temperature"
    trend = shown(Trend(feed, [LEVEL, water, "furnace/psu-1/voltage"]))
    until(lambda: list(trend.axes) == ["V", "degC"], "both axes are shown")
    until(
        lambda: trend.axes["V"].range[1] >= 900 and 1 < trend.axes["degC"].range[1] < 100,
        "each axis has the range of its curves",
    )
    assert trend.curves[water].getViewBox() is trend.axes["degC"].linkedView()
    trend.tags = water
    until(lambda: list(trend.axes) == ["degC"], "one axis is left")
    assert trend.plot.listDataItems() == [trend.curves[water]]


def test_reduced_curve_keeps_its_peaks_and_shows_details_when_zoomed():
    x, y = np.arange(1_000_000), np.zeros(1_000_000)
    y[[123_456, 123_457, 999_999]] = 7, np.nan, -3
    _, whole = reduce(x, y)
    assert (len(whole), whole.max(), whole.min()) == (2 * INTERVALS, 7, -3)
    assert list(reduce(x, y, (123_455, 123_456))[0]) == [123_454, 123_455, 123_456, 123_457]


def test_switch_lamp_and_choice_show_the_reading_a_refusal_and_bad_quality(site, lab, feed):
    lab.set(LEAK, False, wait="verified")
    switch, lamp, choice = (
        shown(Switch(feed, LEAK)),
        shown(Lamp(feed, LEAK, on_text="wet")),
        shown(Choice(feed, MODE)),
    )
    until(
        lambda: switch.off_button.isChecked() and lamp.state is False and choice.menu.actions(),
        "all show their tag",
    )
    with labkeeper.connect(site.endpoints, actor="bob").control("furnace/rack"):
        switch.on_button.click()
        choice.menu.actions()[1].trigger()
        assert not switch.on_button.isChecked()
        for control in (switch, choice):
            wait_for_text(control.status, "bob")
    assert choice.button.text() == "idle"
    switch.on_button.click()
    choice.menu.actions()[1].trigger()
    until(
        lambda: switch.on_button.isChecked() and not switch.off_button.isChecked() and lamp.state,
        "it is on",
    )
    wait_for_text(choice.button, "busy")
    site.fault("rack", "exception:4")
    for text in (switch.status, choice.status, lamp.label):
        wait_for_text(text, "device error")
    assert (lamp.state, lamp.label.text()) == (None, "wet (device error)")
    off, on = (
        button.grab().toImage().pixelColor(3, 3).lightness()
        for button in (switch.off_button, switch.on_button)
    )
    assert off - on > 50, "the last reading is still the filled button"


def test_switch_refuses_a_tag_with_a_unit(lab, feed):
    tag = "furnace/psu-1/voltage_setpoint"
    lab.set(tag, 3, wait="verified")
    switch = shown(Switch(feed, tag))
    until(switch.on_button.isChecked, "the tag is shown")
    switch.on_button.click()
    wait_for_text(switch.status, "cannot set a value in V")
    assert lab.read(tag).setpoint.value == 3


def test_selected_tag_is_written_only_after_the_confirmation(site, lab, feed):
    switch = shown(Switch(feed, VENT, on_text="open"))
    until(switch.off_button.isChecked, "the valve is shown")
    switch.on_button.click()
    dialog = until(lambda: switch.dialog, "the dialog opens")
    assert dialog.question.text() == f"Set {VENT} to open?"
    QTest.keyClick(dialog, Qt.Key.Key_Return)
    assert switch.dialog is None
    until(lambda: "deselected" in site.cli("audit", "ls"), "the selection is released")
    assert lab.read(VENT).setpoint is None
    switch.on_button.click()
    until(lambda: switch.dialog, "the dialog opens").confirm_button.click()
    until(switch.on_button.isChecked, "the valve is open")


def test_two_person_tag_needs_the_password_of_a_second_user(app, tmp_path, monkeypatch):
    text = LAB + (
        'kicker = { register = "holding:30", type = "u16", access = "rw", select = "2m", '
        "two_person = true }\n"
    )
    with harness.Site(
        tmp_path, harness.on_free_ports(text), nodes=1, node_toml=LONG_LEASE, closed=True
    ) as site:
        add_bob = [harness.PROGRAM, "user", "add", "bob", "operator"]
        subprocess.run(
            add_bob,
            env=site.env,
            input="a long password",
            text=True,
            check=True,
            capture_output=True,
        )
        monkeypatch.setenv("LABKEEPER_CREDENTIALS", site.env["LABKEEPER_CREDENTIALS"])
        feed, outcomes = Feed(settled(site)), []
        try:
            field = shown(SetpointField(feed, "furnace/rack/kicker"))
            field.finished.connect(outcomes.append)
            wait_for_text(field.edit, "0")
            enter(field, "7")
            dialog = until(lambda: field.dialog, "the dialog opens")
            dialog.name.setText("bob")
            for password, expected in (
                ("a wrong password", "password"),
                ("a long password", "bob has countersigned"),
            ):
                assert not dialog.confirm_button.isEnabled()
                dialog.password.setText(password)
                dialog.countersign_button.click()
                wait_for_text(dialog.countersign_status, expected)
            dialog.confirm_button.click()
            [outcome] = until(lambda: outcomes, "the command ends")
            assert (outcome.state, outcome.value, outcome.actor) == ("verified", 7, "ann")
        finally:
            feed.close()


def test_field_stops_its_ramp(lab, feed):
    field = shown(SetpointField(feed, "cryo/magnet-1/current_setpoint"))
    wait_for_text(field.edit, "0")
    enter(field, "100")
    until(field.stop_button.isVisible, "the ramp has started")
    field.stop_button.click()
    until(
        lambda: not field.stop_button.isVisible() and field.edit.text() != "100",
        "the field shows where the ramp has stopped",
    )
    assert lab.read(field.tag).ramp.state == "stopped"


def test_widgets_are_promoted_in_a_designer_form(lab, feed, tmp_path):
    properties = {
        "ValueLabel": {"tag": LEVEL, "format": ".3f"},
        "Lamp": {"tag": "furnace/furnace-1/door_closed", "on_text": "shut"},
        "Trend": {"tags": f"{LEVEL}, {MODE}", "span": "1min"},
        "ControlButton": {"scope": "furnace/rack"},
        "AlarmList": {"prefix": "furnace/"},
    }
    names = [name for name in labkeeper.qt.__all__ if name != "Feed"]
    widgets = classes = ""
    for name in names:
        texts = properties.get(name, {"tag": MODE}).items()
        settings = "".join(
            f'<property name="{key}" stdset="0"><string>{text}</string></property>'
            for key, text in texts
        )
        widgets += f'<item><widget class="{name}" name="the{name}">{settings}</widget></item>'
        classes += (
            f"<customwidget><class>{name}</class><extends>QWidget</extends><header>labkeeper.qt</"
            "header></customwidget>"
        )
    form = tmp_path / "form.ui"
    form.write_text(
        '<ui version="4.0"><class>Form</class><widget class="QWidget" name="Form"><layout '
        'class="QVBoxLayout" name="column">'
        f"{widgets}</layout></widget><customwidgets>{classes}</customwidgets></ui>"
    )
    compiler = os.path.join(
        os.path.dirname(sys.executable), "pyside6-uic" if qtpy.PYSIDE6 else "pyuic6"
    )
    exec(subprocess.check_output([compiler, form], text=True), generated := {})
    window, ui = QWidget(), generated["Ui_Form"]()
    ui.setupUi(window)
    window.show()
    lab.set(LEVEL, 4)
    wait_for_text(ui.theValueLabel, "4.000 V")
    wait_for_text(ui.theLamp.label, "shut")
    assert list(ui.theTrend.curves) == [LEVEL, MODE] and (
        ui.theSwitch.tag,
        ui.theControlButton.scope,
    ) == (MODE, "device/rack")
    ui.theValueLabel.tag = "furnace/furnace-1/door_closed"
    until(lambda: ui.theValueLabel.text() == "closed", "the label shows its new tag")
    other = Feed(lab)
    with pytest.raises(RuntimeError, match="several feeds"):
        Lamp()
    other.close()


def test_example_application_shows_values_and_runs_an_action(site, lab, feed):
    window = shown(
        runpy.run_path(str(harness.ROOT / "python/examples/control_room.py"))["ControlRoom"](
            lab, ["**"]
        )
    )
    for page in (1, 0):
        window.tabs.setCurrentIndex(page)
        QApplication.processEvents()
        labels = [
            label
            for label in window.findChildren(ValueLabel)
            if not label.visibleRegion().isEmpty()
        ]
        until(
            lambda labels=labels: labels and all("(" not in label.text() for label in labels),
            "all is good",
        )
    action = next(
        action for action in window.findChildren(ActionButton) if action.text == "Next sample"
    )
    action.button.click()
    assert not action.button.isEnabled()
    until(lambda: action.dialog, "the dialog opens").confirm_button.click()
    wait_for_text(action.status, "done")
    assert site.steps("wheel-1") == 1
    window.feed.close()


def test_docs_example_screen_shows_a_value(site, feed, monkeypatch, tmp_path):
    monkeypatch.setattr(QApplication, "exec", lambda *_: 0)
    names = run_page("docs/guides/qt.md", site, monkeypatch, tmp_path)
    wait_for_text(names["window"].findChild(ValueLabel), "degC")
    names["feed"].close()


def test_widgets_accept_tag_objects(feed, lab):
    rack = lab["furnace/rack"]
    rack.level.set(12, wait="verified")
    others = [
        SetpointField(feed, rack.level),
        Lamp(feed, rack.leak),
        Trend(feed, [rack.level]),
        Trend(feed, rack.level),
    ]
    label, *_ = map(shown, [ValueLabel(feed, rack.level), *others])
    wait_for_text(label, "12 V")
