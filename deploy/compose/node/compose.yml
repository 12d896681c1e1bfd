# One node of a site with authentication. Copy this folder to each host, and edit node.toml there.
# The manual's guide "Run in a container" has the steps.
name: labkeeper

services:
  node:
    image: labkeeper:0.6.0
    pull_policy: never
    # Devices, gates and the other nodes identify a node by its address.
    network_mode: host
    read_only: true
    cap_drop: [ALL]
    restart: unless-stopped
    # A graceful shutdown takes up to 10 s.
    stop_grace_period: 15s
    volumes: ["./node.toml:/etc/labkeeper/node.toml:ro", "data:/var/lib/labkeeper"]

volumes: { data: {} }
