"""One sweep with p4p. Usage: p4p_sweep.py POINTS measure|get. Prints the seconds that it took and
the number of stale points, as JSON.
"""

import json
import sys
import time

from p4p.client.thread import Context

points, reads_again = int(sys.argv[1]), sys.argv[2] == "measure"


def is_stale(context: Context, value: int) -> bool:
    context.put("LAB:SET", value, wait=True, timeout=10)
    if reads_again:
        context.put("LAB:READ", 1, wait=True, timeout=10)
    return context.get("LAB:MEASURED", timeout=10) != value


with Context("pva", conf={}, useenv=True) as context:
    # The first point finds the server and opens the channels.
    is_stale(context, 0)
    began = time.perf_counter()
    stale = sum(is_stale(context, value) for value in range(1, points + 1))
    print(json.dumps([time.perf_counter() - began, stale]))
