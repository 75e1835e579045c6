"""Where the keys for tokens come from: a file, or an address of the OAuth 2 server. Reading them blocks a thread."""

import json
from pathlib import Path
from typing import Final, Protocol

import aiohttp

from node.auth.oauth.keys import Key, KeysError, read_keys
from node.auth.oauth.provider_client import ANSWER_BYTES_MAX, ProviderError, converse, fetch
from node.config.pem import clean_pem
from node.config.textfile import TextError

KEYS_BYTES_MAX: Final = ANSWER_BYTES_MAX


class KeySource(Protocol):
    """Supplies signing keys.

    Attributes:
        max_age_s: how long keys are cached, and so how long a revoked key is still accepted.
        refresh_interval_s: the same if the token names an unknown key. It limits the reads that forged key ids can
            cause.
    """

    max_age_s: float
    refresh_interval_s: float

    def read(self) -> list[Key]:
        """The keys as they are now. Blocks. Raises KeysError."""


class KeyFile:
    """A file in PEM, or a JSON Web Key Set."""

    max_age_s = refresh_interval_s = 1.0

    def __init__(self, path: Path) -> None:
        self._path = path

    def read(self) -> list[Key]:
        try:
            with self._path.open("rb") as stream:
                data = stream.read(KEYS_BYTES_MAX + 1)
        except OSError as error:
            raise KeysError(f"cannot read {self._path}: {error.strerror or error}") from None
        return _read(data, str(self._path))


class JwksUrl:
    """The https URL of a JSON Web Key Set. Without `ca_file`, the system's CAs are trusted."""

    max_age_s = 600.0
    refresh_interval_s = 30.0

    def __init__(self, url: str, ca_file: Path | None) -> None:
        self._url = url
        self._ca_file = ca_file

    def read(self) -> list[Key]:
        try:
            return converse(self._url, self._ca_file, self._request_keys)
        except ProviderError as error:
            raise KeysError(str(error)) from None

    async def _request_keys(self, session: aiohttp.ClientSession) -> list[Key]:
        return _read(await fetch(session, self._url), self._url)


class Discovery(JwksUrl):
    """The discovery document of an OpenID provider whose keys come from elsewhere. It supplies none.

    Attributes:
        stated_issuer: the `issuer` in the document as it was last read; "" if there is none.
    """

    stated_issuer = ""

    async def _request_keys(self, session: aiohttp.ClientSession) -> list[Key]:
        await self._request_keys_url(session)
        return []

    async def _request_keys_url(self, session: aiohttp.ClientSession) -> object:
        body = await fetch(session, self._url)
        try:
            document = json.loads(body)
            url = document["jwks_uri"]
        except ValueError, RecursionError, KeyError, TypeError:
            raise KeysError(
                f"{self._url} is no discovery document with a jwks_uri: see oauth_issuer"
            ) from None
        issuer = document.get("issuer")
        self.stated_issuer = issuer if isinstance(issuer, str) else ""
        return url


class Issuer(Discovery):
    """An OpenID provider. The URL is that of its discovery document, whose `jwks_uri` is the address of the keys."""

    async def _request_keys(self, session: aiohttp.ClientSession) -> list[Key]:
        url = await self._request_keys_url(session)
        if not isinstance(url, str) or not url.startswith("https://") or not url.isprintable():
            raise KeysError(f"the jwks_uri of {self._url} is no address that begins with https://")
        return _read(await fetch(session, url), url)


def _read(data: bytes, where: str) -> list[Key]:
    if len(data) > KEYS_BYTES_MAX:
        raise KeysError(f"{where} has more than {KEYS_BYTES_MAX} bytes")
    try:
        return read_keys(clean_pem(data, "it"))
    except (KeysError, TextError) as error:
        raise KeysError(f"cannot use {where}: {error}") from None
