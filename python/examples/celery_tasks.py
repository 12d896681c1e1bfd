"""Celery tasks that act on the lab. A task keeps its id through retries and redeliveries, so as a key it makes the deed happen once.

CELERY_BROKER_URL=redis://... celery -A celery_tasks worker
"""

from celery import Celery, Task

import labkeeper

app = Celery("lab")
lab = labkeeper.Lab()  # Made before the workers are forked; each gets connections of its own.

# OutcomeUnknown is not among them: somebody has to look at the wheel.
WORTH_A_RETRY = (labkeeper.Unreachable, labkeeper.InDoubt, labkeeper.StillGoing)


@app.task(bind=True, acks_late=True, autoretry_for=WORTH_A_RETRY, retry_backoff=True)
def next_sample(task: Task, volts: float) -> str:
    lab.set("furnace/psu-1/voltage_setpoint", volts, unit="V", wait="verified", key=f"{task.request.id}/bias")
    return lab.run("vacuum/wheel-1/step", key=f"{task.request.id}/step").id


@app.task(autoretry_for=WORTH_A_RETRY, retry_backoff=True)
def highest(tag: str, start: str = "-1h") -> float:
    return float(lab.history(tag, start).to_pandas()["value"].max())
