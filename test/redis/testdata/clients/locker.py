"""Uses redis-py's Lock. clients_programs_test.go describes the arguments, the input and the output."""

import sys

import redis

host, port, name, ttl_ms = sys.argv[1:]
ttl = int(ttl_ms) / 1000
client = redis.Redis(host, int(port))
lock = client.lock(name, timeout=ttl)


def token():
    answer = client.execute_command("COORD.TOKEN", name, lock.local.token)
    return answer and answer.decode()


steps = {
    "take": lambda: lock.acquire(blocking=False),
    "token": token,
    "extend": lambda: lock.extend(ttl, replace_ttl=True),
    "release": lambda: lock.release() or True,
}

for line in sys.stdin:
    try:
        answer = steps[line.strip()]()
    except redis.exceptions.LockNotOwnedError:
        answer = False
    except redis.RedisError as error:
        answer = f"error: {error!r}"
    print("yes" if answer is True else answer or "no", flush=True)
