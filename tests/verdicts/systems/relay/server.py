"""Correct until it is restarted. Then it

    starts-slowly       listens after the delay
    catches-up-slowly   copies the log in steps, which together take the delay
    exits-at-first      exits until the delay has passed
    never-starts, keeps-exiting, stops-copying, skips-an-entry, stops-delivering
"""

import contextlib
import json
import socketserver
import sys
import threading
import time
from pathlib import Path

import wire

ip, primary, mode, delay = *sys.argv[1:4], float(sys.argv[4])
guard, path, restarted = threading.Lock(), Path("journal"), Path("restarted")
if not path.exists():
    mode = "works"
elif not restarted.exists():
    restarted.touch()
journal = path.open("a", buffering=1)
log = [json.loads(line) for line in path.read_text().splitlines()]


def age():
    return time.time() - restarted.stat().st_mtime


def append(entry):
    print(json.dumps(entry), file=journal)
    log.append(entry)


def elements():
    taken = {value for f, value in log if f == "take"}
    return [value for f, value in log if f == "add" and value not in taken]


def answer(f, value):
    if f in ("add", "enqueue"):
        append(["add", value])
    elif f == "dequeue":
        if mode == "stops-delivering" or not elements():
            return "no-message", None
        append(["take", value := elements()[0]])
    elif f == "replica-state":
        value = {"position": len(log), "state": {"elements": len(elements())}}
    else:
        value = log[value:] if f == "copy" else elements()
    return None, value


def copy():
    skips = mode == "skips-an-entry"
    while ip != primary and mode != "stops-copying":
        with contextlib.suppress(OSError, ValueError):
            entries = wire.call(primary, ["copy", len(log)], 1)[1]
            with guard:
                for entry in entries[:1] if mode == "catches-up-slowly" and age() < delay else entries:
                    append(["skip", None] if skips else entry)
                    skips = False
        time.sleep(1 if mode == "catches-up-slowly" else 0.05)


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError, ValueError):
            request = json.loads(self.rfile.readline())
            with guard:
                reply = answer(*request)
            self.wfile.write(json.dumps(reply).encode() + b"\n")


print("starting", flush=True)
if mode == "keeps-exiting" or mode == "exits-at-first" and age() < delay:
    sys.exit(3)
time.sleep({"starts-slowly": delay, "never-starts": 1e6}.get(mode, 0))
threading.Thread(target=copy, daemon=True).start()
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer.request_queue_size = 64
socketserver.ThreadingTCPServer((ip, 7000), Handler).serve_forever()
