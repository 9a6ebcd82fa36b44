"""The choice of a node for each renewal (rule K29). test/clients checks the connection itself."""

from types import SimpleNamespace
from unittest.mock import Mock

from coordd._core.standby import Standby


def test_a_slow_node_gets_a_second_renewal_only_if_all_nodes_are_slow():
    a, b, c = (Mock(fault="", **{"pool.is_connected.return_value": connected}) for connected in (True, False, True))
    standby = Standby(SimpleNamespace(all=[a, b, c]), SimpleNamespace(tls=True, ttl=10))
    assert [standby.choose(a) for _ in range(3)] == [a, c, b]
    standby.ended(b)
    assert [standby.choose(a) for _ in range(2)] == [b, a]
    standby.renewed(c)
    assert standby.choose(a) is a
