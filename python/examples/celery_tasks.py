"""Celery tasks that control the lab. A task keeps its id across retries and redeliveries, so the id
serves as an idempotency key.

CELERY_BROKER_URL=redis://... celery -A celery_tasks worker
"""

from celery import Celery, Task

import labkeeper

app = Celery("lab")
# Created before the workers are forked. Each worker opens its own connections.
lab = labkeeper.Lab()

# OutcomeUnknown is not retried, because an operator has to check the wheel first.
RETRYABLE_ERRORS = (labkeeper.Unreachable, labkeeper.InDoubt, labkeeper.StillGoing)


@app.task(bind=True, acks_late=True, autoretry_for=RETRYABLE_ERRORS, retry_backoff=True)
def next_sample(task: Task, volts: float) -> str:
    lab.set(
        "furnace/psu-1/voltage_setpoint",
        volts,
        unit="V",
        wait="verified",
        key=f"{task.request.id}/bias",
    )
    return lab.run("vacuum/wheel-1/step", key=f"{task.request.id}/step").id


@app.task(autoretry_for=RETRYABLE_ERRORS, retry_backoff=True)
def highest(tag: str, start: str = "-1h") -> float:
    return float(lab.history(tag, start).to_pandas()["value"].max())
