"""Models of the services that receive notifications. Each applies the rules of its documentation.

A model takes a request, and returns what a person would read. It raises `Refusal` otherwise.
"""

import contextlib
import json
import re
import threading
from collections.abc import Callable, Iterator
from datetime import datetime
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple
from urllib.parse import parse_qsl


class Request(NamedTuple):
    method: str
    path: str
    content_type: str
    body: bytes

    def json(self) -> Any:
        require(self.method == "POST", "the method is not POST")
        require(self.content_type == "application/json", "the body is not declared as JSON")
        return json.loads(self.body)


class Response(NamedTuple):
    body: str
    status: int = HTTPStatus.OK
    retry_after_s: int | None = None


class Refusal(Exception):
    """The reason for status 400."""


def require(condition: object, reason: str) -> None:
    if not condition:
        raise Refusal(reason)


@contextlib.contextmanager
def serving(respond: Callable[[Request], Response]) -> Iterator[str]:
    """Serves one request at a time on loopback. Yields the server's URL."""
    lock = threading.Lock()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            request = Request(self.command, self.path, self.headers.get("content-type", ""), body)
            try:
                with lock:
                    response = respond(request)
            except (Refusal, KeyError, ValueError) as error:
                response = Response(repr(error), HTTPStatus.BAD_REQUEST)

            self.send_response(response.status)
            if response.retry_after_s:
                self.send_header("retry-after", str(response.retry_after_s))
            self.send_header("content-length", str(len(response.body.encode())))
            self.end_headers()
            self.wfile.write(response.body.encode())

        def do_GET(self) -> None:
            self.do_POST()

        def log_message(self, *_: object) -> None:
            """Keeps the requests out of the test's output."""

    class Server(ThreadingHTTPServer):
        request_queue_size = 64

    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Service:
    """`shown` has the text of each accepted message."""

    def __init__(self) -> None:
        self.shown: list[str] = []


class Slack(Service):
    def __call__(self, request: Request) -> Response:
        message = request.json()
        require(not re.search("[<>&]", message["text"]), "the fallback text has markup")

        texts = []
        for block in message["blocks"]:
            text = block["text"]
            require(block["type"] == "section", "invalid_blocks")
            require(1 <= len(text["text"]) <= 3000, "invalid_blocks")
            require(text["type"] == "plain_text", "markup would be interpreted")
            texts.append(text["text"])

        self.shown.append("\n".join(texts))
        return Response("ok")


class Teams(Service):
    def __call__(self, request: Request) -> Response:
        message = request.json()
        [attachment] = message["attachments"]
        card = attachment["content"]
        require(message["type"] == "message", "the type is not message")
        require(attachment["contentType"] == "application/vnd.microsoft.card.adaptive", "no card")
        require(card["type"] == "AdaptiveCard", "no card")
        require(float(card["version"]) >= 1.2, "RichTextBlock needs version 1.2")
        require(len(request.body) <= 28_000, "the message is too large")

        texts = []
        for block in card["body"]:
            require(block["type"] == "RichTextBlock", "Markdown would be interpreted")
            require(all(run["type"] == "TextRun" for run in block["inlines"]), "no text run")
            texts += [run["text"] for run in block["inlines"]]

        self.shown.append("\n".join(texts))
        return Response("", HTTPStatus.ACCEPTED)


class Ntfy(Service):
    priority = 0

    def __call__(self, request: Request) -> Response:
        message = request.json()
        require(request.path == "/", "JSON must be sent to the root URL")
        require(re.fullmatch(r"[-\w]{1,64}", message["topic"]), "invalid topic")
        require(message["priority"] in (1, 2, 3, 4, 5), "the priority is not a number from 1 to 5")
        require(len(message["message"].encode()) <= 4096, "the message is too large")
        require(not message.get("markdown"), "Markdown would be interpreted")

        self.priority = max(self.priority, message["priority"])
        self.shown.append(f"{message['title']}\n{message['message']}")
        return Response('{"event": "message"}')


class Telegram(Service):
    def __call__(self, request: Request) -> Response:
        message = request.json()
        require(isinstance(message["chat_id"], int | str), "chat not found")
        require(1 <= len(message["text"]) <= 4096, "the text is empty or too long")
        require("parse_mode" not in message, "markup would be interpreted")

        self.shown.append(message["text"])
        return Response('{"ok": true}')


class PagerDuty(Service):
    def __init__(self) -> None:
        super().__init__()
        # The status and the severity of each incident, by its key.
        self.incidents: dict[str, tuple[str, str]] = {}

    def __call__(self, request: Request) -> Response:
        event = request.json()
        action, key = event["event_action"], event["dedup_key"]
        require(request.path == "/v2/enqueue", "not found")
        require(len(event["routing_key"]) == 32, "routing_key must have 32 characters")
        require(action in ("trigger", "acknowledge", "resolve"), "invalid event_action")
        require(1 <= len(key) <= 255, "invalid dedup_key")

        status, severity = self.incidents.get(key, ("resolve", ""))
        if action == "trigger":
            payload = event["payload"]
            require(1 <= len(payload["summary"]) <= 1024 and payload["source"], "invalid payload")
            require(payload["severity"] in ("critical", "error", "warning", "info"), "severity")
            datetime.fromisoformat(payload["timestamp"])

            # An open incident only logs a further trigger.
            if status == "resolve":
                self.incidents[key] = action, payload["severity"]
                self.shown.append(payload["summary"])
        elif status != "resolve":
            self.incidents[key] = action, severity

        return Response('{"status": "success"}', HTTPStatus.ACCEPTED)


class Sms(Service):
    def __call__(self, request: Request) -> Response:
        require(request.content_type == "application/x-www-form-urlencoded", "not a form")
        fields = parse_qsl(request.body.decode("ascii"), strict_parsing=True)
        require(sorted(name for name, _ in fields) == ["Body", "From", "To"], "wrong fields")
        require(re.fullmatch(r"\+\d+", dict(fields)["To"]), "invalid number")

        self.shown.append(dict(fields)["Body"])
        return Response("{}", HTTPStatus.CREATED)
