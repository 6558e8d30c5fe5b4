package compose

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// These tables guess the protocol of a port when the file does not specify one. The rule is
// outlined in docs/reference/compose.md, 'Ports'.

// tcpPorts are well-known ports that do not serve HTTP: databases, queues, mail and shells.
var tcpPorts = map[int]bool{
	21: true, 22: true, 25: true, 53: true, 110: true, 143: true, 389: true, 465: true, 587: true, 636: true, 993: true, 995: true,
	1433: true, 1521: true, 1883: true, 2181: true, 3306: true, 4222: true, 5432: true, 5671: true, 5672: true, 6379: true, 7687: true,
	8883: true,
	9042: true, 9092: true, 11211: true, 26257: true, 27017: true,
}

// httpPortRanges are the inclusive ranges of conventional HTTP ports.
var httpPortRanges = [][2]int{{80, 81}, {3000, 3999}, {4000, 4000}, {4200, 4200}, {5000, 5001}, {5173, 5173}, {8000, 8999}}

// usualHTTPPorts are the ports in httpPortRanges that hardly ever serve another protocol. The rest
// need evidence, because plain TCP is right for any program and HTTP is not.
var usualHTTPPorts = []int{80, 81, 3000, 3001, 3002, 3003, 3004, 3005, 3030, 3080, 3100, 3333, 3456, 4000, 4200, 5000, 5173,
	8000, 8001, 8002, 8003, 8008, 8010, 8025, 8055, 8065, 8069, 8080, 8081, 8082, 8083, 8084, 8085, 8086, 8088, 8090, 8096,
	8111, 8112, 8123, 8181, 8384, 8501, 8686, 8787, 8800, 8888, 8989}

// tcpImages use such ports for other protocols.
var tcpImages = []string{"logstash", "aerospike", "aerospike-server", "tidb"}

// tlsPorts are the conventional ports of HTTPS.
var tlsPorts = []int{443, 4443, 8443, 9443}

// grpcPorts serve gRPC, whose clients often write their addresses with http://.
var grpcPorts = []int{2379, 2380, 3200, 4317, 6334, 7233, 8502, 9095, 19530, appspec.GRPCPort}

// plainHTTPSchemes are the URL schemes that the HTTP proxy serves.
var plainHTTPSchemes = []string{"http", "ws"}

// otherProtocolRE matches the name of a variable that sets a port which is not plain HTTP.
var otherProtocolRE = lazyregexp.New(`(?i)(grpc|https|tls|ssl|tcp)_?(port|listen|addr|bind)`)

// tlsSettingRE matches a variable or option that gives a server its private key, or turns on TLS.
var tlsSettingRE = lazyregexp.New(`(?i)^[\w.-]*(tls|ssl|https)[\w.-]*key[\w.-]*(=.|$)|^--(key-?file|certfile)\b|^(https|tls|ssl)(_enabled?)?=(true|1|on)$`)

// hasTLSSettings reports whether a service may do its own TLS on its main port.
func (n *serviceNetwork) hasTLSSettings() bool {
	settings := strings.Fields(strings.Join(slices.Concat(n.Entrypoint, n.Command), " "))
	for name, value := range n.Environment {
		if value != nil && *value != "" {
			settings = append(settings, name+"="+*value)
		}
	}
	publishesTLS := n.main != nil && n.main.suggestsTLS()
	configuresTLS := n.port != httpPort && slices.ContainsFunc(settings, tlsSettingRE.MatchString)
	return publishesTLS || configuresTLS || slices.Contains(n.references.tlsListeners, n.port)
}

// inferProtocol returns the protocol of a new service's main port: HTTP if the file or the port's
// number shows that, and otherwise TCP.
func (n *serviceNetwork) inferProtocol() string {
	port, published := n.port, n.main != nil
	var http, other, bare bool
	for _, a := range slices.Concat(n.incoming, n.references.addressesOf(append(n.hostNames(), "localhost", "127.0.0.1", "0.0.0.0")...)) {
		switch {
		case a.port != port:
		case slices.Contains(plainHTTPSchemes, a.scheme):
			http = true
		case a.scheme != "":
			other = true
		case slices.Contains(n.incoming, a):
			bare = true
		}
	}

	for name, value := range n.Environment {
		if value != nil && otherProtocolRE.MatchString(name) && strings.HasSuffix(":"+*value, ":"+strconv.Itoa(port)) {
			other = true
		}
	}

	switch {
	case other || tcpPorts[port] || slices.Contains(tlsPorts, port) || slices.Contains(grpcPorts, port):
		return appspec.TCP
	case slices.Contains(tcpImages, imageBaseName(n.Image)) || n.hasTLSSettings():
		return appspec.TCP
	case port != httpPort && n.usesPort80(): // port 80 of an HTTP service's name leads to its main port
		return appspec.TCP
	case http && guessProtocol(port) == appspec.HTTP: // MinIO on port 9000 must not compete for port 80
		return appspec.HTTP
	case slices.Contains(usualHTTPPorts, port) && (published || port == 80 || !bare):
		return appspec.HTTP
	}

	return appspec.TCP
}

// usesPort80 reports whether other services connect to port 80. Beside an address with the main
// port, a URL without one is usually the name of an upstream in nginx.
func (n *serviceNetwork) usesPort80() bool {
	usesMainPort := slices.ContainsFunc(n.incoming, func(a address) bool { return a.port == n.port })
	return slices.ContainsFunc(n.incoming, func(a address) bool {
		impliesPort80 := a.port == 0 && a.scheme == "http"
		return a.port == httpPort || (impliesPort80 && !usesMainPort)
	})
}

// guessProtocol returns the protocol that the number of a container port suggests.
func guessProtocol(port int) string {
	switch {
	case tcpPorts[port]:
		return appspec.TCP
	case port == appspec.GRPCPort:
		return appspec.HTTP2
	}
	for _, r := range httpPortRanges {
		if r[0] <= port && port <= r[1] {
			return appspec.HTTP
		}
	}
	return appspec.TCP
}

var listenSettingRE = lazyregexp.New(`(?i)port|listen|bind|flags|args`)

// runsWellKnownServer reports whether a service is a well-known image that listens on this
// port, and nothing changes that.
func (n *serviceNetwork) runsWellKnownServer(port int) bool {
	configured := len(n.Command)+len(n.Entrypoint)+len(n.Configs) > 0 || n.Build != nil ||
		slices.ContainsFunc(n.Volumes, func(v types.ServiceVolumeConfig) bool {
			return v.Type == types.VolumeTypeBind && (strings.Contains(v.Target, "/etc") || strings.Contains(v.Target, "conf"))
		}) ||
		slices.ContainsFunc(slices.Collect(maps.Keys(n.Environment)), listenSettingRE.MatchString)
	rebuiltWebServer := port == httpPort && strings.Contains(n.Image, "/") // these often listen on 8080
	return port != 0 && port == wellKnownPort(n.Image) && !configured && !rebuiltWebServer
}
