# A trial setup: three nodes without authentication and the demo's simulated devices, all on this host's loopback interface.
#   docker load < labkeeper_0.6.0_amd64.oci.tar && docker compose up       then open http://127.0.0.1:7680
# In a lab, each host runs one such node, with its own node.toml.
name: labkeeper

x-program: &program
  image: labkeeper:0.6.0
  pull_policy: never
  # Devices, gates and the other nodes identify a node by its address.
  network_mode: host
  read_only: true
  cap_drop: [ALL]
x-node: &node
  <<: *program
  restart: unless-stopped
  # A graceful shutdown takes up to 10 s.
  stop_grace_period: 15s
x-tool: &tool
  <<: *program
  healthcheck: { disable: true }
  volumes: ["../demo/site.toml:/etc/labkeeper/site.toml:ro"]

services:
  devices:
    <<: *tool
    command: sim --site /etc/labkeeper/site.toml
  lab-a:
    <<: *node
    volumes: ["./lab-a.toml:/etc/labkeeper/node.toml:ro", "lab-a:/var/lib/labkeeper"]
  lab-b:
    <<: *node
    volumes: ["./lab-b.toml:/etc/labkeeper/node.toml:ro", "lab-b:/var/lib/labkeeper"]
    environment: { LABKEEPER_ENDPOINTS: "127.0.0.1:7601" }
  lab-c:
    <<: *node
    volumes: ["./lab-c.toml:/etc/labkeeper/node.toml:ro", "lab-c:/var/lib/labkeeper"]
    environment: { LABKEEPER_ENDPOINTS: "127.0.0.1:7602" }

  # These services are idempotent: each exits immediately if its work is already done.
  found:
    <<: *tool
    volumes: ["./lab-a.toml:/etc/labkeeper/node.toml:ro"]
    command: setup --open --found
  join-b:
    <<: *tool
    volumes: ["./lab-b.toml:/etc/labkeeper/node.toml:ro"]
    command: setup --open --to 127.0.0.1:7600
    depends_on: { found: &done { condition: service_completed_successfully } }
  join-c:
    <<: *tool
    volumes: ["./lab-c.toml:/etc/labkeeper/node.toml:ro"]
    command: setup --open --to 127.0.0.1:7600
    depends_on: { join-b: *done }
  declare:
    <<: *tool
    command: site apply /etc/labkeeper/site.toml --yes --timeout 30s
    depends_on: { join-c: *done }

volumes: { lab-a: {}, lab-b: {}, lab-c: {} }
