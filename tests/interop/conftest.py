"""Refuses to run outside a private network namespace, because the peers broadcast and use fixed
ports.
"""

from pathlib import Path

import pytest
from harness import ignore_host_fonts_and_locale

# Kernels with tunnel modules add their idle devices to each new namespace. A host always has a
# route.
if len(Path("/proc/net/route").read_text().splitlines()) > 1:
    pytest.exit("run these tests with `make interop` or scripts/interop.sh", 2)

ignore_host_fonts_and_locale()
