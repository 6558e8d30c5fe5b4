package main

import (
	"fmt"
	"strings"
)

// nginxTemplate leaves nginx its defaults: round robin, buffered bodies and, before 1.29.7, a new connection for
// each request.
// It only lifts the limits on connections and on the size of a body, which would refuse the traffic of some cases.
// A single process leaves no worker behind when it is killed.
const nginxTemplate = `daemon off;
master_process off;
pid %[1]s.pid;
events { worker_connections 4000; }
http {
  access_log off;
  client_max_body_size 0;
  client_body_temp_path %[1]s.temp;
  proxy_temp_path %[1]s.temp;
  fastcgi_temp_path %[1]s.temp;
  scgi_temp_path %[1]s.temp;
  uwsgi_temp_path %[1]s.temp;
  upstream %[2]s { %[3]s}
  server {
    %[4]s
    location / { proxy_pass http://%[2]s; }
  }
}
`

// nginxConfig returns the configuration of an nginx whose own files have names that begin with pathPrefix.
func (t *trial) nginxConfig(pathPrefix string, addrs []string) string {
	var servers, listeners strings.Builder
	for _, row := range t.rows {
		fmt.Fprintf(&servers, "server %s; ", row.Addr)
	}
	for _, addr := range addrs {
		fmt.Fprintf(&listeners, "listen %s; ", addr)
	}

	// nginx sends the name of the upstream as Host.
	return fmt.Sprintf(nginxTemplate, pathPrefix, t.host(), &servers, &listeners)
}
