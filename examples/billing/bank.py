"""A stand-in for a bank. It declines amounts above 100, and charges each `Idempotency-Key` once."""

from __future__ import annotations

import json
from http.server import BaseHTTPRequestHandler, HTTPServer

receipts: dict[str, int] = {}


class Bank(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        charge = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        is_covered = float(charge["amount"]) <= 100
        self.send_response(201 if is_covered else 402)
        self.end_headers()
        if is_covered:
            number = receipts.setdefault(self.headers["Idempotency-Key"], len(receipts) + 1)
            self.wfile.write(json.dumps({"number": number}).encode())


HTTPServer(("127.0.0.1", 8000), Bank).serve_forever()
