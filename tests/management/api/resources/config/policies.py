"""Requests that set policies, and the warnings in their answers."""

from typing import Any

from tests.management.api.client import Response

POLICY, OPERATOR, QUEUE = "policies/%2F/p", "operator-policies/%2F/p", "queues/%2F/jobs"


def policy(definition: dict[str, Any], priority: int = 0, pattern: str = "^jobs") -> dict[str, Any]:
    return {"pattern": pattern, "definition": definition, "priority": priority}


def reasons(response: Response) -> list[str]:
    assert response.status == 200, response.body
    return [each["reason"] for each in response.json.get("warnings", ())]
