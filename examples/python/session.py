"""A coordd session that renews its lease in the background and retries calls until a node responds.

This is all you need to use coordd without a client library. See docs/api.md for details.
"""

import threading
import time

import grpc

import errors_pb2
from coord.v1 import session_pb2, session_pb2_grpc

# These errors are retried with the same request_id.
UNANSWERED = {"NO_LEADER", "STOPPING", "OVERLOADED"}
DISCONNECTED = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED}

# TRY is the timeout per attempt, in seconds, in case the node has failed. A call that is waiting
# for a lock keeps its place in the queue when it is retried.
TRY = 5.0
PAUSE = 0.1


class Lost(Exception):
    """The session has ended, and everything it held is lost."""


class Refused(Exception):
    """The cluster rejected a call. docs/api.md lists the reasons."""

    def __init__(self, reason, message):
        super().__init__(message)
        self.reason = reason


def reason_of(error):
    """Returns the error's reason, or "" if there is none, in which case the call's outcome is unknown."""
    for key, value in error.trailing_metadata() or ():
        if key != "grpc-status-details-bin":
            continue
        for detail in errors_pb2.Status.FromString(value).details:
            info = errors_pb2.ErrorInfo()
            if detail.Unpack(info) and info.domain == "coordd.dev":
                return info.reason
    return ""


class Clock:
    """Measures elapsed time with both the wall clock and the monotonic clock, and reports the larger value."""

    def __init__(self):
        self.wall, self.monotonic = time.time(), time.clock_gettime(time.CLOCK_BOOTTIME)

    def elapsed(self):
        return max(time.time() - self.wall, time.clock_gettime(time.CLOCK_BOOTTIME) - self.monotonic)


class Session:
    """A session and its connections. Call close() when you are done with it."""

    def __init__(self, endpoints, ttl, name, say=print):
        options = [("grpc.max_reconnect_backoff_ms", 1000), ("grpc.initial_reconnect_backoff_ms", 100)]
        self.channels = [grpc.insecure_channel(e, options=options) for e in endpoints]
        self.at = 0  # index of the channel that last responded
        self.ttl, self.say = ttl, say
        self.margin = max(ttl / 10, 0.05)
        self.sent = 0
        self.lost = None  # why the session was lost, if it was
        self.closing = threading.Event()
        request = session_pb2.OpenSessionRequest(who=session_pb2.Who(name=name))
        request.ttl.FromNanoseconds(int(ttl * 1e9))
        # OpenSession has no request_id. If the response is lost, the session expires unused.
        self.renewed = Clock()
        opened = self._until_answered(session_pb2_grpc.SessionServiceStub, "OpenSession", request, again=self._restart)
        self.lease = opened.lease
        self.renewer = threading.Thread(target=self._renew, daemon=True)
        self.renewer.start()

    def _restart(self):
        self.renewed = Clock()  # measure the lease from the start of the next attempt

    def check(self):
        """Raises Lost if the lease may have expired. Call it right before work that needs a lock."""
        if self.lost is None and self.renewed.elapsed() >= self.ttl - self.margin:
            self.lost = "the lease was not renewed in time"
        if self.lost:
            raise Lost(self.lost)

    def ask(self, service, method, request):
        """Sends the same request to each node in turn until one responds."""
        request.lease.CopyFrom(self.lease)
        return self._until_answered(service, method, request)

    def _until_answered(self, service, method, request, again=None):
        while True:
            if again is None:
                self.check()
            try:
                return self.once(service, method, request, self.at, TRY)
            except grpc.RpcError as error:
                reason = reason_of(error)
                if reason == "SESSION_OVER":
                    self.lost = error.details()
                    raise Lost(self.lost) from error
                unanswered = reason in UNANSWERED or not reason and error.code() in DISCONNECTED
                # OpenSession is retried even if it may have succeeded.
                if not unanswered and not (again and reason == "UNKNOWN_OUTCOME"):
                    raise Refused(reason, error.details()) from error
            self.at = (self.at + 1) % len(self.channels)
            if again:
                again()
            time.sleep(PAUSE)

    def once(self, service, method, request, at, timeout):
        """Sends a request to one node without retrying."""
        self.sent += 1
        return getattr(service(self.channels[at % len(self.channels)]), method)(request, timeout=timeout)

    def _renew(self):
        """Renews the lease periodically. Runs in its own thread."""
        wait = 0
        while not self.closing.wait(wait):
            wait = PAUSE
            began = Clock()  # measure the lease from the request, not the response
            request = session_pb2.RenewRequest(leases=[self.lease])
            for at in range(len(self.channels)):
                try:
                    answer = self.once(session_pb2_grpc.SessionServiceStub, "Renew", request, self.at + at, max(self.ttl / 10, 1))
                except grpc.RpcError:
                    continue
                if answer.renewals[0] == session_pb2.RENEWAL_RENEWED:
                    self.renewed, wait = began, self.ttl / 3
                elif answer.renewals[0] == session_pb2.RENEWAL_OVER:
                    self.lost = "the cluster reports that the session has ended"
                    return
                else:
                    self.say("an operator revoked the session; it will not be renewed")
                    return
                break

    def close(self):
        """Releases all holds and ends the session."""
        self.closing.set()
        self.renewer.join()
        try:
            if not self.lost:
                self.ask(session_pb2_grpc.SessionServiceStub, "CloseSession", session_pb2.CloseSessionRequest())
        except Lost:
            pass  # the session has already ended
        finally:
            for channel in self.channels:
                channel.close()
