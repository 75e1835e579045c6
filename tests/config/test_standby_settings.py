"""The settings of a standby: what they accept, and that no error repeats the password."""

from pathlib import Path

import pytest

from node.config.primary_urls import without_credentials
from node.config.settings import ConfigError, load


def test_one_account_serves_all_urls() -> None:
    config = load(None, {"standby_of": "https://a:15671/mq/, https://dr:hu%2Csh@b:15671,http://[::1]:15672"})
    assert config.standby_account == ("dr", "hu,sh")
    shown = [without_credentials(url) for url in config.standby_of]
    assert shown == ["https://a:15671/mq", "https://b:15671", "http://[::1]:15672"]
    assert "sh@" not in repr(config)


def test_password_may_come_from_a_file(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("hu/sh\n")
    flags = {"standby_of": "http://dr@localhost:15672", "standby_password_file": str(tmp_path / "password")}
    assert load(None, flags).standby_account == ("dr", "hu/sh")


@pytest.mark.parametrize(
    ("flags", "reason"),
    [
        ({"standby_of": "http://dr:hush@10.0.0.1:15672"}, "must begin with https://"),
        ({"standby_of": "amqps://dr:hush@a"}, "must be a URL"),
        ({"standby_of": "https://dr:hush/hush@a"}, "%2F"),
        ({"standby_of": "https://dr:1/hush@a"}, "%2F"),
        ({"standby_of": "https://dr:hush,hush@a"}, "%2C"),
        ({"standby_of": "https://dr:hush@a?x=1"}, "no query"),
        ({"standby_of": "https://a"}, "needs the user"),
        ({"standby_of": "https://dr:hush@a,https://other:hush@b"}, "different accounts"),
        ({"standby_of": "https://dr@a"}, "standby_password: is missing"),
        ({"standby_of": "https://dr:hush@a", "standby_password": "hush"}, "remove one of them"),
        (
            {"standby_of": "https://dr:hush@a", "standby_key_file": "key"},
            "standby_certificate_file: is missing",
        ),
        ({"standby_of": "https://dr:hush@a", "standby_age_s_max": "2"}, "must be longer"),
        ({"standby_name": "a b"}, "is not a name"),
    ],
)
def test_bad_setting_gets_one_line_without_the_password(flags: dict[str, str], reason: str) -> None:
    with pytest.raises(ConfigError) as raised:
        load(None, flags)
    assert reason in str(raised.value)
    assert "hush" not in str(raised.value)
