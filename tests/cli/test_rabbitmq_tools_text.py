"""RabbitMQ's tools read text as all other commands do."""

import base64
import hashlib
import io
from pathlib import Path

import pytest

from node.cli.rabbitmq_tools import admin, ctl
from node.config.textfile import TextError


def test_byte_order_mark_is_no_part_of_a_piped_password(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO("cups\r\n".encode("utf-8-sig")), "utf-8"))
    ctl.run(["hash_password"])
    salted = base64.b64decode(capsys.readouterr().out.split()[-1])
    assert salted[4:] == hashlib.sha256(salted[:4] + b"cups").digest()


def test_configuration_of_rabbitmqadmin_is_utf_8_with_or_without_a_mark(tmp_path: Path) -> None:
    file, text = tmp_path / "admin.conf", "[default]\nvhost = shop\n"
    file.write_text(text, "utf-8-sig")
    assert admin._config_file_options({"config": str(file)}) == {"vhost": "shop"}
    file.write_text(text, "utf-16")
    with pytest.raises(TextError, match=r"admin\.conf is not a text in UTF-8"):
        admin._config_file_options({"config": str(file)})
