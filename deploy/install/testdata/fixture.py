"""A user's test, which gets its fixture from the installed package."""


def test_lock(coordd_client):
    with coordd_client.lock("orders/42") as hold:
        assert hold.token > 0
