"""Files that rabbitmq.conf names: `include PATH` and `$(<FILE)`."""

import pytest

from node.config.settings import ConfigError
from node.runtime.rabbitmq_compat.sources import INCLUDE_DEPTH_MAX
from tests.runtime.rabbitmq_compat.conftest import Container


def test_included_files_count_in_the_place_of_their_line_and_by_name(container: Container) -> None:
    container.write("etc/rabbitmq/parts/b.conf", "heartbeat = 3\r\nchannel_max = 3".encode("utf-8-sig"))
    container.write("etc/rabbitmq/parts/a.conf", "heartbeat = 2\ndefault_user = mia")
    container.write("etc/rabbitmq/parts/c.conf.off", "heartbeat = 4")
    config = container.load("heartbeat = 1\n include\tparts/*.conf # more\nchannel_max = 9")
    assert (config.heartbeat_s, config.channels_max, config.default_user, config.notes) == (3, 9, "mia", ())


def test_path_is_absolute_or_starts_at_the_file_that_has_it(container: Container) -> None:
    container.write("opt/common", "heartbeat = 7")
    first = container.write("opt/mq/first.conf", "include ../common\ninclude ../common")
    assert container.load(f"include {first}").heartbeat_s == 7


def test_folders_of_a_config_map_are_passed_over(container: Container) -> None:
    file = container.write("etc/rabbitmq/map/..data/a", "heartbeat = 7")
    (file.parents[1] / "a").symlink_to(file)
    config = container.load("include map/*")
    assert (config.heartbeat_s, config.notes) == (7, ())


@pytest.mark.parametrize("path", ["gone.conf", "gone/*.conf", "*.none", "rabbitmq.conf/a", "/"])
def test_missing_file_is_named_and_stops_nothing(container: Container, path: str) -> None:
    config = container.load(f"heartbeat = 7\ninclude {path}")
    (note,) = config.notes
    assert config.heartbeat_s == 7
    assert "rabbitmq.conf: line 2 includes nothing" in note


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("include *.conf", "inner: line 1: .*rabbitmq.conf would include itself"),
        ("\ninclude ../rabbitmq/inner", "inner: line 2: .*inner would include itself"),
        ("heartbeat 7", "inner: line 1 is not key = value"),
        ("include", "inner: line 1 is not key = value"),
        ("management.disable_basic_auth = true", "inner: management.disable_basic_auth cannot be followed"),
        ("include empty\n" * 1000, "inner: line 1000: more than 1000 files"),
    ],
    ids=range(6),
)
def test_mistake_names_the_included_file(container: Container, text: str, complaint: str) -> None:
    container.write("etc/rabbitmq/inner", text)
    container.write("etc/rabbitmq/empty", "")
    with pytest.raises(ConfigError, match=complaint):
        container.load("include inner")


def test_nesting_is_bounded(container: Container) -> None:
    for level in range(INCLUDE_DEPTH_MAX):
        container.write(f"etc/rabbitmq/{level}", f"include {level + 1}")
    container.write(f"etc/rabbitmq/{INCLUDE_DEPTH_MAX}", "heartbeat = 7")
    assert container.load("include 1").heartbeat_s == 7
    with pytest.raises(ConfigError, match="nested deeper than 16 levels"):
        container.load("include 0")


def test_value_is_read_from_a_file(container: Container) -> None:
    container.write("etc/rabbitmq/secrets/pass", "a#b $(c)\r\n")
    assert container.load("default_pass = $(< secrets/pass)").default_password == "a#b $(c)"


def test_file_in_another_encoding_does_not_make_its_name_the_password(container: Container) -> None:
    container.write("etc/rabbitmq/pass", "secret".encode("utf-16"))
    with pytest.raises(ConfigError, match=r"default_pass: .*pass is not a text in UTF-8"):
        container.load("default_pass = $(<pass)")


def test_missing_file_leaves_no_password_that_can_be_guessed(container: Container) -> None:
    with pytest.raises(ConfigError, match=r"default_pass: cannot read .*gone: No such file"):
        container.load("default_pass = $(<gone)")
