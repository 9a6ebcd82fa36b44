"""Settings as people type and save them."""

import pytest

from coordd._core import settings


def test_a_list_of_endpoints_may_end_with_a_comma():
    assert settings.parse_endpoints("a:1, b:2,\n") == settings.parse_endpoints(["a:1", "b:2"])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_a_token_file_may_have_a_byte_order_mark(tmp_path, encoding):
    (tmp_path / "token").write_bytes("\ufeffsecret\r\n".encode(encoding))
    assert settings.token_source(tmp_path / "token", False)() == "secret"
