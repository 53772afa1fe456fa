"""A Celery application with a daily job. The file in CLOCK says how many seconds its clock is ahead."""

import os
from datetime import timedelta
from pathlib import Path

from celery import Celery
from celery.schedules import crontab


class Shop(Celery):
    def now(self):
        return super().now() + timedelta(seconds=int(Path(os.environ["CLOCK"]).read_text()))


app = Shop("shop", broker=os.environ["BROKER"])
app.config_from_object("celeryconfig")
app.conf.beat_max_loop_interval = 0.2
app.conf.beat_schedule = {
    "daily": {"task": "daily", "schedule": crontab(hour=12, minute=0), "options": {"queue": "daily"}},
    "pulse": {"task": "pulse", "schedule": 0.2, "options": {"queue": "pulses"}},
}
