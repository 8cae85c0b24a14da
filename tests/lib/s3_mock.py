"""As much of S3 as rclone needs for small files, on loopback. Each folder in ROOT is a bucket.

    s3_mock.py PORT ROOT FOLDER

FOLDER/requests gets a line for each request: LIST, HEAD, GET, PUT or DELETE, how many GETs are
under way, and the path. Requests whose kind and path match the regular expression in FOLDER/refused
fail. A GET takes at least as many seconds as FOLDER/delay says.
"""

import contextlib
import email.utils
import hashlib
import http.server
import os
import pathlib
import re
import sys
import time
import urllib.parse

PAGE_ENTRIES = 1000
root, folder = pathlib.Path(sys.argv[2]), pathlib.Path(sys.argv[3])
downloads: set[object] = set()


def setting(name: str) -> str:
    return (folder / name).read_text().strip() if (folder / name).exists() else ""


def listing(bucket: pathlib.Path, prefix: str, marker: str) -> bytes:
    entries = os.scandir(bucket / prefix) if (bucket / prefix).is_dir() else []
    keys = sorted(prefix + entry.name + "/" * entry.is_dir() for entry in entries)
    keys, parts = [key for key in keys if key > marker], []
    for key in keys[:PAGE_ENTRIES]:
        if key.endswith("/"):
            parts.append(f"<CommonPrefixes><Prefix>{key}</Prefix></CommonPrefixes>")
        else:
            about = os.stat(f"{bucket}/{key}")
            stored = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(about.st_mtime))
            parts.append(f"<Contents><Key>{key}</Key><LastModified>{stored}</LastModified>")
            parts.append(f"<Size>{about.st_size}</Size></Contents>")
    if len(keys) > PAGE_ENTRIES:
        parts.append("<IsTruncated>true</IsTruncated>")
        parts.append(f"<NextMarker>{keys[PAGE_ENTRIES - 1]}</NextMarker>")
    return f"<ListBucketResult>{''.join(parts)}</ListBucketResult>".encode()


class Mock(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self, status: int, body: bytes = b"", **headers: str) -> None:
        self.send_response_only(status)
        for name, text in {"Content-Length": str(len(body)), **headers}.items():
            self.send_header(name.replace("_", "-"), text)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def send_file(self, path: pathlib.Path) -> None:
        content = path.read_bytes()
        first, last = self.headers.get("Range", "bytes=0-")[len("bytes="):].split("-")
        self.answer(200, content[int(first):int(last or len(content)) + 1],
                    ETag=f'"{hashlib.md5(content).hexdigest()}"',
                    Last_Modified=email.utils.formatdate(path.stat().st_mtime, usegmt=True))

    def serve(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        name = urllib.parse.unquote(url.path).strip("/")
        query = dict(urllib.parse.parse_qsl(url.query))
        kind, path = "LIST" if "delimiter" in query else self.command, root / name
        target = f"{name}/{query.get('prefix', '')}" if kind == "LIST" else name
        with open(folder / "requests", "a") as log:
            print(kind, len(downloads), target, file=log)
        if kind == "GET":
            downloads.add(self)
            time.sleep(float(setting("delay") or 0))
            downloads.discard(self)
        if setting("refused") and re.search(setting("refused"), f"{kind} {target}"):
            self.answer(403, b"<Error><Code>AccessDenied</Code></Error>")
        elif kind == "LIST":
            self.answer(200, listing(path, query.get("prefix", ""), query.get("marker", "")))
        elif kind == "PUT":
            path.parent.mkdir(parents=True, exist_ok=True)
            partial = folder / f"upload-{id(self)}"
            partial.write_bytes(body)
            partial.rename(path)
            self.answer(200, ETag=f'"{hashlib.md5(body).hexdigest()}"')
        elif kind == "DELETE":
            path.unlink(missing_ok=True)
            with contextlib.suppress(OSError):  # unless it is empty
                path.parent.rmdir()
            self.answer(204)
        elif path.is_file():
            self.send_file(path)
        else:
            self.answer(404, b"<Error><Code>NoSuchKey</Code></Error>")

    do_GET = do_HEAD = do_PUT = do_DELETE = serve


http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Mock).serve_forever()
