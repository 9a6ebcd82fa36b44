"""The part that the clients for threads and for asyncio share. It implements rules K1 to K10 of clients/README.md.

    sync, aio            the public classes, in the program's threads and event loops
    shared, runner       what these have in common; hands work to the client's thread, and results back
    blocks               tells which `with` block ends
    operations, barrier  the calls of each primitive
    calls, grant         one call and its end (K8 to K10); what a call holds
    sessions             opens, renews and loses sessions (K4 to K7)
    nodes, http          repeats a request until a node answers it (K2, K3)
    settings             K1

Everything below `runner` runs in an event loop of the client's own thread, and needs no locks unless it says so.
No code of the program runs in this thread, so the program cannot block the renewals.
"""
