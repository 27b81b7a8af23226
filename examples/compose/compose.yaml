# Three servers and two agents in containers, for a laptop or CI. See docs/start/containers.md.
name: reckon

x-node: &node
  image: ${RECKON_IMAGE:-reckon.local/node:0.7.0}
  restart: unless-stopped
  stop_grace_period: 30s

# The longest election timeout, because all five nodes share the CPUs of one host.
x-server: &server
  <<: *node
  command: server --election-timeout 1500ms --join https://172.28.44.11:6443

x-agent: &agent
  <<: *node
  command: agent --server https://172.28.44.11:6443
  privileged: true
  cgroup: private
  tmpfs: ["/run:exec"]

# The addresses are fixed, because members and certificates record them.
services:
  server-1:
    <<: *server
    command: server --election-timeout 1500ms --init
    hostname: server-1
    networks: {default: {ipv4_address: 172.28.44.11}}
    ports: ["127.0.0.1:${RECKON_PORT:-6443}:6443"]
    volumes: ["server-1:/var/lib/reckon", "tokens:/tokens"]
  server-2:
    <<: *server
    hostname: server-2
    networks: {default: {ipv4_address: 172.28.44.12}}
    volumes: ["server-2:/var/lib/reckon", "tokens:/tokens:ro"]
  server-3:
    <<: *server
    hostname: server-3
    networks: {default: {ipv4_address: 172.28.44.13}}
    volumes: ["server-3:/var/lib/reckon", "tokens:/tokens:ro"]
  agent-1:
    <<: *agent
    hostname: agent-1
    networks: {default: {ipv4_address: 172.28.44.21}}
    volumes: ["agent-1:/var/lib/reckon-agent", "./images:/var/lib/reckon-agent/images:ro", "tokens:/tokens:ro", "/lib/modules:/lib/modules:ro"]
  agent-2:
    <<: *agent
    hostname: agent-2
    networks: {default: {ipv4_address: 172.28.44.22}}
    volumes: ["agent-2:/var/lib/reckon-agent", "./images:/var/lib/reckon-agent/images:ro", "tokens:/tokens:ro", "/lib/modules:/lib/modules:ro"]

networks:
  default:
    ipam: {config: [{subnet: 172.28.44.0/24}]}

volumes: {server-1: {}, server-2: {}, server-3: {}, agent-1: {}, agent-2: {}, tokens: {}}
