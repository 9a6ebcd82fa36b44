"""Tokens and certificates. clients/vectors/tokens.json has the tests that all clients share."""

import json
import ssl
from pathlib import Path
from unittest.mock import Mock

import pytest

import coordd
from coordd._core import settings
from scripted import FREE, answer, begin, connected, refuse


def test_an_oversized_token_is_rejected(monkeypatch):
    monkeypatch.setenv("COORD_TOKEN", "x" * 8193)
    with pytest.raises(ValueError, match="8 KiB") as raised:
        settings.token_source(None, True)
    assert "xxx" not in str(raised.value)


def test_relative_certificate_paths_survive_chdir(tmp_path, monkeypatch):
    monkeypatch.setattr(ssl, "create_default_context", lambda cafile: Mock(ca=Path(cafile).read_text()))
    monkeypatch.chdir(tmp_path)
    for name in "ca", "cert", "key":
        Path(name).write_text("old")
    context = settings.tls_source(None, "ca", "cert", "key")
    monkeypatch.chdir(tmp_path.parent)
    (tmp_path / "ca").write_text("renewed")
    assert context().ca == "renewed"
    context().load_cert_chain.assert_called_once_with(tmp_path / "cert", tmp_path / "key")


def test_the_settings_do_not_print_the_token(nodes, monkeypatch):
    monkeypatch.setenv("COORD_ENDPOINTS", nodes[0].address)
    monkeypatch.setenv("COORD_TOKEN", "hunter2")
    with coordd.Client() as client:
        used = client._runner.link().nodes._settings
        assert used.token() == "hunter2" and "hunter2" not in repr([client, vars(client), used])


def test_a_watch_whose_token_expires_resumes_without_a_failover(nodes, monkeypatch):
    def stream(connection, *lines):
        connection.sendall(("HTTP/1.1 200 OK\r\n\r\n" + "".join(json.dumps(line) + "\n" for line in lines)).encode())

    monkeypatch.setattr("coordd._core.leaders._START_DELAY", 3600)
    with connected(nodes) as client:
        leader = begin(lambda: next(client.election("a").observe()))
        stream(nodes[0].expect("objects:watch"), {"result": {"revision": "7"}},
               {"error": {"code": 16, "status": "X", "reason": "UNAUTHENTICATED", "message": "expired"}})
        stream(nodes[0].expect("objects:watch?kind=election&name=a&after=7"),
               {"result": {"revision": "8", "present": {"holders": []}}})
        assert leader.result() is None and client._runner.link().nodes.all[0].is_trusted()


def test_a_rejection_explains_a_loss_even_while_it_is_retried(nodes, tmp_path):
    (token := tmp_path / "token").write_text("old")
    with connected(nodes[:1], token_file=token) as client:
        faults = client._runner.link().nodes.faults
        call, first = begin(client.lock("a").locked), nodes[0].expect("objects:describe")
        token.write_text("rotated")
        refuse(first, "UNAUTHENTICATED")
        second = nodes[0].expect("objects:describe")
        assert "UNAUTHENTICATED" in faults()
        answer(second, FREE)
        assert not call.result() and not faults()
