"""Joins screenshots into an animated WebP file. Each screenshot is named after its time in ms.

Usage: animate.py FOLDER OUTPUT
"""

import itertools
import sys
from pathlib import Path

from PIL import Image

# More frames would make the file larger, and show nothing more.
FRAME_MS_MIN = 200
# The last frame has the result, which the reader needs time for.
LAST_FRAME_MS = 2_000
BYTES_MAX = 1_000_000


def main(folder: Path, output: Path) -> None:
    times: list[int] = []
    for time in sorted(int(file.stem) for file in folder.glob("*.png")):
        if not times or time - times[-1] >= FRAME_MS_MIN:
            times.append(time)

    first, *others = (Image.open(folder / f"{time}.png").convert("RGB") for time in times)
    durations = [end - start for start, end in itertools.pairwise(times)] + [LAST_FRAME_MS]
    first.save(
        output,
        save_all=True,
        append_images=others,
        duration=durations,
        quality=75,
        minimize_size=True,
    )

    if output.stat().st_size > BYTES_MAX:
        sys.exit(f"{output} has more than {BYTES_MAX} bytes. Record fewer frames.")


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
