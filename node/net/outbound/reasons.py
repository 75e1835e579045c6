"""Why a link's connection has failed, in an operator's words."""

import errno
import os
import ssl
from typing import Final

_CLOSED_TEXT: Final = "the broker has closed the connection"
_TEXT_BY_ERRNO: Final = {
    errno.ECONNREFUSED: "connection refused: is the broker up, and is this its port?",
    errno.ECONNRESET: "the broker has reset the connection",
    errno.EPIPE: _CLOSED_TEXT,
    errno.EMFILE: "this node has no file descriptor left: raise its limit",
}
_VERIFY_ADVICE: Final = {
    **dict.fromkeys((2, 18, 19, 20, 21), "name its CA in the URI's option cacertfile"),
    **dict.fromkeys((62, 64), "use a name of the certificate, as the host or as server_name_indication"),
}
"""By OpenSSL's X509_V_ERR codes: of an unknown issuer, and of a wrong name or address."""


class DialError(Exception):
    """A connection cannot be made. The text is one line, without a password."""


def reason_of(error: Exception | None) -> str:
    """None is the end of the stream."""
    if isinstance(error, ssl.SSLCertVerificationError):
        advice = _VERIFY_ADVICE.get(error.verify_code, "replace it")
        return f"the broker's certificate is refused ({error.verify_message.rstrip('.')}): {advice}"
    if isinstance(error, ssl.SSLError):
        return f"TLS has failed ({(getattr(error, 'reason', '') or 'closed').replace('_', ' ').lower()})"
    if isinstance(error, TimeoutError):
        return "no answer in time"
    if isinstance(error, OSError) and error.errno:
        return _TEXT_BY_ERRNO.get(error.errno) or os.strerror(error.errno).lower()
    return _CLOSED_TEXT
