"""The backend of the trace lb-idempotency:  python shop.py PORT

It charges a card for each POST, and knows nothing of idempotency keys.  A GET tells the number of charges.
"""

import os
import sys
import time
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

CHARGED = "The card is charged"
MAY_RESPOND = "shop-may-respond"
"""The shop is slow until the client creates this file.  So the story is the same on a fast and on a busy machine."""


class Shop(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1  # a response leaves in one piece
    charges = 0

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        Shop.charges += 1
        print(CHARGED, flush=True)
        while not Path(os.environ["MINI_DATA"], MAY_RESPOND).exists():
            time.sleep(0.05)
        self._respond(HTTPStatus.CREATED, f"receipt {Shop.charges}")

    def do_GET(self) -> None:
        self._respond(HTTPStatus.OK, f"charges: {Shop.charges}")

    def _respond(self, status: HTTPStatus, text: str) -> None:
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Shop).serve_forever()
