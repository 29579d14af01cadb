"""Makes the calls that arrive on standard input with the Python client. README.md has the protocol."""

import base64
import json
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import manykv

clients = {}
printing = threading.Lock()


def decode(fields):
    return base64.b64decode(fields["base64"]) if "base64" in fields else fields


def encode(value):
    if isinstance(value, manykv.Entry):
        try:
            text = value.text()
        except ValueError:
            text = None
        fields = {"key": value.key, "version": value.version, "ttl": value.ttl, "text": text}
        return fields | {"bytes": base64.b64encode(value.bytes).decode()}
    raise TypeError(value)


def send(message):
    line = json.dumps(message, default=encode)
    with printing:
        print(line, flush=True)


def run(call):
    settings = json.dumps(call["connect"])
    client = clients.get(settings) or clients.setdefault(settings, manykv.connect(**call["connect"]))
    method, args = call["method"], call["args"]
    if method == "change":
        args = [[manykv.Change(**change) for change in args[0]]]
    result = getattr(client.bucket(call["bucket"]), method)(*args, **call["options"])

    if method == "watch":
        for event in result:
            send({"id": call["id"], "event": event._asdict()})
    if method == "keys":
        return list(result)
    return result._asdict() if method == "get_partial" else result


def serve(call):
    try:
        send({"id": call["id"], "result": run(call)})
    except manykv.Error as error:
        send({"id": call["id"], "error": vars(error) | {"message": str(error)}})
    except Exception as error:
        code = "misuse" if isinstance(error, TypeError | ValueError) else "bug"
        send({"id": call["id"], "error": {"code": code, "message": repr(error)}})


with ThreadPoolExecutor(64) as threads:
    for line in sys.stdin.buffer:
        call = json.loads(line, object_hook=decode)
        if call["method"] == "watch":  # it never returns
            threading.Thread(target=serve, args=[call], daemon=True).start()
        else:
            threads.submit(serve, call)
printing.acquire()  # a watch must not print while the interpreter ends
