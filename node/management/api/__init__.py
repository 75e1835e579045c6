"""The HTTP API under `/api`, compatible with RabbitMQ's management API.

A resource is a subclass of `Resource` in resources/; resources/topology/pause.py is a short example. In a handler:
- `request.body` and `request.params` validate with a subclass of `Model`, and raise 400. `request.vhost` raises unless
  the caller may use that vhost, and lists filter by `request.may_enter`.
- `request.change` commits a command of the metadata. Use `Administration.submit` for a shard, and
  `Administration.record` for a change without a command. Each of them leaves an audit record, so add a step to
  tests/management/api/test_audited_routes.py.
- `request.client` opens an internal client with the caller's permissions, for queues, exchanges and messages.
- The node may have no replica of a queue. So use `read_queues`, `read_shard_totals` or `search_in`, and never read a
shard.
- A queue may move at any `await`. Get it by `open_queue` or `find_queue_after_cutover`, and call `check_not_moved`
  after reading.
- Return a JSON value, `Created` or None. A `Listing` adds paging, sorting, filters and columns.
- Raise an error of errors.py. What the node's parts raise gets its status from `STATUS_BY_EXCEPTION`.
- Do work that grows with the number of queues, bindings or connections through node/system/cooperative.py, and return
  an iterator instead of a long list. tests/management/api/test_event_loop_budget.py counts the steps.

To check the OpenAPI description against a running node, give /api/openapi.json to schemathesis. Leave out the paths
with /health/, which may answer 503, and the checks negative_data_rejection and positive_data_acceptance: unknown fields
are ignored, and a valid body may still conflict with the cluster's state.
"""
