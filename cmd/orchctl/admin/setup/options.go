package setup

import (
	"cmp"
	"context"
	"fmt"
	"strings"
)

const listenAllFlag = "--listen-all"

// writeOptions adds m.newOptions to the user's own.
func (r *runner) writeOptions(ctx context.Context, m *machine) error {
	added := strings.Join(m.newOptions, " ")
	const script = `printf '\nORCHD_OPTS="%s"\n' "$1" >>/etc/default/orchd` // the last assignment counts
	return r.step(ctx, m, "configuring "+added, nil, script, strings.TrimSpace(m.options+" "+added))
}

// serveAllAddresses configures a new node whose package is installed.
func (r *runner) serveAllAddresses(ctx context.Context, m *machine) error {
	if strings.Contains(m.options, listenAllFlag) {
		return nil
	}
	if reason := m.listenAllConflict(r.cfg.nodeAddr(m.target)); reason != "" {
		r.progress(m, "not adding "+listenAllFlag+", because "+reason)
		return nil
	}
	m.newOptions = append(m.newOptions, listenAllFlag)
	return r.writeOptions(ctx, m)
}

// listenAllConflict returns why the node cannot serve on all addresses, or "".
func (m *machine) listenAllConflict(nodeAddr string) string {
	if !m.plainOptions {
		return "setup cannot extend this machine's ORCHD_OPTS"
	}
	own := strings.Replace(m.options, "--addr "+nodeAddr+" --proxy-addr "+m.defaultIP+":80", "", 1) // from an interrupted run
	for _, flag := range []string{"--addr", "--proxy-addr", "--tls-addr"} {
		if strings.Contains(own, flag) {
			return "/etc/default/orchd sets " + flag
		}
	}
	for _, l := range m.listeners {
		if l.isWebPort() && !m.isOrchd(l.process) && !m.defersTo(l) {
			return fmt.Sprintf("%s uses port %s of %s", cmp.Or(l.process, "another program"), l.port, l.ip)
		}
	}
	return ""
}
