"""The management page when requests are cut off or late, and what a scenario says when it fails."""

from integration.harness import Node
from integration.nothing_lost import connected
from integration.page.browser import needs_browser, run_scenario, summarize

OUTPUT = """\
ok 1 - logs in
  ---
  duration_ms: 1
  ...
not ok 2 - closes a connection
  ---
  duration_ms: 2
  error: |-
    locator.click: Timeout 20000ms exceeded.
    Call log:
      - waiting for getByText('Close')
  code: 'ERR_TEST_FAILURE'
  ...
not ok 3 - the console has no errors
  ---
  error: 'not empty'
  ...
problem status of 404 at /api/a during "logs in"
problem net::ERR_FAILED at /api/b during "closes a connection"
"""


@needs_browser
def test_page_does_not_depend_on_timing(node: Node) -> None:
    with connected(node) as channel:
        channel.queue_declare("tea", durable=True)
        channel.basic_publish("", "tea", b"sencha")
    run_scenario("timing", node)


def test_summary_has_the_first_failure_and_all_problems() -> None:
    assert summarize(OUTPUT) == (
        '"closes a connection" failed: locator.click: Timeout 20000ms exceeded. Call log: - waiting for '
        "getByText('Close'); problems: "
        'status of 404 at /api/a during "logs in" | net::ERR_FAILED at /api/b during "closes a connection"'
    )


def test_summary_of_a_crash_has_its_last_words() -> None:
    assert "Error: no such module; problems: none" in summarize("node:internal\nError: no such module")
