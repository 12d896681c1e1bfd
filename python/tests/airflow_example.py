"""Runs the example DAG under a real Airflow: `make python-airflow`."""

import subprocess

import pytest
from harness import ROOT


@pytest.mark.timeout(900)
def test_dag_exports_history_and_sets_the_flow(site, lab, tmp_path):
    programs, dags = ROOT / "target/airflow/bin", tmp_path / "dags"
    dags.mkdir()
    (dags / "cooling.py").write_text((ROOT / "python/examples/airflow_dag.py").read_text())
    env = site.env | {
        "AIRFLOW_HOME": str(tmp_path),
        "AIRFLOW__CORE__LOAD_EXAMPLES": "False",
        "PYTHONPATH": str(ROOT / "python/src"),
    }
    for command in (
        [programs / "airflow", "db", "migrate"],
        [programs / "python", dags / "cooling.py"],
    ):
        subprocess.run(command, env=env, cwd=tmp_path, check=True)
    setpoint = lab.get("cryo/chiller-1/flow_setpoint").setpoint
    assert (setpoint.actor, setpoint.state) == ("airflow", "verified")
    assert list(tmp_path.glob("archive/*/*.parquet"))
