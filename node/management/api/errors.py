"""What the API answers if it does not do what it was asked: a status, and JSON with `error` and `reason`.

RabbitMQ's tools know 400, 401 and 404. Some of them fail on 403, so nothing here says 403.
"""

from collections.abc import Mapping

REASON_SIZE_MAX = 2000
"""Characters of a reason. It may quote a value of the request, which can have megabytes."""


class ApiError(Exception):
    """A request is refused.

    Args:
        reason: for people; tools print it.
        fields: what is wrong with single parts of the body, so that a form can say it beside them.
    """

    def __init__(self, status: int, error: str, reason: str, fields: Mapping[str, str] | None = None) -> None:
        if len(reason) > REASON_SIZE_MAX:
            reason = f"{reason[: REASON_SIZE_MAX // 2]} ... {reason[-REASON_SIZE_MAX // 2 :]}"
        super().__init__(status, error, reason)
        self.status = status
        self.error = error
        self.reason = reason
        self.fields = fields or {}


def not_found() -> ApiError:
    """404: there is no such thing."""
    return ApiError(404, "Object Not Found", "Not Found")


def bad_request(reason: str, fields: Mapping[str, str] | None = None) -> ApiError:
    """400: the request makes no sense."""
    return ApiError(400, "bad_request", reason, fields)


def not_allowed(reason: str) -> ApiError:
    """401: the caller is known, and may not do that."""
    return ApiError(401, "not_authorised", reason)
