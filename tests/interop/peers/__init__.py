"""Third-party servers with the same variables, so that one suite tests every driver.

`writes` counts the writes of `level`, and `pulses` counts the runs of `pulse`. The other variables are described in test_drivers.py.
"""

import os
import sys
from pathlib import Path

from harness import Process
from support import HEAD

from labkeeper.testing._cluster import release_ports

HERE = Path(__file__).parent
# The keys of each tag, apart from those that name its variable.
TAGS = {
    "level": 'type = "f64", access = "rw"',
    "writes": 'type = "i32"',
    "pulse": 'type = "bool", access = "w", action = true',
    "pulses": 'type = "i32"',
    "count": 'type = "i64", access = "rw"',
    "flag": 'type = "bool", access = "rw"',
    "mode": 'type = "u16", access = "rw", labels = { 0 = "off", 1 = "heat", 2 = "cool" }',
    "note": 'type = "string(100)", access = "rw"',
    "trace": 'type = "array(f64)"',
    "broken": 'type = "f64"',
    "missing": 'type = "f64"',
    "denied": 'type = "f64", access = "rw"',
}


class Peer(Process):
    """A server. It is a context manager that runs it."""

    driver = ""
    # The tags that only this protocol has, or that name their variable in another way.
    more_tags = ()
    secrets = None

    def __init__(self, directory):
        super().__init__(sys.executable, directory, dict(os.environ))

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()

    def keys(self):
        """Returns the device's keys that depend on the protocol."""
        return ""

    def site_toml(self, keys='poll = "100ms"', port=None, with_tags=True):
        text = f'{HEAD}[devices.dev]\nsegment = "hall"\ndriver = "{self.driver}"\naddress = "127.0.0.1:{port or self.port}"\n'
        tags = {name: f"{self.source(name)}, {rest}" for name, rest in TAGS.items()} | dict(self.more_tags)
        return f"{text}{self.keys()}\n{keys}\n" + "".join(f"tags.{name} = {{ {tag} }}\n" for name, tag in tags.items() if with_tags)


class Ioc(Peer):
    driver = "epics"
    more_tags = (
        ("third", 'pv = "T:trace", type = "f64", index = 2'),
        ("misfit", 'pv = "T:major", type = "i32"'),
        ("undefined", 'pv = "T:undefined", type = "f64"'),
        ("doubtful", 'pv = "T:doubtful", type = "f64"'),
        ("high", 'pv = "T:major", type = "f64"'),
    )

    def __init__(self, directory):
        super().__init__(directory)
        # A port is reserved by a UDP socket, and an IOC needs that port for searches.
        release_ports([self.port])
        self.env |= {"EPICS_CA_SERVER_PORT": str(self.port), "EPICS_CAS_SERVER_PORT": str(self.port)}
        self.env |= {"EPICS_CAS_AUTO_BEACON_ADDR_LIST": "NO", "EPICS_CAS_BEACON_ADDR_LIST": "127.0.0.1"}

    def source(self, name):
        return f'pv = "T:{name}"'

    def probe_arguments(self):
        return [f"epics://127.0.0.1:{self.port}", "T:level", "T:mode"]

    def import_arguments(self):
        (self.dir / "names.txt").write_text("".join(f"T:{name}\n" for name in TAGS))
        return ["--epics", self.dir / "names.txt"]


class BaseIoc(Ioc):
    """An IOC of EPICS base."""

    def __init__(self, directory, database=HERE / "ioc.db"):
        super().__init__(directory)
        self.arguments = [HERE / "base_ioc.py", database]


class CaprotoIoc(Ioc):
    def __init__(self, directory):
        super().__init__(directory)
        self.arguments = [HERE / "caproto_ioc.py"]
