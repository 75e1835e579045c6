"""Mosquitto's password file and ACL file, as people write them."""

import pytest

from node.broker.metadata.accounts.passwords import import_hash, matches_fast_hash, verify_password
from node.broker.metadata.records import UserRecord
from node.cli.mosquitto.acl_file import parse_acl
from node.cli.mosquitto.password_file import parse_passwords
from node.config.textfile import TextError, decode
from node.errors import PreconditionFailed

# mosquitto_passwd 2.0 has made the first three of "secret". The last has the long salt of 2.1.
HASHES = {
    "sha512": "$6$t1QwYMwxcFACv8CW$"
    "jnWwQupYCBAbr0nG+auUvhNTIw+e4ZsvgZwbVjIr3ubC7VV3yMRqPXaMgzxkR4M8D+3A7OyvwDyaIxEtlEbESQ==",
    "pbkdf2": "$7$101$ftmnMiETJyGr4E17$"
    "AsGG6oQFqBjJguG+mIR3ef65vflPpW+8w8opErdYUQ3Cj4tkScoS0BC8Id5RS/DuZYcodiahZYgHdhknkZAYNQ==",
    "slow": "$7$5000$5GqtQrRqNjTMH1FC$"
    "np41Py3w/i6WMoxijmubiQm7OVT9jN7H+t1JWZEabMVITuVHJFRwtmTBMZmyJDX4S09nBiWsXZ/cOj+HPibtZQ==",
    "long salt": "$7$1000$khz3L/P9G+PGNw9C6X4p0/gQJ07nYqaRpg6FFGVLDu6a+/bYy4n/eDBPdWR8e3JxA8sWj6RqOfTzP6j7l4UAYA==$"
    "CZKOulcQEYDVFlmkJam0xqVEFg0Kz0YTLGjnuzzHIhVoIYSJXMdyx7HJDojkQ1SDDv9VGr2V1OU6h9qmKIZePw==",
}
ANN = f"ann:{HASHES['pbkdf2']}"


@pytest.mark.parametrize("kind", HASHES)
def test_the_old_password_works(kind: str) -> None:
    exported = parse_passwords(f"ann:{HASHES[kind]}\n", "f").hashes["ann"]
    user = UserRecord(1, "ann", *import_hash(exported, "mosquitto"), ())
    assert verify_password(user, "secret") and not verify_password(user, "Secret")
    assert matches_fast_hash(user, "secret") == (kind in ("sha512", "pbkdf2"))
    assert not matches_fast_hash(user, "")


def test_the_api_takes_no_other_hash() -> None:
    with pytest.raises(PreconditionFailed, match="not a hash of mosquitto"):
        import_hash("A" * 120, "mosquitto")


def test_comments_blanks_and_windows_change_nothing() -> None:
    untidy = f"# users: all\r\n\r\n  ann :\t{HASHES['pbkdf2']} \r\n{ANN}".encode("utf-8-sig")
    assert parse_passwords(decode(untidy, "f"), "f") == parse_passwords(ANN, "f")


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("bob:hunter2", "mosquitto_passwd -U"),
        ("hunter2", "not NAME:HASH"),
        ("bob:", "not NAME:HASH"),
        ("bob:$argon2id$v=19$hunter2", "argon2"),
        ("bob:$6$hunter2$hunter2", "damaged"),
        (f"bob:{HASHES['pbkdf2'][:-3]}", "damaged"),
        (f"bob:{HASHES['pbkdf2'].replace('$101$', '$0$')}", "damaged"),
        (f"bob:{HASHES['pbkdf2'].replace('$101$', '$250001$')}", "iterations"),
    ],
)
def test_a_line_without_a_usable_hash_is_named(line: str, cause: str) -> None:
    hashes, (text,) = parse_passwords(f"{ANN}\n{line}", "f")
    assert (
        list(hashes) == ["ann"] and text.startswith("f, line 2: ") and cause in text and "hunter2" not in text
    )
    with pytest.raises(TextError, match=cause):
        parse_passwords(line, "f")


def test_two_passwords_of_one_user_are_refused() -> None:
    with pytest.raises(TextError, match="'ann' in the lines 1 and 2"):
        parse_passwords(f"{ANN}\nann:{HASHES['sha512']}", "f")


def test_own_topics_go_before_patterns_and_deny_first_in_each() -> None:
    acl = parse_acl(
        "topic read open\n"
        "user ann lee\n  topic a/#  \n  # hers\npattern read news\npattern %u/%c\ntopic deny a/b c\n"
        "pattern deny %c/x\ntopic write $share/#\nuser bob\n",
        "f",
    )
    common = "!{client_id}/x {username}/{client_id}"
    assert acl.users == ["ann lee", "bob"]
    assert acl.filter_list("ann lee", "write") == f"(*MQTT) !a/b%20c a/# {common}"
    assert acl.filter_list("bob", "read") == acl.filter_list("unnamed", "read") == f"(*MQTT) {common} news"
    assert acl.filter_list(None, "read") == "(*MQTT) open !{client_id}/x news"
    assert acl.filter_list(None, "write") == "(*MQTT)"


def test_a_pattern_without_a_variable_is_not_for_ids_with_wildcards_either() -> None:
    assert parse_acl("pattern read news", "f").filter_list("ann", "read") == "(*MQTT) !$none/{client_id} news"


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("user", "write user, topic or pattern"),
        ("Topic deny a", "write user, topic or pattern"),
        ("topic\xa0deny a", "the line has U.00A0"),
        ("topic\tdeny\ta", "write user, topic or pattern"),
        ("topic deny\ta", "tab"),
        ("topic Deny a", "none of read"),
        ("topic deny a/#/b", "no topic filter"),
        ("topic deny a # why", "a comment needs a line of its own"),
    ],
)
def test_a_line_that_is_not_understood_stops_the_import(line: str, cause: str) -> None:
    with pytest.raises(TextError, match=f"f, line 2: .*{cause}"):
        parse_acl(f"topic #\n{line}", "f")
