package compose

import (
	"cmp"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm"
)

// Docker's healthcheck defaults.
const (
	defaultHealthInterval = 30 * time.Second
	defaultHealthTimeout  = 30 * time.Second
	defaultHealthRetries  = 3
)

// minStartTimeout is the least time that a container gets to become healthy. A database initializes
// its files on the first start.
const minStartTimeout = time.Minute

// convertHealthCheck converts a service's healthcheck. A service without one gets a TCP check,
// which convertNetworking adds once it knows the port.
func (cr *converter) convertHealthCheck(s types.ServiceConfig, d specDraft) {
	h := s.HealthCheck
	line := cr.lines.lineOf("services", s.Name, "healthcheck")
	d.set(line, minStartTimeout.String(), "health", "start_timeout")
	switch {
	case h == nil:
		return
	case h.Disable || len(h.Test) > 0 && h.Test[0] == "NONE":
		d.set(line, fsm.HealthNone, "health", "type")
		return
	case len(h.Test) < 2:
		cr.addNote("the image's own healthcheck is not used: specify the command in test:", "services", s.Name, "healthcheck")
		return
	}
	command := []string(h.Test[1:])
	if h.Test[0] == "CMD-SHELL" {
		command = append([]string{"/bin/sh", "-c"}, command...)
	}
	lineOf := func(key string) int { return cr.lines.lineOf("services", s.Name, "healthcheck", key) }
	interval, timeout, retries := durationOr(h.Interval, defaultHealthInterval), durationOr(h.Timeout,
		defaultHealthTimeout), uint64(defaultHealthRetries)
	if h.Retries != nil {
		retries = cmp.Or(*h.Retries, retries)
	}
	d.set(lineOf("test"), fsm.HealthCommand, "health", "type")
	d.set(lineOf("test"), command, "health", "command")
	d.set(lineOf("interval"), interval.String(), "health", "interval")
	d.set(lineOf("timeout"), timeout.String(), "health", "timeout")
	d.set(lineOf("retries"), retries, "health", "failures")
	startTimeout := min(durationOr(h.StartPeriod, 0)+time.Duration(min(retries, 1000))*min(interval, time.Hour), 10*time.Minute)
	d.set(lineOf("start_period"), max(minStartTimeout, startTimeout).String(), "health", "start_timeout")
}

func durationOr(d *types.Duration, fallback time.Duration) time.Duration {
	if d == nil || *d == 0 {
		return fallback
	}
	return time.Duration(*d)
}
