"""celery_app.py work | produce COUNT: Celery with Redis as its broker and its store of results."""

import os
import sys

from celery import Celery
from common import URL, finish, persist

app = Celery("celery_app", broker=URL, backend=URL)
app.conf.update(
    task_acks_late=True,
    broker_transport_options={"visibility_timeout": 10, "unacked_restore_throttle": 1},
    broker_connection_max_retries=None,
    result_backend_always_retry=True,
)
if "SENTINELS" in os.environ:
    sentinels = ";".join(f"sentinel://:{os.environ['PASSWORD']}@{host}:26379" for host in os.environ["SENTINELS"].split(","))
    master = {"master_name": "mymaster"}
    app.conf.update(broker_url=sentinels, result_backend=sentinels, result_backend_transport_options=master)
    app.conf.broker_transport_options |= master
task = app.task(name="finish")(finish)

if __name__ == "__main__" and sys.argv[1] == "work":
    os.environ["C_FORCE_ROOT"] = "true"
    app.worker_main(["worker", "--concurrency", "2", "--without-mingle", "--without-gossip"])
elif __name__ == "__main__":
    for number in range(int(sys.argv[2])):
        result = persist(task.delay, number)
    assert result.get(timeout=600) == number
