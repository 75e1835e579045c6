"""Waits for the answer to a request for as long as the node lives, and says so on stderr."""

import sys
import threading
import time
from concurrent.futures import Future, wait

from node.cli.http_client import Request, RequestError, Response, Target, Unavailable, send_request
from node.cli.progress_line import ProgressLine

WAIT_S_MAX = 3600.0
"""Behind a load balancer, another node may answer the probes."""
TERMINAL_INTERVAL_S = 2.0
LOG_INTERVAL_S = 30.0


def send_and_wait(target: Target, request: Request, *, timeout_s: float) -> Response:
    """As `send_request`, but `timeout_s` counts from the last answer of the node's liveness probe."""
    answer: Future[Response] = Future()

    def send() -> None:
        try:
            answer.set_result(send_request(target, request, timeout_s=WAIT_S_MAX))
        except Exception as error:  # noqa: BLE001 - the root of a thread
            answer.set_exception(error)

    threading.Thread(target=send, daemon=True).start()
    interval_s = TERMINAL_INTERVAL_S if sys.stderr.isatty() else LOG_INTERVAL_S
    step_s = min(TERMINAL_INTERVAL_S, timeout_s / 2)
    began_s = shown_s = alive_s = time.monotonic()
    if wait([answer], step_s).done:
        return answer.result()
    with ProgressLine() as line:
        while not answer.done():
            now_s = time.monotonic()
            if now_s - shown_s >= interval_s:
                shown_s = now_s
                line.show(f"waiting for the answer of {target.where}: {now_s - began_s:.0f} s")
            if now_s - alive_s >= timeout_s / 2:
                if (
                    not _is_alive(target, timeout_s / 2)
                    and not wait([answer], alive_s + timeout_s - time.monotonic()).done
                ):
                    doubt = "" if request.method == "GET" else "; check whether the change was made"
                    raise Unavailable(f"no node answers at {target.where}: timed out{doubt}")
                alive_s = time.monotonic()
            wait([answer], step_s)
    return answer.result()


def _is_alive(target: Target, timeout_s: float) -> bool:
    try:
        response = send_request(
            target._replace(user=None), Request("GET", "/health/live"), timeout_s=timeout_s
        )
        return response.status == 200
    except RequestError:
        return False
