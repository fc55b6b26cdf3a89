"""What the Python benchmarks and tests share: servers that they start and end, a RESP client, and waiting.

A script outside `benches` appends that folder to `sys.path`.
"""
