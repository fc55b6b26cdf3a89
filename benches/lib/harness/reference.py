"""The version of Redis whose replies Shoal follows."""

import os
import shutil
import subprocess
import sys

from .nodes import TARGET

REDIS_VERSION = "8.8"


def has_version(program: str) -> bool:
    if not shutil.which(program):
        return False
    version = subprocess.run([program, "--version"], capture_output=True, text=True, check=False).stdout
    return version.startswith(f"Redis server v={REDIS_VERSION}.")


def redis_program() -> str:
    """The program in REDIS_SERVER or on the path, if it has the right version. Else one from conda-forge."""
    prefix = TARGET / f"redis-{REDIS_VERSION}"
    installed = str(prefix / "bin/redis-server")
    for program in [os.environ.get("REDIS_SERVER", "redis-server"), installed]:
        if has_version(program):
            return program
    if shutil.which("micromamba"):
        source = ["--override-channels", "--channel", "conda-forge", f"redis-server={REDIS_VERSION}"]
        subprocess.run(["micromamba", "create", "--quiet", "--yes", "--prefix", prefix, *source], check=False)
    if not has_version(installed):
        sys.exit(
            f"error: Redis {REDIS_VERSION} is missing. Install it and name its redis-server in REDIS_SERVER, "
            "or install micromamba, which gets it from conda-forge."
        )
    return installed
