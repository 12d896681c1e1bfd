"""A user's terminal, for the tests of `labkeeper dev`."""

import contextlib
import os
import re
import subprocess
import sys

from harness import PROGRAM, until
from rigging import running


class Terminal:
    """Runs commands in the user's directory."""

    def __init__(self, folder):
        self.folder, self._log, self._seen = folder, folder.parent / "output", 0
        self.env = os.environ | {
            "LABKEEPER_PYTHON": sys.executable,
            "PYTHONPATH": str(folder.parent / "libraries"),
        }
        (folder.parent / "libraries").mkdir()

    def run(self, *arguments, status=0):
        result = subprocess.run(
            [PROGRAM, *map(str, arguments)],
            cwd=self.folder,
            env=self.env,
            capture_output=True,
            text=True,
        )
        assert result.returncode == status, result.stdout + result.stderr
        return result.stdout + result.stderr

    @contextlib.contextmanager
    def dev(self, *arguments):
        self._seen = 0
        with self._log.open("w") as log:
            options = {
                "cwd": self.folder,
                "env": self.env,
                "stdout": log,
                "stderr": log,
                "process_group": 0,
            }
            with running(PROGRAM, "dev", *arguments, **options) as self.process:
                try:
                    yield self.process
                finally:
                    print(self._log.read_text())

    def expect(self, pattern):
        """Waits for output after the previous match."""

        def search():
            has_exited = self.process.poll() is not None
            found = re.compile(pattern, re.DOTALL).search(self._log.read_text(), self._seen)
            assert found or not has_exited
            return found

        self._seen = until(search, f"it prints {pattern}").end()

    def save(self, name, text):
        """Saves like an editor that renames a new file over the old one."""
        (self.folder / f".{name}.tmp").write_text(text)
        (self.folder / f".{name}.tmp").replace(self.folder / name)
