"""The examples for gRPC work, and the manual shows only such Java and Go as the applications of this folder run."""

import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "benches"))

from lib.harness.nodes import Machine, built
from programs import BUILT, JAVA

HERE = Path(__file__).resolve().parent


def the_manual_shows_tested_code() -> None:
    manual = "".join(page.read_text() for page in (HERE.parents[2] / "docs").rglob("*.md"))
    for language in "java", "go", "properties":
        tested = "".join(source.read_text() for source in HERE.glob(f"*/*.{language}"))
        lines = "".join(re.findall(rf"^```{language}\n(.*?)^```", manual, re.MULTILINE | re.DOTALL)).splitlines()
        assert lines, f"the manual has no {language}"
        for line in map(str.strip, lines):
            assert line.startswith(("//", "#")) or line in tested, f"no test runs this line of the manual: {line}"


def the_grpc_examples_work() -> None:
    java = BUILT / "client/examples/java/target"
    with ExitStack() as stack:
        node, *_ = Machine(stack, built("debug")).cluster(3, "--vnodes=16", "--request-timeout=30s", "--gossip-phi=100")
        for command in [*JAVA, "-cp", f"{java}/classes:{java}/dependency/*", "Cache"], [f"{BUILT}/example"]:
            output = subprocess.check_output([*command, node.address("grpc")], text=True)
            assert re.fullmatch("hello at CONSISTENCY_(QUORUM|ALL)\nfound after the deletion: false\n", output), output


for test in the_grpc_examples_work, the_manual_shows_tested_code:
    test()
    print("ok", test.__name__)
