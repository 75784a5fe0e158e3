"""Runs and submits the task type "words" with the standard library of Python 3.15. See docs/jobs/http-workers.md.

    SECRETS='{"default": "..."}' python3 words.py serve PORT
    API_TOKEN=... python3 words.py submit TYPE_URL ID '{"text": "one two", "seconds": 5}'
"""
import hashlib
import hmac
import json
import os
import sys
import threading
import time
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen


def call(method, url, token, body=None, retry_seconds=120):
    """Calls the task API. These calls are idempotent, so they are repeated while it is unavailable."""
    headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
    request = Request(url, body and json.dumps(body).encode(), headers, method=method)
    deadline = time.monotonic() + retry_seconds
    while True:
        try:
            with urlopen(request, timeout=60) as response:
                return json.load(response)
        except (OSError, HTTPException) as error:
            if isinstance(error, HTTPError) and error.code < 500 and error.code != 429:
                raise RuntimeError(f"{url}: {error.code} {error.read().decode()}") from None
            if time.monotonic() > deadline:
                raise
            print(f"retrying {url}: {error}", file=sys.stderr)
            time.sleep(1)


def submit(type_url, task_id, task_input):
    url, token = f"{type_url}/{quote(task_id, safe='')}", os.environ["API_TOKEN"]
    call("PUT", url, token, {"input": task_input})
    while True:
        status = call("GET", f"{url}?waitMs=20000", token)
        if status["state"] == "done":
            return status["result"]
        if status["state"] in ("failed", "cancelled"):
            raise RuntimeError(status)


results, locks = {}, {}


def count_words(key, job):
    """Does the work once for each idempotency key. A real service commits the key with its work, in its database."""
    with locks.setdefault(key, threading.Lock()):
        if key not in results:
            time.sleep(job.get("seconds") or 0)
            results[key] = len(job["text"].split())
        return results[key]


def long_job(key, job, callback):
    try:
        outcome = {"result": count_words(key, job)}
    except Exception as error:
        outcome = {"error": str(error)}
    call("POST", callback["url"], callback["token"], outcome, callback["timeoutMs"] / 1000)


class Handler(BaseHTTPRequestHandler):
    def do_HEAD(self):
        self.send_response(204)
        self.end_headers()

    def do_POST(self):
        size = int(self.headers.get("content-length", 0))
        if not 0 <= size <= 1 << 20:
            return self.respond(413, {"error": "the limit is 1 MiB"})
        body = self.rfile.read(size)
        if not self.is_signed(body):
            return self.respond(401, {"error": "invalid signature"})
        task = json.loads(body)
        key, job = self.headers["quorate-idempotency-key-v2"], task["input"]
        if not isinstance(job, dict) or not isinstance(job.get("text"), str):
            return self.respond(422, {"error": "text must be a string"})
        if job.get("seconds"):
            threading.Thread(target=long_job, args=(key, job, task["callback"])).start()
            return self.respond(202, {})
        self.respond(200, {"result": count_words(key, job)})

    def is_signed(self, body):
        key, timestamp, idempotency_key, signature = (
            self.headers.get(f"quorate-{name}", "")
            for name in ("key", "timestamp", "idempotency-key-v2", "signature-v2")
        )
        secret = self.server.secrets.get(key)
        if not secret or not timestamp.isdecimal() or abs(time.time() - float(timestamp) / 1000) > 60:
            return False
        lines = ["v1", "POST", "task-v2", self.path, timestamp, idempotency_key, hashlib.sha256(body).hexdigest()]
        expected = hmac.new(secret.encode(), "\n".join(lines).encode(), "sha256").hexdigest()
        return hmac.compare_digest(expected.encode(), signature.encode())

    def respond(self, status, value):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    request_queue_size = 128  # Keep it above the workers' total concurrency.


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["serve", port]:
            server = Server(("127.0.0.1", int(port)), Handler)
            server.secrets = json.loads(os.environ["SECRETS"])
            server.serve_forever()
        case ["submit", type_url, task_id, task_input]:
            print(submit(type_url, task_id, json.loads(task_input)))
        case _:
            sys.exit(__doc__)
