package compose

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// A wrong guess of HTTP breaks the port, and a check of a closed port replaces the container.
func TestMainPortProtocolAndCheck(t *testing.T) {
	const nginx = "a: {image: x, ports: ['8080:8080'], configs: [c]}|^configs: {c: {content: 'server { listen %s; }'}}"
	for services, want := range map[string]string{
		"a: {image: x, ports: ['3000:3000']}":                                            "http/3000 tcp",
		"a: {image: x, ports: ['3000:3000'], command: sleep infinity}":                   "http/3000 none",
		"a: {image: x, ports: ['3000:3000'], command: sh -c 'npm i; tail -f /dev/null'}": "http/3000 none",
		"a: {image: x, ports: ['3000:3000'], command: /bin/bash}":                        "http/3000 none",
		"a: {image: x, ports: ['3000:3000'], command: sh -c 'sleep 5 && ./start.sh'}":    "http/3000 tcp",
		"a: {image: x, ports: ['5005:5005', '8090:8090']}":                               "http/8090 tcp",
		"a: {image: x, ports: ['9229:9229']}":                                            "tcp/9229 none",
		"a: {image: x, ports: ['7000:7000']}":                                            "tcp/7000 tcp",
		"a: {image: x, ports: ['53:53', '3000:3000']}":                                   "tcp/53 none",
		"a: {image: rabbitmq, ports: ['5672:5672', '15672:15672']}":                      "tcp/5672 tcp",
		"a: {image: x, ports: ['8080:8080', '8000:80']}":                                 "http/80 tcp",
		"a: {image: x, ports: ['443:8080']}":                                             "tcp/8080 tcp",
		"a: {image: x, ports: ['8443:8081', '8080:8080']}":                               "http/8080 tcp",
		"a: {image: x, ports: ['3000:3000'], environment: [HTTPS=true]}":                 "tcp/3000 tcp",
		"a: {image: x, ports: ['3000:3000'], environment: [DB_SSL=true, TLS_KEY=]}":      "http/3000 tcp",
		"a: {image: x, ports: ['8000:8000'], command: uvicorn --ssl-keyfile /k}":         "tcp/8000 tcp",
		fmt.Sprintf(nginx, "8080 ssl"):                                                   "tcp/8080 tcp",
		fmt.Sprintf(nginx, "8080; listen 8443 ssl"):                                      "http/8080 tcp",
		"a: {image: x, ports: ['3000:3000']}|b: {image: x, command: 'http://a/'}":        "tcp/3000 tcp",
		"a: {image: x, ports: ['3000:3000']}|b: {image: x, command: 'a:3000 http://a'}":  "http/3000 tcp",
		"a: {image: postgres}|b: {image: x, command: 'a:15432'}":                         "tcp/5432 tcp",
		"a: {image: x}|b: {image: x, command: ['a:1234@tcp(host)']}":                     "tcp/8000 none",
	} {
		a := findSpec(t, mustConvertServices(t, Cluster{}, strings.Split(services, "|")...), "a")
		if got := fmt.Sprintf("%s/%d %s", cmp.Or(a.Protocol, appspec.HTTP), a.ContainerPort,
			a.HealthType()); got != want {
			t.Errorf("%s: main port and check are %s, want %s", services, got, want)
		}
	}
}
