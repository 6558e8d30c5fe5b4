package main

import (
	"fmt"
	"strings"
)

// haproxyBase is what all cases share. Its check only connects: the bad containers pass an HTTP check too,
// and overloaded containers would fail it. A container that is marked down returns after two checks.
const haproxyBase = `global
  maxconn 4000
  nbthread 1
defaults
  mode http
  timeout connect 2s
  timeout client 30s
  timeout server 30s
  timeout tunnel 1h
  retries 2
  retry-on conn-failure empty-response
  option redispatch 1
  option abortonclose
listen web
  balance leastconn
  http-request disable-l7-retry if METH_POST
  default-server check observe layer7 error-limit 5 on-error mark-down downinter 15s fastinter 15s
`

func (t *trial) haproxyConfig(addrs []string) string {
	reuse := []string{"http-reuse safe"}
	if t.tunesKeepAlive() {
		reuse = []string{"http-reuse never", "option http-server-close"}
	}

	lines := append(reuse, "bind "+strings.Join(addrs, ","))
	lines = append(lines, t.haproxy...)
	for i, row := range t.rows {
		lines = append(lines, fmt.Sprintf("server s%d %s", i, row.Addr))
	}
	return haproxyBase + "  " + strings.Join(lines, "\n  ") + "\n"
}
