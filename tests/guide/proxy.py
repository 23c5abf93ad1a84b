"""Runs the nginx recipe of docs/guide/http.md in front of a node.

    python3 tests/guide/proxy.py FOGFUN

It needs Debian's `nginx-light`, and a Python with StateFun's SDK.
"""

import hmac
import os
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/trials/support"))

from pages import block  # noqa: E402
from processes import Bed, Node, claim, until  # noqa: E402

PATH = f"{Path(sys.executable).parent}:{os.environ['PATH']}:/usr/sbin"
WITH_PYTHON = ["env", f"PATH={PATH}", f"PYTHONPATH={ROOT}/src/python"]
SHOW = """
    @on_request
    def show(self):
        return f"{self.record.user} sees {self.stock}"
"""
MODULE = """kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.http.v1/ingress
spec: {id: pantry/http, origins: ['https://localhost']}
"""
NGINX = """daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http { access_log off; %s %s }
"""
SECRET = "shared"
TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


def start(bed: Bed, fogfun: Path) -> int:
    """Returns the proxy's port."""
    port, own_port = bed.port(), str(bed.port())
    app = block("http.md", "Calling functions over HTTP", "python", 1)
    diff = block("http.md", "Check a signed webhook", "diff", 1)
    webhook = "".join(line[1:] for line in diff.splitlines(keepends=True) if line.startswith("+"))
    bed.write("app.py", f"{app.replace('8090', own_port)}{SHOW}\n\n{webhook}")
    through = [*WITH_PYTHON, f"HOOK_SECRET={SECRET}"]
    node = Node(bed, fogfun, "node", bed.write("module.yaml", MODULE), through=through)
    until("the node serves", node.is_serving)

    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"]
    bed.run(*request, "-keyout", "key.pem", "-out", "cert.pem").check_returncode()
    bed.write("users", "ada:{PLAIN}secret\nbob:{PLAIN}secret\n")
    server = block("http.md", "Serve phones through nginx", "nginx", 1)
    server = server.replace("8090", own_port).replace("443", f"127.0.0.1:{port}")
    paths = " ".join(f"{name}_temp_path {name};" for name in TEMPORARY)
    settings = bed.write("nginx.conf", NGINX % (paths, server))
    bed.start("nginx", *WITH_PYTHON, "nginx", "-e", "stderr", "-p", bed.directory, "-c", settings)
    return port


def main() -> None:
    with Bed() as bed:
        port = start(bed, Path(sys.argv[1]).resolve())

        def curl(path: str, *options: str) -> str:
            as_browser = [] if path == "/hook" else ["-A", "Mozilla/5.0", "-H", "sec-fetch-site: same-origin"]
            command = ["curl", "-s", "--noproxy", "*", "--cacert", "cert.pem", "-w", " %{http_code}"]
            url = f"https://localhost:{port}{path if path.startswith('/') else f'/pantry/item/tea/{path}'}"
            return str(bed.run(*command, *as_browser, *options, url).stdout)

        until("nginx asks for a login", lambda: curl("show").endswith(" 401"))
        change = ["-H", "origin: https://localhost", "-H", "idempotency-key: 1", "--json", '{"add": 5}']
        replies = [curl("change", "-u", f"{user}:secret", *change) for user in ("ada", "ada", "bob")]
        assert replies[:2] == ['{"stock": 5} 200', '{"stock": 5} 200'], replies
        assert replies[2].startswith("another user has used") and replies[2].endswith(" 422"), replies
        claim("a repeat through the proxy gets its reply, and another user with that key is refused")

        as_bob = ["-u", "ada:secret", "-H", "fogfun-property-user: bob"]
        assert curl("show", *as_bob) == "ada sees 5 200", curl("show", *as_bob)
        assert curl("show?user=bob", *as_bob, "--json", "{}") == "ada sees 5 200"
        assert curl("change?add=1", *as_bob)[-4:] in (" 403", " 405")
        assert curl("change&add=1&x=/show", *as_bob).endswith(" 400")
        claim("GET calls only `show`, and neither a header nor the query replaces the user")

        def deliver(event: str, secret: str) -> str:
            body = f'{{"id": "{event}", "item": "tea", "count": 2}}'
            signature = hmac.new(secret.encode(), body.encode(), "sha256").hexdigest()
            return curl("/hook", "-H", f"x-signature: {signature}", "--json", body)

        assert deliver("a", "forged").endswith(" 401")
        assert all(deliver(event, SECRET)[-3] == "2" for event in "aab")
        until("both events have counted", lambda: curl("show", *as_bob) == "ada sees 9 200")
        claim("a signed webhook needs no login, and counts once")


if __name__ == "__main__":
    main()
