"""An operator screen for the lab of `labkeeper demo`. A second tab lists all tags of any site, with
a widget that suits each tag.

pip install 'labkeeper[qt]' PySide6
python control_room.py ['cryo/**' ...]
"""

import sys
from itertools import groupby

from qtpy.QtCore import Qt
from qtpy.QtWidgets import (
    QApplication,
    QFrame,
    QGridLayout,
    QHBoxLayout,
    QLabel,
    QMainWindow,
    QScrollArea,
    QSplitter,
    QTabWidget,
    QVBoxLayout,
    QWidget,
)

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

CHILLER, MAGNET = "cryo/chiller-1", "cryo/magnet-1"
FURNACE, SUPPLY = "furnace/furnace-1", "furnace/psu-1"
STAND, GAS, WHEEL = "vacuum/stand-1", "vacuum/gas-1", "vacuum/wheel-1"
ACTIONS = {f"{WHEEL}/step"}
RED, AMBER = "#d93a3a", "#e69f00"
ROW_HEIGHT, PLOT_HEIGHT = 24, 280
STYLE = """
Panel { background: palette(base); border: 1px solid palette(mid); border-radius: 6px }
#title { font-size: 13pt; font-weight: bold }
#section { color: #707780; font-weight: bold; margin-top: 6px }
#headline { font-size: 14pt }
#banner { background: #c62828; color: white; font-weight: bold; padding: 6px }
"""


def label(text: str, style: str = "") -> QLabel:
    widget = QLabel(text)
    widget.setObjectName(style)
    widget.setIndent(0)
    return widget


class Panel(QFrame):
    """A titled box with a control lock. Each of its rows has a caption, a reading and a control."""

    def __init__(self, feed: Feed, title: str, scope: str) -> None:
        super().__init__()
        self.feed, self.grid, self.column = feed, QGridLayout(), QVBoxLayout(self)
        header = QHBoxLayout()
        header.addWidget(label(title, "title"))
        header.addSpacing(12)
        header.addWidget(ControlButton(feed, scope, "control room"), 1)
        self.grid.setColumnMinimumWidth(1, 96)
        self.grid.setColumnStretch(2, 1)
        self.grid.setVerticalSpacing(4)
        self.grid.setHorizontalSpacing(12)
        self.column.setContentsMargins(14, 10, 14, 10)
        self.column.addLayout(header)
        self.column.addLayout(self.grid)

    def headlines(self, format: str, tags: dict[str, str]) -> None:
        grid = QGridLayout()
        grid.setVerticalSpacing(0)
        for column, (caption, tag) in enumerate(tags.items()):
            value = ValueLabel(self.feed, tag, format)
            value.setObjectName("headline")
            value.setWordWrap(True)
            grid.addWidget(label(caption, "section"), 0, column)
            grid.addWidget(value, 1, column)
            grid.setColumnStretch(column, 1)
        self.column.insertLayout(1, grid)

    def trend(self, tags: list[str], *, log: bool = False) -> None:
        trend = Trend(self.feed, tags, "10min", log=log)
        trend.setFixedHeight(PLOT_HEIGHT)
        self.column.insertWidget(2, trend)
        self.column.addStretch()

    def section(self, title: str) -> None:
        self.grid.addWidget(label(title, "section"), self.grid.rowCount(), 0, 1, 3)

    def row(
        self, caption: str, reading: QWidget | None = None, control: QWidget | None = None
    ) -> None:
        row = self.grid.rowCount()
        caption_label = label(caption)
        caption_label.setMinimumHeight(ROW_HEIGHT)
        self.grid.addWidget(caption_label, row, 0, Qt.AlignmentFlag.AlignTop)
        if isinstance(reading, ValueLabel | Lamp):
            # The reason for a bad quality goes on a second line, so that it does not widen the
            # panel.
            (reading.label if isinstance(reading, Lamp) else reading).setWordWrap(True)
        if reading is not None:
            reading.setMinimumHeight(PLOT_HEIGHT if isinstance(reading, Curve) else ROW_HEIGHT)
            self.grid.addWidget(
                reading, row, 1, 1, 2 if control is None else 1, Qt.AlignmentFlag.AlignTop
            )
        if control is not None:
            self.grid.addWidget(control, row, 2)

    def setpoint(self, caption: str, measured: str, format: str, setpoint: str) -> None:
        self.row(
            caption, ValueLabel(self.feed, measured, format), SetpointField(self.feed, setpoint)
        )


def cryostat(feed: Feed) -> Panel:
    panel = Panel(feed, "Cryostat", "group/cryostat")
    water = {
        "Water out": f"{CHILLER}/outlet_temperature",
        "Water back": f"{CHILLER}/return_temperature",
    }
    panel.headlines(".2f", water | {"Magnet": f"{MAGNET}/current"})
    panel.trend(list(water.values()))
    panel.section("Chiller")
    panel.row(
        "Compressor", ValueLabel(feed, f"{CHILLER}/power", ".2f"), Switch(feed, f"{CHILLER}/run")
    )
    panel.setpoint(
        "Temperature", f"{CHILLER}/outlet_temperature", ".2f", f"{CHILLER}/temperature_setpoint"
    )
    panel.setpoint("Flow", f"{CHILLER}/flow", ".1f", f"{CHILLER}/flow_setpoint")
    panel.row("Pressure", ValueLabel(feed, f"{CHILLER}/pump_pressure", ".2f"))
    panel.row(
        "Regulation",
        Lamp(
            feed,
            f"{CHILLER}/at_setpoint",
            on_text="at setpoint",
            off_text="not at setpoint",
            off_colour=AMBER,
        ),
    )
    panel.row(
        "Flow switch",
        Lamp(feed, f"{CHILLER}/low_flow", on_text="low flow", off_text="normal", on_colour=RED),
    )
    panel.section("Magnet")
    panel.setpoint("Current", f"{MAGNET}/current", ".2f", f"{MAGNET}/current_setpoint")
    return panel


def furnace(feed: Feed) -> Panel:
    panel = Panel(feed, "Furnace", "segment/furnace")
    zones = {"Front": f"{FURNACE}/zone1", "Middle": f"{FURNACE}/zone2", "Back": f"{FURNACE}/zone3"}
    panel.headlines(".1f", {caption: f"{zone}_temperature" for caption, zone in zones.items()})
    panel.trend([f"{zone}_temperature" for zone in zones.values()])
    panel.section("Heating")
    door = Lamp(
        feed, f"{FURNACE}/door_closed", on_text="door closed", off_text="door open", off_colour=RED
    )
    panel.row("Heaters", door, Switch(feed, f"{FURNACE}/heaters_enabled"))
    for caption, zone in zones.items():
        panel.setpoint(f"{caption} zone", f"{zone}_output", ".0f", f"{zone}_setpoint")
    panel.row("Ramp rate", None, SetpointField(feed, f"{FURNACE}/ramp"))
    panel.row("Cabinet", ValueLabel(feed, f"{FURNACE}/cabinet_temperature", ".1f"))
    panel.section("Sample bias")
    panel.setpoint("Voltage", f"{SUPPLY}/voltage", ".2f", f"{SUPPLY}/voltage_setpoint")
    panel.row("Output", None, Switch(feed, f"{SUPPLY}/output_enabled"))
    return panel


def vacuum(feed: Feed) -> Panel:
    panel = Panel(feed, "Vacuum", "segment/vacuum")
    gauges = {
        "Pirani gauge": f"{STAND}/gauge_low",
        "Ion gauge": f"{STAND}/gauge_high",
        "Foreline": f"{STAND}/foreline_pressure",
    }
    panel.headlines(".1e", gauges)
    panel.trend(list(gauges.values()), log=True)
    panel.section("Pumps and valves")
    panel.row("Roughing pump", None, Switch(feed, f"{STAND}/roughing_pump"))
    panel.row(
        "Turbo pump", ValueLabel(feed, f"{STAND}/turbo_speed"), Switch(feed, f"{STAND}/turbo_pump")
    )
    for valve in ("bypass", "backing", "gate", "vent"):
        panel.row(
            f"{valve.capitalize()} valve",
            None,
            Switch(feed, f"{STAND}/{valve}_valve", on_text="open", off_text="closed"),
        )
    panel.section("Sample")
    panel.setpoint("Argon", f"{GAS}/argon_flow", ".0f", f"{GAS}/argon_setpoint")
    panel.row(
        "Wheel steps",
        ValueLabel(feed, f"{WHEEL}/steps"),
        ActionButton(feed, f"{WHEEL}/step", "Next sample", confirm=True),
    )
    return panel


def device_panel(feed: Feed, device: str, readings: list[labkeeper.Reading]) -> Panel:
    """Chooses the widgets from the type and access of each tag."""
    panel = Panel(feed, device, device)
    for reading in readings:
        tag, caption = reading.tag, reading.tag.rpartition("/")[2].replace("_", " ")
        display = Curve if reading.is_array else Lamp if reading.type == "bool" else ValueLabel
        control = (
            ActionButton
            if tag in ACTIONS
            else Switch
            if reading.type == "bool"
            else Choice
            if reading.labels
            else SetpointField
        )
        panel.row(
            caption,
            None if reading.access == "write" else display(feed, tag),
            None if reading.access == "read" else control(feed, tag),
        )
    panel.column.addStretch()
    return panel


def page(panels: list[Panel]) -> QScrollArea:
    content, scroll = QWidget(), QScrollArea()
    grid = QGridLayout(content)
    for number, panel in enumerate(panels):
        grid.addWidget(panel, number // 3, number % 3)
        grid.setColumnStretch(number % 3, 1)
    scroll.setWidget(content)
    scroll.setWidgetResizable(True)
    scroll.setFrameShape(QFrame.Shape.NoFrame)
    return scroll


class ControlRoom(QMainWindow):
    def __init__(self, lab: labkeeper.Lab, globs: list[str]) -> None:
        super().__init__()
        self.feed, self.tabs, self.banner = (
            Feed(lab, parent=self),
            QTabWidget(),
            label("", "banner"),
        )
        self.banner.setTextFormat(Qt.TextFormat.PlainText)
        self.banner.setWordWrap(True)
        by_device = groupby(
            lab.read_all(globs).values(), lambda reading: reading.tag.rpartition("/")[0]
        )
        devices = {device: list(readings) for device, readings in by_device}
        if overview := [
            build(self.feed)
            for device, build in ((CHILLER, cryostat), (FURNACE, furnace), (STAND, vacuum))
            if device in devices
        ]:
            self.tabs.addTab(page(overview), "Overview")
        self.tabs.addTab(
            page(
                [device_panel(self.feed, device, readings) for device, readings in devices.items()]
            ),
            "All tags",
        )
        splitter = QSplitter(Qt.Orientation.Vertical)
        splitter.addWidget(self.banner)
        splitter.addWidget(self.tabs)
        splitter.addWidget(AlarmList(self.feed))
        splitter.setSizes([30, 760, 140])
        splitter.setContentsMargins(8, 8, 8, 4)
        self.setCentralWidget(splitter)
        self.banner.hide()
        self.feed.troubleChanged.connect(self.show_trouble)
        self.setStyleSheet(STYLE)
        self.setWindowTitle("Control room")
        self.resize(1600, 920)

    def show_trouble(self, trouble: str) -> None:
        self.banner.setText(f"The values are not live: {trouble}")
        self.banner.setVisible(bool(trouble))


if __name__ == "__main__":
    app = QApplication(sys.argv)
    try:
        window = ControlRoom(labkeeper.connect(), sys.argv[1:] or ["**"])
    except labkeeper.LabError as error:
        sys.exit(str(error))
    window.show()
    app.exec()
