"""An Airflow 3 DAG that runs every night. It exports the day's history, finds the peak water
temperature, and adjusts the chiller's flow.

Put it into the DAG folder, or run it once: python airflow_dag.py
"""

import os
from datetime import UTC, datetime, timedelta
from pathlib import Path

import duckdb
from airflow.sdk import dag, get_current_context, task

import labkeeper

# This folder must be shared by all workers.
ARCHIVE = Path(os.environ.get("LAB_ARCHIVE", "archive")).resolve()


@dag(
    schedule="@daily",
    start_date=datetime(2026, 1, 1, tzinfo=UTC),
    catchup=False,
    default_args={"retries": 3},
)
def cooling() -> None:
    @task
    def export() -> list[str]:
        end = get_current_context()["dag_run"].run_after
        with labkeeper.connect() as lab:
            files = lab.export(
                "cryo/**",
                end - timedelta(days=1),
                ARCHIVE / f"{end:%Y-%m-%dT%H%M%S}",
                end=end,
                overwrite=True,
            )
        return [str(file) for file in files]

    @task
    def find_peak_temperature(files: list[str]) -> float:
        query = (
            "select max(value) from read_parquet(?) where tag = "
            "'cryo/chiller-1/return_temperature' and quality = 'good'"
        )
        return float(duckdb.execute(query, [files]).fetchall()[0][0])

    @task
    def adjust(peak_temperature: float) -> None:
        task_instance = get_current_context()["ti"]
        # The same in every retry.
        key = f"{task_instance.dag_id}/{task_instance.run_id}/{task_instance.task_id}"
        with labkeeper.connect(actor="airflow") as lab:
            flow, reason = (
                24 if peak_temperature > 25 else 18,
                f"the return temperature peaked at {peak_temperature:.1f} degC",
            )
            lab.set(
                "cryo/chiller-1/flow_setpoint",
                flow,
                unit="L/min",
                wait="verified",
                reason=reason,
                key=key,
            )

    adjust(find_peak_temperature(export()))


nightly = cooling()

if __name__ == "__main__":
    nightly.test()
