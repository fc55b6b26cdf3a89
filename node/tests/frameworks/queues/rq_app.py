"""rq_app.py work | produce COUNT: RQ, whose results are streams."""

import sys

from common import URL, finish, persist
from redis import Redis
from rq import Queue, SimpleWorker

queue = Queue(connection=Redis.from_url(URL))

if sys.argv[1] == "work":
    SimpleWorker([queue], connection=queue.connection).work(logging_level="WARNING")
else:
    for number in range(int(sys.argv[2])):
        job = persist(queue.enqueue, finish, number)
    assert job.latest_result(timeout=600).return_value == number
