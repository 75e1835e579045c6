"""Debian's OpenLDAP server with a small directory. Each password is `UID-secret`."""

import socket
import subprocess
import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from node.net.tls.ca import CertificateAuthority

SLAPD = Path("/usr/sbin/slapd")
BASE = "dc=example,dc=org"
PEOPLE, GROUPS = f"ou=people,{BASE}", f"ou=groups,{BASE}"
HIDDEN, ELSEWHERE = f"cn=hidden,{GROUPS}", f"ou=elsewhere,{BASE}"
"""A group that nobody may read, and a referral to another server."""
READER = f"uid=reader,{PEOPLE}"
USERS = {
    "anna": "uid=anna",
    "ben": "uid=ben",
    "reader": "uid=reader",
    "jörg": "uid=jörg",
    "doe, j. (ext)+*": r"uid=doe\2C j. (ext)\2B*",
    "carl": r"cn=Smith\, Carl (IT)",
    "twin": "uid=twin",
}
MEMBERS = {
    "admins": [f"uid=anna,{PEOPLE}"],
    "shop": [f"uid=anna,{PEOPLE}", f"uid=ben,{PEOPLE}", f"{USERS['carl']},{PEOPLE}"],
    "staff": [f"cn=shop,{GROUPS}", f"cn=circle,{GROUPS}"],
    "circle": [f"cn=staff,{GROUPS}"],
    "hidden": [f"{USERS['carl']},{PEOPLE}"],
}
START_S_MAX = 30

# Like Active Directory, it takes a name with an empty password for an anonymous login.
_CONFIG = """\
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
allow bind_anon_dn
TLSCertificateFile {certificate}
TLSCertificateKeyFile {key}
database mdb
suffix "{base}"
directory {data}
dbnosync
access to attrs=userPassword by * auth
access to dn.base="cn=hidden,{groups}" by * none
access to dn.subtree="{groups}" by users read
access to * by * read
"""


class Slapd(NamedTuple):
    url: str
    tls_url: str
    ca_file: Path
    process: subprocess.Popen[bytes]


@contextmanager
def running_slapd(folder: Path) -> Iterator[Slapd]:
    """Its certificate names 127.0.0.1 only."""
    if not SLAPD.exists():
        pytest.skip("needs slapd: apt-get install slapd")
    ca = CertificateAuthority(folder)
    certificate, key = ca.make("server", ["127.0.0.1"])
    (data := folder / "data").mkdir()
    config = folder / "slapd.conf"
    config.write_text(_CONFIG.format(certificate=certificate, key=key, base=BASE, data=data, groups=GROUPS))
    subprocess.run([SLAPD, "-T", "add", "-q", "-f", config], input=_ldif().encode(), check=True)
    with socket.create_server(("127.0.0.1", 0)) as plain, socket.create_server(("127.0.0.1", 0)) as secure:
        ports = plain.getsockname()[1], secure.getsockname()[1]
    urls = f"ldap://127.0.0.1:{ports[0]}", f"ldaps://127.0.0.1:{ports[1]}"
    with subprocess.Popen([SLAPD, "-d", "0", "-f", config, "-h", " ".join(urls)]) as process:
        try:
            _await_port(process, ports[1])
            yield Slapd(*urls, ca.file, process)
        finally:
            process.kill()


def _await_port(process: subprocess.Popen[bytes], port: int) -> None:
    ends_s = time.monotonic() + START_S_MAX
    while True:
        assert process.poll() is None and time.monotonic() < ends_s, "slapd has not started"
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.02)


def _ldif() -> str:
    entries = [
        (BASE, {"objectClass": ["dcObject", "organization"], "o": ["Example"]}),
        (PEOPLE, {"objectClass": ["organizationalUnit"]}),
        (GROUPS, {"objectClass": ["organizationalUnit"]}),
        (
            ELSEWHERE,
            {"objectClass": ["referral", "extensibleObject"], "ref": [f"ldap://other.test/{ELSEWHERE}"]},
        ),
        *[(f"{rdn},{PEOPLE}", _person(uid)) for uid, rdn in USERS.items()],
        (f"cn=Other Twin,{PEOPLE}", _person("twin")),
        (f"uid=deep,uid=ben,{PEOPLE}", _person("deep")),
        *[
            (f"cn={cn},{GROUPS}", {"objectClass": ["groupOfNames"], "member": dns})
            for cn, dns in MEMBERS.items()
        ],
    ]
    lines = []
    for dn, attributes in entries:
        pairs = [("dn", dn), *[(name, value) for name, values in attributes.items() for value in values]]
        lines += [*[f"{name}:: {b64encode(value.encode()).decode()}" for name, value in pairs], ""]
    return "\n".join(lines)


def _person(uid: str) -> dict[str, list[str]]:
    return {
        "objectClass": ["inetOrgPerson"],
        "uid": [uid],
        "cn": [uid],
        "sn": [uid],
        "userPassword": [f"{uid}-secret"],
        "businessCategory": ["^orders", "^bills$"],
    }
