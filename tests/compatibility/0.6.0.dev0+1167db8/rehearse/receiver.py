"""A webhook receiver that reports duplicates."""

import os
from http.server import BaseHTTPRequestHandler, HTTPServer

received = set()


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        if self.headers["Webhook-Id"] in received:
            self.send_header("Webhook-Duplicate", "true")
        received.add(self.headers["Webhook-Id"])
        self.end_headers()

    def log_message(self, *arguments):
        pass


HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Receiver).serve_forever()
