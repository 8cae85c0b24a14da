"""A proxy in front of an S3 server on loopback, which refuses, delays and cuts requests at random.

    s3_proxy.py PORT SERVER_PORT FOLDER

FOLDER/percent has the share of requests that meet a fault, and FOLDER/faults gets a line for each.
The access key "writer" cannot overwrite a file.
"""

import http.client
import http.server
import pathlib
import random
import sys
import time

FAULTS = ["403", "404", "500", "503", "delay", "delay", "no answer", "half an answer"]
folder = pathlib.Path(sys.argv[3])
written: set[str] = set()


class Proxy(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def refuse(self, status: int) -> None:
        body = f"<Error><Code>Refused{status}</Code></Error>".encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def forward(self, body: bytes, fault: str) -> None:
        server = http.client.HTTPConnection("127.0.0.1", int(sys.argv[2]))
        headers = {name: text for name, text in self.headers.items() if name != "Expect"}
        server.request(self.command, self.path, body, headers)
        response = server.getresponse()
        data = response.read()
        server.close()
        if self.command == "PUT" and response.status == 200 and "partNumber" not in self.path:
            written.add(self.path.split("?")[0])
        self.close_connection = fault.endswith("answer")
        if fault == "no answer":
            return
        self.send_response_only(response.status)
        for name, text in response.getheaders():
            is_length = name == "Content-Length" and self.command != "HEAD"
            if name not in ("Transfer-Encoding", "Connection") and not is_length:
                self.send_header(name, text)
        if self.command != "HEAD":
            self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data[: len(data) // 2] if fault == "half an answer" else data)

    def serve(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        percent = float((folder / "percent").read_text())
        fault = random.choice(FAULTS) if random.uniform(0, 100) < percent else ""
        if fault:
            with open(folder / "faults", "a") as log:
                print(fault, self.command, file=log)
        is_writer = "Credential=writer/" in self.headers.get("Authorization", "")
        if is_writer and self.command == "PUT" and self.path.split("?")[0] in written:
            self.refuse(403)
        elif fault.isdigit():
            self.refuse(int(fault))
        else:
            time.sleep(random.uniform(0, 1) if fault == "delay" else 0)
            self.forward(body, fault)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve


random.seed(1)
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Proxy).serve_forever()
