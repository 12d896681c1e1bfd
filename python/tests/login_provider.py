"""The discovery document of an OpenID Connect provider."""

import json
from http.server import BaseHTTPRequestHandler


class Discovery(BaseHTTPRequestHandler):
    def do_GET(self):
        issuer = f"http://{self.headers['host']}"
        self.send_response(200)
        self.end_headers()
        self.wfile.write(
            json.dumps(
                dict.fromkeys(
                    ["issuer", "authorization_endpoint", "token_endpoint", "jwks_uri"], issuer
                )
            ).encode()
        )
