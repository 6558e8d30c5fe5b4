package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"orch/scripts/testkit/testutil"
)

// peerProxy is a proxy that the benchmark can measure.
type peerProxy struct {
	name       string
	binary     string // must be installed; "" means this benchmark itself
	args       func(b *benchmark, at peerSite) []string
	configFile string // name of the configuration file
	config     func(b *benchmark, at peerSite) string
}

// peerSite is where one proxy listens and keeps its files.
type peerSite struct{ name, addr, tlsAddr, dir string }

var allPeers = []peerProxy{
	{name: "own", args: func(b *benchmark, at peerSite) []string { return b.proxyArgs(at, b.options.procs) }},
	{name: "haproxy", binary: "haproxy", configFile: "haproxy.cfg", config: haproxyConfig,
		args: func(_ *benchmark, at peerSite) []string {
			return []string{"-db", "-f", filepath.Join(at.dir, "haproxy.cfg")}
		}},
	{name: "nginx", binary: "nginx", configFile: "nginx.conf", config: nginxConfig,
		args: func(_ *benchmark, at peerSite) []string {
			return []string{"-p", at.dir, "-e", filepath.Join(at.dir, "error.log"), "-c", filepath.Join(at.dir, "nginx.conf")}
		}},
	{name: "caddy", binary: "caddy", configFile: "Caddyfile", config: caddyConfig,
		args: func(_ *benchmark, at peerSite) []string {
			return []string{"run", "--adapter", "caddyfile", "--config", filepath.Join(at.dir, "Caddyfile")}
		}},
}

// orchWithProcs returns orch's proxy with a different GOMAXPROCS.
func orchWithProcs(procs string) peerProxy {
	return peerProxy{name: "own@" + procs, args: func(b *benchmark, at peerSite) []string { return b.proxyArgs(at, procs) }}
}

// baselinePeer returns the proxy of another build of this benchmark.
func baselinePeer(binary string) peerProxy {
	return peerProxy{name: "before", binary: binary,
		args: func(b *benchmark, at peerSite) []string { return b.proxyArgs(at, "0") }}
}

func peerNames() (out []string) {
	for _, p := range allPeers {
		out = append(out, p.name)
	}
	return out
}

func haproxyConfig(b *benchmark, at peerSite) string {
	s := fmt.Sprintf(`global
  maxconn 10200
  no strict-limits
  nbthread %d
defaults
  mode http
  timeout connect 500ms
  timeout client 75s
  timeout server 30s
  timeout http-request 10s
  option forwardfor
  option splice-auto
  http-reuse always
frontend in
  bind %s
  bind %s ssl crt %s alpn h2,http/1.1 ssl-min-ver TLSv1.3 ciphersuites %s curves X25519
  default_backend rows
backend rows
  balance roundrobin
`, b.options.threads, at.addr, at.tlsAddr, b.certFile(), cipherSuite)
	for i, a := range b.backends {
		s += fmt.Sprintf("  server r%d %s maxconn 1024\n", i, a)
	}
	return s
}

func nginxConfig(b *benchmark, at peerSite) string {
	dir, rows := at.dir, ""
	for _, a := range b.backends {
		rows += "    server " + a + ";\n"
	}
	return fmt.Sprintf(`worker_processes %d;
daemon off;
pid %s/pid;
error_log %s/error.log;
events { worker_connections 8000; }
http {
  access_log off;
  client_body_temp_path %s/body;
  proxy_temp_path %s/proxy;
  fastcgi_temp_path %s/f;
  uwsgi_temp_path %s/u;
  scgi_temp_path %s/s;
  keepalive_requests 100000000;
  client_max_body_size 16m;
  upstream rows {
%s    keepalive 512;
    keepalive_requests 100000000;
  }
  server {
    listen %s backlog=4096;
    listen %s ssl http2 backlog=4096;
    ssl_certificate %s;
    ssl_certificate_key %s;
    ssl_protocols TLSv1.3;
    ssl_conf_command Ciphersuites %s;
    ssl_ecdh_curve X25519;
    location / {
      proxy_pass http://rows;
      proxy_http_version 1.1;
      proxy_set_header Connection "";
      proxy_set_header Host $host;
      proxy_set_header X-Forwarded-For $remote_addr;
      proxy_request_buffering off;
    }
  }
}
`, b.options.threads, dir, dir, dir, dir, dir, dir, dir, rows, at.addr, at.tlsAddr, b.certFile(), b.certFile(), cipherSuite)
}

// caddyConfig raises the number of idle upstream connections to nginx's. With the default, Caddy
// would keep reconnecting to the backends.
func caddyConfig(b *benchmark, at peerSite) string {
	return fmt.Sprintf(`{
  admin off
  auto_https off
  log {
    level ERROR
  }
  servers {
    protocols h1 h2
  }
}
(rows) {
  bind 127.0.0.1
  reverse_proxy %s {
    lb_policy round_robin
    transport http {
      keepalive_idle_conns_per_host 512
      compression off
    }
  }
}
http://%s {
  import rows
}
https://%s {
  import rows
  tls %s %s {
    protocols tls1.3
    curves x25519
  }
}
`, strings.Join(b.backends, " "), at.addr, at.tlsAddr, b.certFile(), b.certFile())
}

// childProcess is a running proxy or helper.
type childProcess struct {
	name    string
	addr    string
	tlsAddr string // only proxies have one
	cmd     *exec.Cmd
}

// benchmark holds the processes of one run.
type benchmark struct {
	options  options
	dir      string
	self     string
	backends []string
	roots    *x509.CertPool  // contains the certificate that all proxies serve
	running  []*childProcess // the proxies
	helpers  []*childProcess
}

// newBenchmark starts the backends.
func newBenchmark(ctx context.Context, o options, dir string) (*benchmark, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	b := &benchmark{options: o, dir: dir, self: self}
	if err := b.writeCertificate(); err != nil {
		return nil, err
	}
	for range 3 {
		b.backends = append(b.backends, reserveAddr())
	}
	p, err := b.startProcess(ctx, peerSite{name: "backend", addr: b.backends[0]}, self, "-role=backend", "-addr="+strings.Join(b.backends, ","))
	if err != nil {
		return nil, err
	}
	b.helpers = append(b.helpers, p)
	return b, nil
}

// proxyArgs returns the arguments that run this binary as a proxy.
func (b *benchmark) proxyArgs(at peerSite, procs string) []string {
	profile := ""
	if b.options.profile != "" {
		profile = filepath.Join(b.options.profile, at.name+".pprof")
	}
	return []string{
		"-role=proxy", "-procs=" + procs, "-profile=" + profile,
		"-tls-addr=" + at.tlsAddr, "-cert=" + b.certFile(), "-addr=" + at.addr + "," + strings.Join(b.backends, ","),
	}
}

// startPeer starts a proxy, or skips it if it is not installed.
func (b *benchmark) startPeer(ctx context.Context, p peerProxy) error {
	binary := b.self
	if p.binary != "" {
		path, err := exec.LookPath(p.binary)
		if err != nil {
			fmt.Fprintf(os.Stderr, "skipping %s: not installed\n", p.binary)
			return nil
		}
		binary = path
	}
	dir := filepath.Join(b.dir, p.name)
	at := peerSite{name: p.name, addr: reserveAddr(), tlsAddr: reserveAddr(), dir: dir}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	if p.config != nil {
		if err := os.WriteFile(filepath.Join(dir, p.configFile), []byte(p.config(b, at)), 0o644); err != nil {
			return err
		}
	}
	x, err := b.startProcess(ctx, at, binary, p.args(b, at)...)
	if err != nil {
		return err
	}
	b.running = append(b.running, x)
	return nil
}

// startProcess starts a binary and waits until it listens.
func (b *benchmark) startProcess(ctx context.Context, at peerSite, binary string, args ...string) (*childProcess, error) {
	cmd := exec.Command(binary, args...)
	stderr := &strings.Builder{}
	cmd.Stderr = stderr // includes startup banners, so it is shown only if the start fails
	cmd.Env = append(os.Environ(), "HOME="+b.dir, "XDG_DATA_HOME="+b.dir, "XDG_CONFIG_HOME="+b.dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &childProcess{name: at.name, addr: at.addr, tlsAddr: at.tlsAddr, cmd: cmd}
	deadline := time.Now().Add(10 * time.Second)
	for {
		if isListening(at.addr) && (at.tlsAddr == "" || isListening(at.tlsAddr)) {
			return p, nil
		}
		if time.Now().After(deadline) || ctx.Err() != nil {
			return nil, errors.Join(fmt.Errorf("%s is not listening on %s", at.name, at.addr), p.stop(), errors.New(stderr.String()))
		}
	}
}

func isListening(addr string) bool {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err == nil {
		c.Close()
	}
	return err == nil
}

func (p *childProcess) stop() error {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	timer := time.AfterFunc(10*time.Second, func() { p.cmd.Process.Kill() })
	defer timer.Stop()
	p.cmd.Wait() // the exit status after SIGTERM is irrelevant
	return nil
}

func (b *benchmark) stop() error {
	var errs []error
	for _, p := range append(b.running, b.helpers...) {
		if err := p.stop(); err != nil {
			errs = append(errs, fmt.Errorf("stop %s: %w", p.name, err))
		}
	}
	return errors.Join(errs...)
}

// reserveAddr returns an address on 127.0.0.1, for which the certificate is issued.
func reserveAddr() string { return fmt.Sprint("127.0.0.1:", testutil.ReservePort()) }
