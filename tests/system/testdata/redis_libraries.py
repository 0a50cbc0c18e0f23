"""Uses libraries for Redis against the nodes of a cluster. Usage: redis_libraries.py CHECK PORT..."""

import concurrent.futures
import sys

import flask
import flask_session
import limits
import limits.storage
import limits.strategies
import redis

PORTS = [int(port) for port in sys.argv[2:]]


def in_parallel(clients, work):
    """Calls work with a port for each client, and returns the results."""
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        return list(pool.map(work, [PORTS[i % len(PORTS)] for i in range(clients)]))


def lock():
    here, there = redis.Redis(port=PORTS[0]), redis.Redis(port=PORTS[-1])
    mine = here.lock("report", timeout=600)
    assert mine.acquire(blocking=False) and mine.owned()
    assert not there.lock("report", timeout=600).acquire(blocking=False)
    assert mine.extend(600) and 600 < there.ttl("report") <= 1200
    assert mine.reacquire() and there.ttl("report") <= 600
    mine.release()
    assert not mine.locked()

    expiring = here.lock("report", timeout=0.2)
    assert expiring.acquire() and there.lock("report", timeout=600).acquire(blocking_timeout=60)
    try:
        expiring.release()
    except redis.exceptions.LockNotOwnedError:
        pass
    else:
        raise AssertionError("a former holder has released the lock")

    def add_under_lock(port):
        r = redis.Redis(port=port)
        for _ in range(5):
            with r.lock("sum-lock", timeout=600, sleep=0.01):
                r.set("sum", int(r.get("sum") or 0) + 1)

    in_parallel(6, add_under_lock)
    assert here.get("sum") == b"30", here.get("sum")


def rate_limiter():
    limit = limits.parse("200/hour")

    def hit(port):
        storage = limits.storage.storage_from_string(f"redis://127.0.0.1:{port}")
        limiter = limits.strategies.FixedWindowRateLimiter(storage)  # it has only a weak reference
        return sum(limiter.hit(limit, "search") for _ in range(10))

    allowed = sum(in_parallel(32, hit))
    assert allowed == 200, allowed
    storage = limits.storage.storage_from_string(f"redis://127.0.0.1:{PORTS[0]}")
    assert storage.get(limit.key_for("search")) == 320
    assert 0 < redis.Redis(port=PORTS[0]).ttl(limit.key_for("search")) <= 3600
    storage.reset()
    assert storage.get(limit.key_for("search")) == 0


def session_store():
    def browser_of(port):
        app = flask.Flask("shop")
        app.config.update(SESSION_TYPE="redis", SESSION_REDIS=redis.Redis(port=port))
        app.session_cookie_name = "session"  # newer versions of Flask lack it
        flask_session.Session(app)

        @app.route("/")
        def visit():
            flask.session["visits"] = flask.session.get("visits", 0) + 1
            return str(flask.session["visits"])

        return app.test_client(use_cookies=False)

    cookie = ""
    for visit, port in enumerate(PORTS, 1):
        response = browser_of(port).get("/", headers={"Cookie": cookie})
        assert response.data == b"%d" % visit, response.data
        cookie = response.headers["Set-Cookie"].split(";")[0]
    r = redis.Redis(port=PORTS[0])
    assert [r.ttl(key) > 30 * 24 * 3600 for key in r.keys("session:*")] == [True]


{"lock": lock, "rate-limiter": rate_limiter, "session-store": session_store}[sys.argv[1]]()
