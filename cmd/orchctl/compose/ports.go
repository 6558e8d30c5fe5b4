package compose

import (
	"path"
	"strings"

	"github.com/distribution/reference"

	"orch/fsm"
)

// These tables guess the protocol of a port when the file does not specify one. The rule is
// documented in docs/services.md.

// tcpPorts are well-known ports that do not serve HTTP: databases, queues, mail and shells.
var tcpPorts = map[int]bool{
	21: true, 22: true, 25: true, 53: true, 110: true, 143: true, 389: true, 465: true, 587: true, 636: true, 993: true, 995: true,
	1433: true, 1521: true, 1883: true, 2181: true, 3306: true, 4222: true, 5432: true, 5671: true, 5672: true, 6379: true, 7687: true,
	8883: true,
	9042: true, 9092: true, 11211: true, 26257: true, 27017: true,
}

// grpcPort is the conventional port of gRPC servers.
const grpcPort = 50051

// httpPortRanges are the inclusive ranges of conventional HTTP ports.
var httpPortRanges = [][2]int{{80, 81}, {3000, 3999}, {4000, 4000}, {4200, 4200}, {5000, 5001}, {5173, 5173}, {8000, 8999}}

// guessProtocol returns the likely protocol of a container port.
func guessProtocol(port int) string {
	switch {
	case tcpPorts[port]:
		return fsm.TCP
	case port == grpcPort:
		return fsm.HTTP2
	}
	for _, r := range httpPortRanges {
		if r[0] <= port && port <= r[1] {
			return fsm.HTTP
		}
	}
	return fsm.TCP
}

// wellKnownImagePorts are the ports of images that are often used without specifying a port.
var wellKnownImagePorts = map[string]int{
	"postgres": 5432, "postgresql": 5432, "postgis": 5432, "pgvector": 5432, "timescaledb": 5432, "mysql": 3306, "mysql-server": 3306,
	"mariadb": 3306, "percona": 3306,
	"redis": 6379, "redis-stack-server": 6379, "valkey": 6379, "keydb": 6379, "memcached": 11211, "mongo": 27017, "mongodb": 27017,
	"rabbitmq": 5672, "nats": 4222,
	"eclipse-mosquitto": 1883, "kafka": 9092, "zookeeper": 2181, "cassandra": 9042, "neo4j": 7687, "nginx": 80, "httpd": 80, "caddy": 80,
}

// wellKnownPort returns the conventional port of an image, or 0.
func wellKnownPort(image string) int {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return 0
	}
	return wellKnownImagePorts[strings.ToLower(path.Base(reference.Path(named)))]
}
