"""What the document cannot say: requests that contradict themselves are refused, and unknown headers are not; and what a
session looks like from inside.
"""

import base64

import schemathesis
from hypothesis import strategies as st


def session(seen):
    """A session as an answer tells it: its version, nothing forgotten, then hashes of keys and tags, none of them 0."""
    token = b"\x01" + bytes(8) + b"".join(hash + tag.to_bytes(8, "big") for hash, tag in seen)
    return base64.urlsafe_b64encode(token).rstrip(b"=").decode()


pairs = st.tuples(st.binary(min_size=8, max_size=8), st.integers(1, 2**64 - 1))
schemathesis.openapi.format("shoal-session", st.just("new") | st.lists(pairs, max_size=32).map(session))

SAID_TWICE = {"consistency": "Shoal-Consistency", "timeoutMs": "Shoal-Timeout-Ms", "ttlSeconds": "Shoal-Ttl-Seconds"}


@schemathesis.hook
def filter_case(context, case):
    """HTTP has everybody ignore headers that they do not know."""
    return not any(name.lower().startswith("x-schemathesis") for name in case.headers or {})


@schemathesis.hook
def map_case(context, case):
    """Says in one place what would be said in two. A broken request stays as it is: it might be mended."""
    if case.meta is not None and case.meta.generation.mode.is_negative:
        return case
    query, headers = case.query or {}, case.headers or {}
    for parameter, header in SAID_TWICE.items():
        if parameter in query and header in headers:
            del headers[header]
    if "waitMs" in query:
        # Nobody fills the leases that earlier cases have taken.
        query["waitMs"] = 1
    if isinstance(case.body, dict) and case.body.get("ttlSeconds") is not None:
        query.pop("ttlSeconds", None)
        headers.pop(SAID_TWICE["ttlSeconds"], None)
    return case
