"""`warren certs` gives the CA's certificate its usual name, and harms no file for that."""

from pathlib import Path

import pytest

from node.cli.main import main


def test_ca_certificate_has_both_names_and_its_key_only_one(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["certs", "n1", "--directory", str(tmp_path)]) == 0
    assert capsys.readouterr().out.endswith(f"{tmp_path / 'ca.pem'}\n")
    assert (tmp_path / "ca.pem").read_bytes() == (tmp_path / "authority.pem").read_bytes()
    assert not (tmp_path / "ca.key").exists()


def test_user_named_ca_and_the_ca_do_not_overwrite_each_other(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    main(["certs", "n1", "--directory", str(tmp_path)])
    ca = (tmp_path / "authority.pem").read_bytes()
    main(["certs", "ca", "--directory", str(tmp_path)])
    user = (tmp_path / "ca.pem").read_bytes()
    main(["certs", "n2", "--directory", str(tmp_path)])
    assert (tmp_path / "authority.pem").read_bytes() == ca != user == (tmp_path / "ca.pem").read_bytes()
    assert capsys.readouterr().out.endswith(f"{tmp_path / 'authority.pem'}\n")
