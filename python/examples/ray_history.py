"""Finds each tag's lowest and highest value of a week, with one Ray task for each exported file:
`python ray_history.py 'cryo/**'`.

The files are passed through Ray's object store, so the workers need neither a shared disk nor
access to the site.
"""

import io
import sys
from tempfile import TemporaryDirectory

import pandas
import ray

import labkeeper


@ray.remote
def extremes(parquet: bytes) -> pandas.DataFrame:
    rows = pandas.read_parquet(
        io.BytesIO(parquet), columns=["tag", "value"], filters=[("quality", "==", "good")]
    )
    return rows.dropna().groupby("tag", observed=True)["value"].agg(["min", "max", "count"])


ray.init()  # Joins the cluster in $RAY_ADDRESS, or starts one on this computer.
with TemporaryDirectory() as folder:
    tasks = [
        extremes.remote(file.read_bytes())
        for file in labkeeper.connect().export(sys.argv[1:], "-7d", folder)
    ]
if not tasks:
    sys.exit("nothing was recorded in the last week")
print(
    pandas.concat(ray.get(tasks))
    .groupby("tag", observed=True)
    .agg({"min": "min", "max": "max", "count": "sum"})
    .to_csv(),
    end="",
)
