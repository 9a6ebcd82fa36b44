"""The constructor of both clients."""

from __future__ import annotations

import os
import ssl
import sys
from collections.abc import Sequence
from typing import Generic

from . import settings
from .arguments import valid_text
from .holdings import H, Holdings
from .runner import Runner
from .settings import File


class BaseClient(Generic[H]):
    """The settings and the thread of a client."""

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        ttl: float = 10,
        name: str | None = None,
        outage_limit: float = 30,
        ca_file: File = None,
        cert_file: File = None,
        key_file: File = None,
        token_file: File = None,
        tls: ssl.SSLContext | bool | None = None,
        insecure: bool = False,
        cluster: str | None = None,
        interrupt: bool = True,
        detect_deadlocks: bool = False,
        exit_on_overrun: bool = False,
    ) -> None:
        """Make a client. It connects with its first call. Wrong settings raise ValueError.

        endpoints: host:port of the nodes, as a list or with commas. Without them, the client reads COORD_ENDPOINTS
            (default 127.0.0.1:7600), and COORD_CACERT, COORD_CERT, COORD_KEY and COORD_TOKEN_FILE for the files.
        ttl: the lease in seconds, 0.5 to 86,400. The holds of a process that dies are freed after this time.
        name: shown to others as the holder. The default is the name of the program.
        outage_limit: seconds without service after which a call raises Unavailable; math.inf waits for ever.
        ca_file, cert_file, key_file: PEM files for TLS. They are read again when they change.
        token_file: a file with a bearer token.
        tls: a context to use instead of the PEM files, or True to trust the system's CAs if there is no ca_file.
        insecure: allow connections to other machines without TLS.
        cluster: the id of the only cluster to use. The default is COORD_CLUSTER, or the first one that answers.
        interrupt: end a `with` block when its hold is lost, by interrupting its thread or cancelling its task.
        detect_deadlocks: raise Deadlock for a wait inside a `with` block that could never end. A task or a thread
            that inherits the context of a block counts as part of it.
        exit_on_overrun: exit the process with status 79, without cleanup, if a `with` block is still running when
            the lease of its lost hold expires. Nothing else stops a call that blocks in C.
        """
        if endpoints is None:
            endpoints = os.environ.get("COORD_ENDPOINTS") or "127.0.0.1:7600"
            ca_file = ca_file or os.environ.get("COORD_CACERT")
            cert_file = cert_file or os.environ.get("COORD_CERT")
            key_file = key_file or os.environ.get("COORD_KEY")
            token_file = token_file or os.environ.get("COORD_TOKEN_FILE")
        program = os.path.basename(sys.argv[0]) if sys.argv and sys.argv[0] not in ("", "-", "-c") else "python"
        self._runner = Runner(settings.check(settings.Settings(
            endpoints=settings.parse_endpoints(endpoints),
            ttl=ttl,
            name=valid_text(program if name is None else name),
            outage_limit=outage_limit,
            cluster=os.environ.get("COORD_CLUSTER", "") if cluster is None else cluster,
            tls=settings.tls_source(tls, ca_file, cert_file, key_file),
            token=settings.token_from_file(token_file),
            detect_deadlocks=detect_deadlocks,
            exit_on_overrun=exit_on_overrun,
        ), insecure))
        self._holdings: Holdings[H] = Holdings()
        self._interrupt = interrupt

    def _interrupts(self, choice: bool | None) -> bool:
        return self._interrupt if choice is None else choice
