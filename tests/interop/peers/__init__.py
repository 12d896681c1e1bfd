"""Third-party servers with the same variables, so that one suite tests every driver.

`writes` counts the writes of `level`, and `pulses` counts the runs of `pulse`. The other variables
are described in test_drivers.py.
"""

import hashlib
import json
import os
import ssl
import subprocess
import sys
from pathlib import Path

from harness import PROGRAM, Process
from support import HEAD, set_secret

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

    def __init__(self, directory, port=None):
        super().__init__(sys.executable, directory, dict(os.environ), port)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()

    def device_keys(self):
        """Returns the device's keys that depend on the protocol."""
        return ""

    def site_toml(self, keys='poll = "100ms"', port=None, with_tags=True):
        text = (
            f'{HEAD}[devices.dev]\nsegment = "hall"\ndriver = "{self.driver}"\n'
            f'address = "127.0.0.1:{port or self.port}"\n'
        )
        tags = {name: f"{self.source(name)}, {rest}" for name, rest in TAGS.items()} | dict(
            self.more_tags
        )
        return f"{text}{self.device_keys()}\n{keys}\n" + "".join(
            f"tags.{name} = {{ {tag} }}\n" for name, tag in tags.items() if with_tags
        )


class Ioc(Peer):
    driver = "epics"
    more_tags = (
        ("third", 'pv = "T:trace", type = "f64", index = 2'),
        ("misfit", 'pv = "T:major", type = "i32"'),
        ("undefined", 'pv = "T:undefined", type = "f64"'),
        ("doubtful", 'pv = "T:doubtful", type = "f64"'),
        ("high", 'pv = "T:major", type = "f64"'),
    )

    def __init__(self, directory, port=None):
        super().__init__(directory, port)
        # A port is reserved by a UDP socket, and an IOC needs that port for searches.
        release_ports([self.port])
        self.env |= {
            "EPICS_CA_SERVER_PORT": str(self.port),
            "EPICS_CAS_SERVER_PORT": str(self.port),
        }
        self.env |= {
            "EPICS_CAS_AUTO_BEACON_ADDR_LIST": "NO",
            "EPICS_CAS_BEACON_ADDR_LIST": "127.0.0.1",
        }

    def source(self, name):
        return f'pv = "T:{name}"'

    def probe_arguments(self):
        return [f"epics://127.0.0.1:{self.port}", "T:level", "T:mode"]

    def import_arguments(self):
        (self.dir / "names.txt").write_text("".join(f"T:{name}\n" for name in TAGS))
        return ["--epics", self.dir / "names.txt"]


class BaseIoc(Ioc):
    """An IOC of EPICS base."""

    def __init__(self, directory, database=HERE / "ioc.db", port=None):
        super().__init__(directory, port)
        self.arguments = [HERE / "base_ioc.py", database]


class CaprotoIoc(Ioc):
    def __init__(self, directory):
        super().__init__(directory)
        self.arguments = [HERE / "caproto_ioc.py"]


class MotorIoc(Ioc):
    """The simulated motor records of caproto. `sim:mtr1` moves between 0 and 10."""

    def __init__(self, directory):
        super().__init__(directory)
        self.arguments = [
            "-m",
            "caproto.ioc_examples.fake_motor_record",
            "--interfaces",
            "127.0.0.1",
        ]


class OpcUa(Peer):
    """A server that advertises an unknown host, refuses times in a write, and trusts only the
    certificate in its directory.
    """

    driver = "opcua"
    more_tags = (
        (
            "pulse",
            (
                'node = "nsu=urn:plc;s=T", method = "nsu=urn:plc;s=pulse", type = "bool", access = '
                '"w", action = true'
            ),
        ),
        ("third", 'node = "nsu=urn:plc;s=trace", type = "f64", index = 2'),
        ("misfit", 'node = "nsu=urn:plc;s=major", type = "i32"'),
        ("undefined", 'node = "nsu=urn:plc;s=undefined", type = "f64"'),
        ("doubtful", 'node = "nsu=urn:plc;s=doubtful", type = "f64"'),
    )

    def __init__(self, directory, **options):
        super().__init__(directory)
        subprocess.run(
            [PROGRAM, "device", "certificate", "--out", directory], check=True, capture_output=True
        )
        self.client_certificate = directory / "opcua-client.pem"
        files = {"directory": directory, "trusted": directory / "opcua-client.der"}
        files |= {"certificate": directory / "server.pem", "key": directory / "key.pem"}
        self.options = {
            "port": self.port,
            "namespaces": ["urn:plc"],
            "encrypts": True,
            "login": None,
            "sessions": 100,
            "more": 0,
        }
        self.options |= {name: str(file) for name, file in files.items()} | options
        self.renew_certificate()

    def renew_certificate(self):
        usage = (
            "keyUsage=digitalSignature,nonRepudiation,keyEncipherment,dataEncipherment,keyCertSign"
        )
        request = [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-subj",
            "/CN=plc",
            "-addext",
            usage,
        ]
        request += ["-addext", "subjectAltName=URI:urn:server,DNS:plc.invalid"]
        subprocess.run(
            [*request, "-keyout", self.options["key"], "-out", self.options["certificate"]],
            check=True,
            capture_output=True,
        )
        self.fingerprint = (
            "sha256:"
            + hashlib.sha256(
                ssl.PEM_cert_to_DER_cert((self.dir / "server.pem").read_text())
            ).hexdigest()
        )

    def start(self):
        self.arguments = [self.script, json.dumps(self.options)]
        super().start()

    def secrets(self, site):
        set_secret(site, "opcua-client", self.client_certificate.read_text())

    def device_keys(self):
        return (
            f'fingerprint = "{self.fingerprint}"'
            if self.options["encrypts"]
            else 'security = "none"'
        )

    def source(self, name):
        return f'node = "nsu=urn:plc;s={name}"'

    def probe_arguments(self):
        return [f"opcua://127.0.0.1:{self.port}", "--certificate", self.client_certificate]

    def import_arguments(self):
        return ["--opcua", "nsu=urn:plc;s=T", "--certificate", self.client_certificate]


class Asyncua(OpcUa):
    script = HERE / "asyncua_server.py"


class NodeOpcua(OpcUa):
    script = HERE / "node_opcua_server.cjs"

    def __init__(self, directory, **options):
        super().__init__(directory, **options)
        self.program = "node"


class Frappy(Peer):
    """A SECoP node with the modules of frappy_modules.py, and frappy's own simulated cryostat."""

    driver = "secop"
    more_tags = (
        ("pulse", 'command = "t:_pulse", type = "bool", access = "w", action = true'),
        ("third", 'parameter = "t:_trace", type = "f64", json = "/2"'),
        ("misfit", 'parameter = "t:_major", type = "i32"'),
    )

    def __init__(self, directory):
        super().__init__(directory)
        (directory / "cfg.py").write_text(
            f"Node('cryo.lab', 'A test node', 'tcp://{self.port}')\n"
            "Mod('t', 'frappy_modules.Variables', 'Variables of all types')\n"
            "Mod('magnet', 'frappy_modules.Magnet', 'A magnet')\n"
            "Mod('stage', 'frappy_modules.Stage', 'A stage')\n"
            "Mod('cryo', 'frappy_demo.cryo.Cryostat', 'A cryostat', T_start=10, target=10, "
            "looptime=0.1, maxpower=20, heater=4)\n"
        )
        self.env |= {f"FRAPPY_{name}DIR": str(directory) for name in ("CONF", "LOG", "PID")} | {
            "PYTHONPATH": str(HERE)
        }
        self.arguments = [
            Path(sys.executable).with_name("frappy-server"),
            "-c",
            directory / "cfg.py",
            "cryo",
        ]

    def device_keys(self):
        return 'equipment_id = "cryo.lab"'

    def source(self, name):
        return f'parameter = "t:_{name}"'

    def probe_arguments(self):
        return [f"secop://127.0.0.1:{self.port}"]

    def import_arguments(self):
        return ["--secop", "t"]
