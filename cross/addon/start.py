"""Starts the add-on: gets the broker's login from the Supervisor, starts the proxy, and becomes the node."""

import json
import os
import secrets
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

ADDON = Path("/addon")
DATA = Path("/data/fogfun")
MODULE = Path("/config/module.yaml")
PASSWORD = Path("/run/mqtt-password")
PROXY_KEY = Path("/run/page-key.conf")
RETRY_SECONDS = 5


def main() -> None:
    broker = wait_for_broker()
    write_secret(PASSWORD, broker["password"])
    os.environ["BROKER"] = f"{broker['host']}:{broker['port']}"
    os.environ["BROKER_USER"] = broker["username"]
    if not MODULE.exists():
        write_application()
    share_page_key()
    subprocess.run(["nginx", "-c", "/addon/nginx.conf"], check=True)
    board = MODULE.with_name("board.toml")
    profile = str(board) if board.exists() else "auto"
    options = ["--data", str(DATA), "--page", "8094", "--board", profile]
    os.execvp("fogfun", ["fogfun", "run", str(MODULE), *options])


def wait_for_broker() -> dict[str, str]:
    # The functions inherit the environment, and do not need the token.
    headers = {"Authorization": f"Bearer {os.environ.pop('SUPERVISOR_TOKEN')}"}
    request = urllib.request.Request("http://supervisor/services/mqtt", headers=headers)
    while True:
        try:
            with urllib.request.urlopen(request, timeout=30) as response:
                return dict(json.load(response)["data"])
        except OSError as error:
            print(f"Waiting for a broker ({error}): install and start the Mosquitto add-on", file=sys.stderr)
            time.sleep(RETRY_SECONDS)


def write_application() -> None:
    """Gives app.py the broker's login. Without an app.py, the example becomes that file."""
    app = MODULE.with_name("app.py")
    if not app.exists():
        app.write_bytes((ADDON / "first_app.py").read_bytes())
    MODULE.write_bytes((ADDON / MODULE.name).read_bytes())


def share_page_key() -> None:
    """Gives the node and the proxy one key, so that Home Assistant's login opens the live page."""
    key = secrets.token_hex(16)
    DATA.mkdir(parents=True, exist_ok=True)
    write_secret(DATA / "page-key", f"{key}\n")
    write_secret(PROXY_KEY, f"proxy_set_header Fogfun-Key {key};\n")


def write_secret(path: Path, text: str) -> None:
    path.touch(mode=0o600)
    path.write_text(text, "utf-8")


if __name__ == "__main__":
    main()
