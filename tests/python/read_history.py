"""Prints the good values of a tag in files of the history as JSON, read as docs/guides/history.md shows it.

Usage: read_history.py duckdb|pandas|polars PATTERN TAG
"""

import json
import sys
from glob import glob


def by_duckdb(pattern, tag):
    import duckdb

    query = "select value from read_parquet(?) where tag = ? and quality = 'good' order by time"
    return [value for (value,) in duckdb.execute(query, [pattern, tag]).fetchall()]


def by_pandas(pattern, tag):
    import pandas

    rows = pandas.read_parquet(glob(pattern), filters=[("tag", "==", tag), ("quality", "==", "good")])
    return rows.sort_values("time")["value"].tolist()


def by_polars(pattern, tag):
    import polars

    return polars.scan_parquet(pattern).filter(tag=tag, quality="good").sort("time").collect()["value"].to_list()


if __name__ == "__main__":
    read = {"duckdb": by_duckdb, "pandas": by_pandas, "polars": by_polars}[sys.argv[1]]
    print(json.dumps(read(*sys.argv[2:])))
