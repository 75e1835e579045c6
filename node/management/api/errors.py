"""API errors: a status, and JSON with `error` and `reason`.

RabbitMQ's tools expect 400, 401 and 404. Some crash on 403, so it is never used.
"""

from collections.abc import Mapping

from node.auth.http_login import PASSWORDS_OFF_TEXT
from node.session.interfaces import NOT_LOOPBACK, NOT_PRIVATE

REASON_SIZE_MAX = 2000
"""Characters of a reason. It may quote a value of the request, which can have megabytes."""
CAUSE_SIZE_MAX = 800
"""The same for the error of one field."""
AUTH_UNAVAILABLE_TEXT = "the login or its permissions cannot be checked now: try again, or see the node's log"


class ApiError(Exception):
    """An error response. `fields` has errors by field of the body, for a form to show next to its inputs."""

    def __init__(self, status: int, error: str, reason: str, fields: Mapping[str, str] | None = None) -> None:
        reason = _shorten(reason, REASON_SIZE_MAX)
        super().__init__(status, error, reason)
        self.status = status
        self.error = error
        self.reason = reason
        self.fields = {name: _shorten(cause, CAUSE_SIZE_MAX) for name, cause in (fields or {}).items()}


def _shorten(text: str, size_max: int) -> str:
    return text if len(text) <= size_max else f"{text[: size_max // 2]} ... {text[-size_max // 2 :]}"


def not_found() -> ApiError:
    return ApiError(404, "Object Not Found", "Not Found")


def found_or_404[T](entity: T | None) -> T:
    """Raises 404 for None."""
    if entity is None:
        raise not_found()
    return entity


def bad_request(reason: str, fields: Mapping[str, str] | None = None) -> ApiError:
    return ApiError(400, "bad_request", reason, fields)


def invalid(error: ValueError) -> ApiError:
    """400 for the value of a parameter, which begins as RabbitMQ's does."""
    return bad_request(f"Validation failed: {error}")


def auth_unavailable() -> ApiError:
    """503 for a caller whose credentials may be right. With 401, tools give up and the page logs its user out."""
    return ApiError(503, "unanswered", AUTH_UNAVAILABLE_TEXT)


def login_failed(reason: str) -> ApiError:
    """401 for a refused login. Only the log has a `reason` that would help to guess."""
    if reason == NOT_LOOPBACK:
        return not_allowed("User can only log in via localhost")
    if reason == NOT_PRIVATE:
        return not_allowed(f"The user is refused, because {reason}")
    return ApiError(401, "not_authorized", reason if reason == PASSWORDS_OFF_TEXT else "Login failed")


def not_allowed(reason: str, fields: Mapping[str, str] | None = None) -> ApiError:
    """401 for a caller who is authenticated but not authorized. With `fields`, no permission would help."""
    return ApiError(401, "not_authorised", reason, fields)
