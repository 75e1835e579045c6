"""Taskiq retries first with its middleware, through a delay queue, and then with `requeue`.

It never rejects a message, so a poison job ends the worker's connection, as a crash does.
"""

import asyncio
import logging

import jobs
from taskiq import Context, SmartRetryMiddleware, TaskiqDepends
from taskiq.api import run_receiver_task
from taskiq_aio_pika import Queue

logging.getLogger("taskiq.receiver.receiver").disabled = True  # it logs each planned failure
broker = jobs.load_recipe()["Broker"](
    f"{jobs.URLS[0]}/?heartbeat=10&reconnect_interval=0.2",
    qos=5,
    task_queues=[Queue(name="jobs")],
    delay_queue=Queue(name="jobs.wait"),
    dead_letter_queue=Queue(name="jobs.failed"),
).with_middlewares(SmartRetryMiddleware(default_delay=0.1, types_of_exceptions=[jobs.Transient]))


@broker.task(retry_on_error=True)
async def work(job: int, context: Context = TaskiqDepends()) -> None:  # noqa: B008 - Taskiq's way to inject
    attempt = sum(int(context.message.labels.get(name, 0)) for name in ("_retries", "X-Taskiq-requeue"))
    try:
        jobs.work(job, attempt)
    except jobs.Transient:
        if attempt == 0:
            raise
        await context.requeue()
    except jobs.Poison:
        if transport := broker.read_conn.transport:
            await transport.connection.close(ConnectionError("poison"))


async def main() -> None:
    loop = asyncio.get_running_loop()

    def publish(job: int) -> None:
        asyncio.run_coroutine_threadsafe(work.kicker().with_task_id(str(job)).kiq(job), loop).result()

    broker.is_worker_process = True
    await broker.startup()
    await asyncio.gather(run_receiver_task(broker), asyncio.to_thread(jobs.serve, publish))


asyncio.run(main())
