"""Real clusters for tests, which fail on request. With pytest, use the fixture `manykv_cluster`."""

import json
import os
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path
from typing import Self

__all__ = ["Cluster"]

# The seconds for a start or a fault on a busy machine.
_TIMEOUT = 120


class Cluster:
    """A new cluster of `manykv up` on free ports. `binary` defaults to MANYKV_BINARY, or else manykv on the PATH.

    `urls` has the nodes' HTTP addresses, `redis` their Redis addresses, and `dir` their files.
    """

    def __init__(self, *, nodes: int = 3, binary: str | os.PathLike[str] | None = None) -> None:
        name = os.fspath(binary or os.environ.get("MANYKV_BINARY") or "manykv")
        found = shutil.which(name)
        if found is None:
            raise FileNotFoundError(f"cannot run {name!r}: put manykv on the PATH, or name it in MANYKV_BINARY")
        self._binary = os.path.abspath(found)
        self.dir = Path(tempfile.mkdtemp(prefix="manykv-"))

        log = self.dir / "up.log"
        flags = [f"--dir={self.dir}", f"--nodes={nodes}", "--port=auto", "--http=auto", "--redis=auto", "--json"]
        with log.open("wb") as errors:
            self._up = subprocess.Popen([self._binary, "up", *flags], stdout=subprocess.PIPE, stderr=errors)

        late = threading.Timer(_TIMEOUT, self._up.terminate)
        try:
            late.start()
            line = self._up.stdout.readline() if self._up.stdout else b""
            if not line:
                raise RuntimeError(f"the cluster has not started:\n{log.read_text()}")
        except BaseException:
            self.close()
            raise
        finally:
            late.cancel()
        addresses = json.loads(line)["nodes"]
        self.urls: list[str] = [node["url"] for node in addresses]
        self.redis: list[str] = [node["redis"] for node in addresses]

    def fault(self, name: str, *args: str | int) -> None:
        """Runs `manykv fault`, as in fault("lose-next-answer") or fault("stop", "n1")."""
        command = [self._binary, "fault", f"--dir={self.dir}", "--", name, *map(str, args)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=_TIMEOUT, check=False)
        if done.returncode:
            raise RuntimeError(done.stderr.strip())

    def close(self) -> None:
        """Stops the nodes, and deletes their data."""
        self._up.terminate()
        self._up.communicate()  # up itself kills a node that does not stop
        shutil.rmtree(self.dir, ignore_errors=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
