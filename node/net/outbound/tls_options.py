"""The TLS of a link, from the options of its URI, which are RabbitMQ's. By default it verifies chain and host name."""

import ssl
import stat
from functools import lru_cache
from pathlib import Path
from typing import Final, NamedTuple

from node.config.pem import as_memory_file, clean_pem
from node.links.uri import Uri
from node.net.outbound.reasons import DialError

FILE_BYTES_MAX: Final = 1 << 20


class ClientTls(NamedTuple):
    """An empty `server_name` is neither sent nor checked."""

    context: ssl.SSLContext
    server_name: str


def client_tls(uri: Uri) -> ClientTls:
    """It blocks: the files are read for each connection, so a renewed one counts. Raises DialError."""
    options = uri.options
    verify = options.get("verify", "verify_peer")
    if verify not in ("verify_peer", "verify_none"):
        raise DialError("the option verify must be verify_peer or verify_none")
    if options.get("keyfile") and not options.get("certfile"):
        raise DialError("the option keyfile needs certfile")
    ca, certificate, key = [_read(each, options.get(each)) for each in ("cacertfile", "certfile", "keyfile")]
    indication = options.get("server_name_indication")
    name = "" if indication == "disable" else (indication or uri.host).removesuffix(".")
    context = _context(
        ca=ca,
        identity=certificate and certificate + b"\n" + key,
        password=options.get("password", ""),
        checks_chain=verify == "verify_peer",
        checks_name=indication != "disable",
    )
    try:
        context.wrap_bio(
            ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname=None if indication == "disable" else name
        )
    except ValueError, TypeError, ssl.SSLError:
        raise DialError("the option server_name_indication must be a host name, or disable") from None
    return ClientTls(context, name)


def _read(option: str, name: str | None) -> bytes:
    """A user of the API names the file: so it may be a pipe or endless, and no error tells of its content."""
    if not name:
        return b""
    try:
        status = Path(name).stat()
        if stat.S_ISREG(status.st_mode) and 0 < status.st_size <= FILE_BYTES_MAX:
            pem = clean_pem(Path(name).read_bytes(), option)
            if b"-----BEGIN" in pem:
                return pem
    except OSError as error:
        raise DialError(f"cannot read the {option} on the link's node: {error.strerror}") from None
    except ValueError:
        pass
    raise DialError(
        f"the {option} must be a file in PEM of at most {FILE_BYTES_MAX >> 20} MiB, saved as UTF-8"
    )


@lru_cache(maxsize=16)
def _context(
    *, ca: bytes, identity: bytes, password: str, checks_chain: bool, checks_name: bool
) -> ssl.SSLContext:
    """Links share theirs, because each context has its own copy of the system's CAs."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = checks_chain and checks_name
    if not checks_chain:
        context.verify_mode = ssl.CERT_NONE
    elif not ca:
        context.load_default_certs()
    else:
        try:
            with as_memory_file(ca) as path:
                context.load_verify_locations(path)
        except ssl.SSLError:
            raise DialError("the cacertfile has no certificate") from None
    if identity:
        try:
            with as_memory_file(identity) as path:
                context.load_cert_chain(path, password=password)
        except OSError, ValueError:
            raise DialError(
                "cannot use the certfile: keyfile must have its key, and the option password must open that"
            ) from None
    return context
