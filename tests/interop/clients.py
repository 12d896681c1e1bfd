"""Third-party EPICS clients behind one interface. A reading is a dict with value, severity, time,
unit, limits, precision and labels.
"""

import subprocess
import time

import epics
from caproto.threading.client import Context as CaprotoContext
from p4p.client.thread import Context, RemoteError

TIMEOUT = 20


class PutFailed(Exception):
    pass


def plain(value):
    if hasattr(value, "tolist"):
        value = value.tolist()
    return value.decode() if isinstance(value, bytes) else value


class Libca:
    """libca of EPICS base, through pyepics. It does not report a failed put, so `put` does not
    either.
    """

    protocol, reports_refusals = "ca", False

    def __init__(self):
        self._pvs = {}

    def pv(self, name):
        pv = self._pvs.get(name) or self._pvs.setdefault(name, epics.PV(name, auto_monitor=False))
        assert pv.wait_for_connection(TIMEOUT), name
        return pv

    def get(self, name):
        pv = self.pv(name)
        timed, control = (
            pv.get_with_metadata(form=form, use_monitor=False, timeout=TIMEOUT)
            for form in ("time", "ctrl")
        )
        limits = control.get("lower_ctrl_limit"), control.get("upper_ctrl_limit")
        properties = {
            "unit": control.get("units"),
            "precision": control.get("precision"),
            "labels": list(control.get("enum_strs") or []),
        }
        return properties | {
            "value": plain(timed["value"]),
            "severity": timed["severity"],
            "time": timed["timestamp"],
            "limits": limits,
        }

    def put(self, name, value, wait=True):
        self.pv(name).put(value, wait=wait, timeout=TIMEOUT)

    def monitor(self, name):
        updates = []

        def record(value, severity, posixseconds, nanoseconds, **_):
            updates.append(
                {"value": plain(value), "severity": severity, "time": (posixseconds, nanoseconds)}
            )

        self._pvs[name, len(self._pvs)] = epics.PV(
            name, callback=record, auto_monitor=True, form="time"
        )
        return updates

    def close(self):
        for pv in self._pvs.values():
            pv.disconnect()
        epics.ca.clear_cache()


class Caproto:
    protocol, reports_refusals = "ca", True

    def __init__(self):
        self._context, self._kept = CaprotoContext(), []

    def pv(self, name):
        (pv,) = self._context.get_pvs(name, timeout=TIMEOUT)
        pv.wait_for_connection()
        return pv

    def get(self, name):
        timed, control = (
            self.pv(name).read(data_type="time"),
            self.pv(name).read(data_type="control").metadata,
        )
        values = [plain(value) for value in timed.data]
        limits = (
            getattr(control, "lower_ctrl_limit", None),
            getattr(control, "upper_ctrl_limit", None),
        )
        return {
            "value": values[0] if self.pv(name).channel.native_data_count == 1 else values,
            "severity": timed.metadata.severity,
            "time": timed.metadata.timestamp,
            "limits": limits,
            "unit": plain(getattr(control, "units", None)),
            "precision": getattr(control, "precision", None),
            "labels": [plain(label) for label in getattr(control, "enum_strings", [])],
        }

    def put(self, name, value, wait=True):
        response = self.pv(name).write(
            [value], wait=wait, notify=wait, data_type="native" if not isinstance(value, str) else 0
        )
        if wait and not response.status.success:
            raise PutFailed(response.status.description)

    def monitor(self, name):
        updates = []

        def record(_, response):
            stamp = response.metadata.stamp
            updates.append(
                {
                    "value": plain(response.data[0]),
                    "severity": response.metadata.severity,
                    "time": (stamp.secondsSinceEpoch, stamp.nanoSeconds),
                }
            )

        self._kept += [record, subscription := self.pv(name).subscribe(data_type="time")]
        subscription.add_callback(record)
        return updates

    def close(self):
        self._context.disconnect()
        self._context.broadcaster.disconnect()


def from_pva(structure):
    fields = structure.todict()
    value, display, control = fields["value"], fields["display"], fields.get("control", {})
    is_enum = isinstance(value, dict)
    return {
        "value": value["index"] if is_enum else plain(value),
        "labels": value["choices"] if is_enum else [],
        "severity": fields["alarm"]["severity"],
        "message": fields["alarm"]["message"],
        "time": fields["timeStamp"]["secondsPastEpoch"] + fields["timeStamp"]["nanoseconds"] / 1e9,
        "limits": (control.get("limitLow"), control.get("limitHigh")),
        "unit": display.get("units"),
        "precision": display.get("precision"),
    }


class Pvxs:
    """pvxs, through p4p."""

    protocol, reports_refusals = "pva", True

    def __init__(self):
        self.context, self._kept = Context("pva", nt=False), []

    def get(self, name):
        return from_pva(self.context.get(name, timeout=TIMEOUT))

    def put(self, name, value, wait=True):
        try:
            self.context.put(name, value, wait=wait, timeout=TIMEOUT)
        except RemoteError as error:
            raise PutFailed(str(error)) from None

    def monitor(self, name, request=None):
        updates = []

        def record(value):
            updates.append(
                from_pva(value)
                | {"time": (value.timeStamp.secondsPastEpoch, value.timeStamp.nanoseconds)}
            )

        self._kept.append(self.context.monitor(name, record, request=request))
        return updates

    def close(self):
        for subscription in self._kept:
            subscription.close()
        self.context.close()


def tool(*arguments):
    """Runs a command line tool of EPICS base, and returns its exit status and output."""
    result = subprocess.run(
        list(map(str, arguments)),
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
        stdin=subprocess.DEVNULL,
    )
    return result.returncode, result.stdout + result.stderr


def is_recent(timestamp):
    return abs(time.time() - timestamp) < 60
